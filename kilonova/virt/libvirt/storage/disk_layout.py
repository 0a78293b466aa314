"""The local disks that a guest's spec asks for: the root disk, size limits and file systems."""

from __future__ import annotations

from typing import Final

from kilonova.bus.guest import Disk, GuestSpec, Image
from kilonova.disk_images.checks import ImageRefused
from kilonova.disk_images.files import GIB, MIB
from kilonova.virt.driver import GuestAborted

SWAP: Final = "swap"
_RESCUE_GB: Final = 16  # allowed size of a rescue image, even if the root disk is smaller
_FORMATTERS: Final = {
    "ext2": ("mkfs.ext2", "-qF", "-L"),
    "ext3": ("mkfs.ext3", "-qF", "-L"),
    "ext4": ("mkfs.ext4", "-qF", "-L"),
    "xfs": ("mkfs.xfs", "-qf", "-L"),
    "vfat": ("mkfs.vfat", "-n"),
    "ntfs": ("mkfs.ntfs", "--force", "--fast", "--label"),
    SWAP: ("mkswap", "-L"),
}


def find_local_root(spec: GuestSpec) -> Disk | None:
    """Return the guest's root disk if it is a local one, made from an image."""
    root = next((disk for disk in spec.disks if disk.boot_index == 0), Disk("image", boot_index=0))
    return root if root.source == "image" and (root.image_id or spec.image.id) else None


def is_iso(image: Image) -> bool:
    """Return whether an image becomes a CD-ROM."""
    return image.properties.get("disk_format") == "iso"


def get_root_size(spec: GuestSpec) -> int | None:
    """Return the bytes of the local root disk; None if it is as large as its image."""
    return None if is_iso(spec.image) else spec.root_gb * GIB or None


def get_rescue_limit(spec: GuestSpec) -> int:
    """Return the largest virtual size of a rescue image, in bytes."""
    return max(spec.root_gb, _RESCUE_GB) * GIB


def check_boot_file(spec: GuestSpec, role: str, size: int) -> None:
    """Raise ImageRefused for a kernel or ramdisk that is too large: QEMU would hold all of it in the host's memory."""
    if size > spec.memory_mb * MIB:
        raise ImageRefused(why=f"its {role} is larger than the server's memory")


def get_formatter(file_system: str) -> tuple[str, ...]:
    """Return the command that formats a blank disk, without the label and the file. Raises GuestAborted."""
    if file_system not in _FORMATTERS:
        raise GuestAborted(reason=f"the format of a blank disk is one of {', '.join(_FORMATTERS)}, not {file_system!r}")
    return _FORMATTERS[file_system]
