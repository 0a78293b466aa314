"""The Debian images that setup/debian-image builds."""

from contextlib import contextmanager
from pathlib import Path

BUILD = Path(__file__).parents[2] / "build"


@contextmanager
def debian_image(glance, folder):
    """Yield the id of a public image, with its kernel and ramdisk. folder: the name of theirs in build/."""
    made = []

    def upload(name, disk_format, **properties):
        container = "bare" if disk_format == "qcow2" else disk_format
        record = {"name": name, "disk_format": disk_format, "container_format": container, "visibility": "public"}
        made.append(glance.post("/images", record | properties)["id"])
        glance.upload(f"/images/{made[-1]}/file", (BUILD / folder / name).read_bytes())
        return made[-1]

    boot = {"kernel_id": upload("kernel", "aki"), "ramdisk_id": upload("ramdisk", "ari")}
    yield upload("disk", "qcow2", hw_cdrom_bus="scsi", **boot)  # Debian's cloud kernel has no driver for IDE
    for image in made:
        glance.delete(f"/images/{image}")
