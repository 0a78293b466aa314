"""Symbolic links by which domains name the block devices of their volumes.

The kernel gives a name such as /dev/sda to whichever device comes next. A link is named after its volume, and is lost
with the rest of /dev when the host reboots. So a domain that something else starts finds its own device or none.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.disk_images import files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import os_brick_volumes

DIRECTORY: Final = Path("/dev/disk/kilonova")

_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")


def identify(path: str | Path) -> str:
    """Return a value that no earlier or later block device of the same name has; empty if there is no such device."""
    try:
        status = os.stat(path)
        if not stat.S_ISBLK(status.st_mode):
            return ""
        node = Path(f"/sys/dev/block/{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}")
        sequence = (node / "diskseq").read_text().strip() if (node / "diskseq").exists() else ""  # since Linux 5.15
        return f"{_BOOT_ID.read_text().strip()} {node.stat().st_ino} {sequence}"
    except OSError:
        return ""


def get_path(volume: str, connection: str) -> Path:
    """Return the path of a link. connection: a name that differs between the connections of the volume."""
    return DIRECTORY / f"{volume}.{connection}"


def create(host: Hypervisor, link: Path, device: str) -> None:
    """Point a link at a device, and delete the links of other volumes that once had its name. Raises OSError."""
    target = os.path.realpath(device)
    for other in files.list_matching(DIRECTORY):
        with suppress(FileNotFoundError):
            if other.stem != link.stem and os.readlink(other) == target:
                delete(host, other)
    if not DIRECTORY.is_dir():
        os_brick_volumes.run_as_root(host, "install", "--directory", str(DIRECTORY))
    os_brick_volumes.run_as_root(host, "ln", "--symbolic", "--force", "--no-target-directory", target, str(link))


def delete(host: Hypervisor, link: Path) -> None:
    """Delete a link, if it exists. Raises OSError."""
    if link.is_symlink():
        os_brick_volumes.run_as_root(host, "rm", "--force", str(link))
