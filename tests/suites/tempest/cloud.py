"""A new cloud for tempest, which listens on loopback, and the settings with which tempest finds it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from kilonova.api.compute.versions import VERSIONS
from kilonova.conf.load import load
from kilonova.embedded.volumes import app as volumes
from kilonova.http.versions import format_version
from tests.http.compute.interfaces import create_bandwidth_policy
from tests.ports import free_port
from tests.support.cloud import RunningCloud, create_http_server, start_cloud
from tests.support.compute_client import PASSWORD, ComputeClient
from tests.support.resources import NETWORK, image, network

HOSTS: Final = 4
_TEMPLATE = Path(__file__).with_name("tempest.conf")


@contextmanager
def cloud(directory: Path) -> Iterator[Path]:
    """Run a cloud in this process. The folder that it yields has tempest.conf."""
    config = scheduler_config()
    config += "[simulated]\nsnapshot_delay = 3\n"  # a test asks for a second image while the first is being saved
    config += "assume_guest_agent = true\n"
    with start_cloud(directory / "cloud", hosts=HOSTS, port=free_port(), config=config) as made:
        _offer_bandwidth(made)
        server = create_http_server(made.cloud)
        server.start()
        try:
            yield write_settings(directory / "tempest", made.admin, made.cloud.base_url, PASSWORD, image(made.admin))
        finally:
            server.stop()


def _offer_bandwidth(made: RunningCloud) -> None:
    """Hosts offer bandwidth once a policy guarantees some, and tempest looks for it before it makes its own."""
    physical = {"provider:network_type": "flat", "provider:physical_network": "data"}
    made.admin.ok("POST", "/networks", {"network": physical | {"project_id": made.demo.project}}, service=NETWORK)
    create_bandwidth_policy(made.admin, 1)


def _filters() -> str:
    return ",".join([*load(warn=False).filter_scheduler.enabled_filters, "SameHostFilter", "DifferentHostFilter"])


def scheduler_config() -> str:
    """The lines of kilonova.conf that enable the filters which tempest tries."""
    return f"[filter_scheduler]\nenabled_filters = {_filters()}\n"


def write_settings(folder: Path, admin: ComputeClient, url: str, password: str, image_id: str) -> Path:
    """Write tempest.conf into a folder, and return the folder. The cloud needs a second image."""
    (folder / "locks").mkdir(parents=True)
    (folder / "image.raw").write_bytes(bytes(65536))
    images = admin.get("/images", service="/image/v2")["images"]
    extensions = admin.get("/extensions", service=NETWORK)["extensions"]
    text = _TEMPLATE.read_text().format(
        directory=folder,
        password=password,
        url=url,
        image=image_id,
        other_image=next(found["id"] for found in images if found["id"] != image_id),
        public=network(admin, "public"),
        newest=format_version(VERSIONS.maximum),
        oldest_volume=format_version(volumes.VERSIONS.minimum),
        newest_volume=format_version(volumes.VERSIONS.maximum),
        filters=_filters(),
        extensions=",".join(row["alias"] for row in extensions),
    )
    (folder / "tempest.conf").write_text(text)
    return folder
