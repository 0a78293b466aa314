"""Hosts whose local disks are in Ceph, and images in Glance's store there. The cloud needs the optional service rbd."""

import json
from contextlib import contextmanager
from pathlib import Path

from kilonova.tiny_image.build import PROPERTIES
from tests.openstack.access import ETC, control, output, wait_long

OPTIONS = """[libvirt]
images_type = rbd
images_rbd_pool = vms
rbd_user = cinder
rbd_secret_uuid = 5b1e6a52-7c0d-4f39-9a44-0c6f1d2e8b73
rbd_connect_timeout = 15
images_rbd_glance_store_name = ceph
images_rbd_glance_copy_poll_interval = 1
"""


def write_raw_tiny(path):
    output("qemu-img", "convert", "-fqcow2", "-Oraw", ETC.parent / "tiny.qcow2", path)
    return path


def upload(user, raw, store="ceph", **fields):
    """Return the id of a new image with the data of a raw file."""
    record = {"name": raw.name, "disk_format": "raw", "container_format": "bare"} | PROPERTIES | fields
    image = user.image.post("/images", record)["id"]
    with raw.open("rb") as data:
        user.image.upload(f"/images/{image}/file", data, **{"X-Image-Meta-Store": store})
    return image


def describe(image):
    """What `rbd info` shows of POOL/NAME."""
    return json.loads(output("rbd", "info", "--format=json", image))


def list_disks(server):
    return sorted(name[37:] for name in output("rbd", "ls", "vms").split() if name.startswith(server.id))


def get_root_id(server):
    """Ceph's id of the root disk, which a copy would not have."""
    return describe(f"vms/{server.id}_disk")["id"]


@contextmanager
def full_pool():
    def is_full():
        return "full_quota" in output("ceph", "osd", "pool", "ls", "detail")

    output("ceph", "osd", "pool", "set-quota", "vms", "max_objects", "1")
    try:
        wait_long(is_full)
        yield
    finally:
        output("ceph", "osd", "pool", "set-quota", "vms", "max_objects", "0")
        wait_long(lambda: not is_full())


@contextmanager
def failing_flatten():
    """Make flattens fail: the hosts may create clones in Glance's pool and write their object maps, but no data."""

    def allow(osd):
        output("ceph", "auth", "caps", "client.cinder", "mon", "profile rbd", "mgr", "profile rbd", "osd", osd)

    writable = ("directory", "header.", "id.", "info", "object_map.", "trash")
    grants = [f"profile rbd pool={pool}" for pool in output("ceph", "osd", "pool", "ls").split() if pool != "images"]
    grants += [f"allow rwx pool=images object_prefix rbd_{prefix}" for prefix in writable]
    allow(", ".join([*grants, "profile rbd-read-only pool=images"]))
    try:
        yield
    finally:
        allow("profile rbd")


def remove_from_parents_children(image):
    """Remove an image from its parent's children, as a flatten does before it removes the parent from the image."""
    output("/usr/bin/python3", Path(__file__).with_name("detach_rbd_child.py"), image)


@contextmanager
def unreachable():
    control("signal", "STOP", "ceph-mon")
    try:
        yield
    finally:
        control("signal", "CONT", "ceph-mon")
        wait_long(lambda: output("rbd", "ls", "vms") is not None)
