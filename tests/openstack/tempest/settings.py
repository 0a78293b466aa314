"""Adds what tempest needs to the cloud, and writes tempest.conf."""

import os
from configparser import RawConfigParser
from pathlib import Path

from kilonova.api.compute.versions import VERSIONS
from kilonova.http.versions import format_version
from tests.openstack.access import User
from tests.suites.tempest.__main__ import ROOT

FIXED = "10.100.0.0/16"
NETWORKS = f"{FIXED},172.24.4.0/24,198.51.100.0/24"
"""What tempest may connect to: its guests, floating IPs, and the machines."""
TEMPLATES = [ROOT / f"tests/{folder}/tempest/tempest.conf" for folder in ("suites", "guests", "openstack")]


def configure(folder, *more_templates):
    """Prepare the cloud in which Kilonova runs QEMU guests."""
    admin, state = User("admin", "admin"), Path(os.environ["KILONOVA_TEST_OPENSTACK"])
    _add_multiattach_type(admin)
    kilonova = RawConfigParser(strict=False)
    kilonova.read(state / "etc/kilonova.conf")
    images = [_image(admin, name, state) for name in ("tiny", "other")]
    write(folder, [*TEMPLATES, *more_templates], images, kilonova["filter_scheduler"]["enabled_filters"])


def write(folder, templates, images, filters):
    """Write tempest.conf. images: the ids of two. filters: those of the scheduler."""
    admin, state = User("admin", "admin"), Path(os.environ["KILONOVA_TEST_OPENSTACK"])
    public = admin.network.get("/networks?name=public")["networks"][0]["id"]
    _allow_automatic_networks(admin, public)
    (volume_api,) = admin.volume.get("http://controller:8776/")["versions"]
    values = {
        "directory": folder,
        "url": "",
        "auth_url": os.environ["OS_AUTH_URL"],
        "ca_file": os.environ["OS_CACERT"],
        "password": os.environ["OS_PASSWORD"],
        "image": images[0],
        "other_image": images[1],
        "image_file": state / "tiny.qcow2",
        "public": public,
        "fixed": FIXED,
        "newest": format_version(VERSIONS.maximum),
        "oldest_volume": volume_api["min_version"],
        "newest_volume": volume_api["version"],
        "filters": filters,
        "extensions": ",".join(row["alias"] for row in admin.network.get("/extensions")["extensions"]),
    }
    settings = RawConfigParser()
    for template in templates:
        settings.read_string(template.read_text().format(**values))
    (folder / "locks").mkdir(parents=True, exist_ok=True)
    with (folder / "tempest.conf").open("w") as file:
        settings.write(file)


def _add_multiattach_type(admin):
    if all(found["name"] != "multiattach" for found in admin.volume.get("/types")["volume_types"]):
        specs = {"multiattach": "<is> True", "volume_backend_name": "one"}
        admin.volume.post("/types", {"volume_type": {"name": "multiattach", "extra_specs": specs}})


def _allow_automatic_networks(admin, public):
    admin.network.put(f"/networks/{public}", {"network": {"is_default": True}})
    if not admin.network.get("/subnetpools?is_default=true")["subnetpools"]:
        pool = {"prefixes": ["10.100.128.0/17"], "default_prefixlen": 26}
        admin.network.create("subnetpool", name="default", is_default=True, shared=True, **pool)


def _image(admin, name, state):
    """Return the id of an image, which is a copy of tiny if it is new."""
    from tests.openstack.setup import populate  # needs the cloud, and tests are also collected without it

    populate.image(name, state / "tiny.qcow2")
    return admin.image.get(f"/images?name={name}")["images"][0]["id"]
