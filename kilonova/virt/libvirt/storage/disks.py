"""Creates a guest's local disks: root, ephemeral, swap, config drive, kernel and ramdisk.

An existing file is always complete, and its content is preserved. Writable disks are always qcow2.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from kilonova.bus.guest import Disk, GuestSpec, Image
from kilonova.core.image_properties import get_boot_images, get_value
from kilonova.disk_images import files, qemu_img, subprocesses
from kilonova.disk_images.checks import ImageRefused
from kilonova.disk_images.files import GIB, MIB
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import config_drive, image_cache
from kilonova.virt.libvirt.storage.guest_files import GuestDirectory
from kilonova.virt.libvirt.storage.prepared_disk import Drive

_FORMAT: Final = "qcow2"
_SWAP: Final = "swap"
_RESCUE: Final = ".rescue"
_RESCUE_GB: Final = 16  # allowed size of a rescue image, even if the root disk is smaller
_FORMATTERS: Final = {
    "ext2": ("mkfs.ext2", "-qF", "-L"),
    "ext3": ("mkfs.ext3", "-qF", "-L"),
    "ext4": ("mkfs.ext4", "-qF", "-L"),
    "xfs": ("mkfs.xfs", "-qf", "-L"),
    "vfat": ("mkfs.vfat", "-n"),
    "ntfs": ("mkfs.ntfs", "--force", "--fast", "--label"),
    _SWAP: ("mkswap", "-L"),
}
"""The command that formats a blank disk. The label and the file follow."""


def prepare(host: Hypervisor, spec: GuestSpec, directory: GuestDirectory) -> list[Drive]:
    """Create the guest's missing local disks, resize the existing ones to the spec, and return their drives.

    The config drive is only listed: `write_config_drive` creates it when the addresses of the devices are known. Raises
    ImageRefused, GuestAborted, OSError, and the errors of `Sources`.
    """
    drives = []
    if root := _find_local_root(spec):
        drives.append(_prepare_from_image(host, spec.image, root, directory.root_disk, spec.root_gb * GIB or None))
        drives += _prepare_direct_boot(host, spec, spec.image, directory)
    return [
        *drives,
        *_prepare_ephemeral(host, spec, directory),
        *_prepare_swap(spec, directory),
        *_list_config_drive(spec, directory),
    ]


def write_config_drive(host: Hypervisor, spec: GuestSpec, drives: Sequence[Drive]) -> None:
    """Write the config drive file if `drives` includes one and it does not exist yet."""
    for drive in drives:
        if drive.role == "config" and not Path(drive.source).exists():
            config_drive.write(Path(drive.source), host.sources.config_drive(spec))


def get_file_name(spec: GuestSpec, disk: Disk) -> str:
    """Return the name of a local disk's file in the guest's directory."""
    ephemeral = _list_ephemeral_disks(spec)
    if disk in ephemeral:
        return f"disk.eph{ephemeral.index(disk)}"
    return "disk.swap" if disk.source == "blank" else "disk"


def require_root(spec: GuestSpec, directory: GuestDirectory) -> None:
    """Raise GuestAborted if an existing guest's local root disk is missing. Recreating it would hide the loss."""
    if _find_local_root(spec) and not directory.root_disk.exists():
        raise GuestAborted(reason="the server's root disk is missing on its host; restore it, or rebuild the server")


def prepare_rescue(host: Hypervisor, spec: GuestSpec, image: Image, directory: GuestDirectory) -> list[Drive]:
    """Create the rescue disk and its boot files, and a config drive with the rescue password."""
    image_cache.fetch(host, image.id, limit=max(spec.root_gb, _RESCUE_GB) * GIB)
    root = _prepare_from_image(host, image, Disk("image", image_id=image.id), directory.path / f"disk{_RESCUE}", None)
    drives = [
        replace(root, role="rescue"),
        *_prepare_direct_boot(host, spec, image, directory, _RESCUE),
        *_list_config_drive(spec, directory, _RESCUE),
    ]
    write_config_drive(host, spec, drives)
    return drives


def _find_local_root(spec: GuestSpec) -> Disk | None:
    root = next((disk for disk in spec.disks if disk.boot_index == 0), Disk("image", boot_index=0))
    return root if root.source == "image" and (root.image_id or spec.image.id) else None


def _prepare_from_image(host: Hypervisor, image: Image, disk: Disk, path: Path, size: int | None) -> Drive:
    is_iso = image.properties.get("disk_format") == "iso"
    if not path.exists():
        image_cache.create_overlay(host, image.id or str(disk.image_id), path, None if is_iso else size)
    else:
        backing_image = image_cache.get_backing_image(path)
        if (
            backing_image and not image_cache.get_path(host, backing_image).exists()
        ):  # the disk has come from another host
            image_cache.fetch(host, backing_image)
        if size and not is_iso:
            _grow(path, size)
    return Drive("root", str(path), _FORMAT, disk, device="cdrom" if is_iso else "disk", read_only=is_iso)


def _prepare_direct_boot(
    host: Hypervisor, spec: GuestSpec, image: Image, directory: GuestDirectory, suffix: str = ""
) -> Iterator[Drive]:
    for role, source in get_boot_images(image.properties).items():
        path = directory.path / f"{role}{suffix}"
        if not path.exists():
            cached = image_cache.fetch(host, source, limit=2 * GIB)
            if cached.stat().st_size > spec.memory_mb * MIB:  # QEMU would hold all of it in the host's memory
                raise ImageRefused(why=f"its {role} is larger than the server's memory")
            with files.create_atomically(path) as partial:
                files.copy(cached, partial)
        yield Drive(role, str(path))


def _list_ephemeral_disks(spec: GuestSpec) -> list[Disk]:
    blank = [disk for disk in spec.disks if disk.source == "blank" and disk.format != _SWAP and disk.size]
    return sorted(blank, key=lambda disk: disk.device or "")


def _prepare_ephemeral(host: Hypervisor, spec: GuestSpec, directory: GuestDirectory) -> Iterator[Drive]:
    default_format = "ntfs" if get_value(spec.image.properties, "os_type") == "windows" else "ext4"
    for number, disk in enumerate(_list_ephemeral_disks(spec)):
        path, size = directory.path / f"disk.eph{number}", (disk.size or 0) * GIB
        if path.exists():
            _grow(path, size)
        else:
            _format(
                path,
                size,
                disk.format or host.settings.default_ephemeral_format or default_format,
                f"ephemeral{number}",
            )
        yield Drive("ephemeral", str(path), _FORMAT, disk)


def _prepare_swap(spec: GuestSpec, directory: GuestDirectory) -> Iterator[Drive]:
    path = directory.path / "disk.swap"
    disk = next((disk for disk in spec.disks if disk.source == "blank" and disk.format == _SWAP), None)
    if disk is None or not disk.size:
        path.unlink(missing_ok=True)
        return
    if not path.exists() or qemu_img.info(path, _FORMAT).virtual_size != disk.size * MIB:
        _format(path, disk.size * MIB, _SWAP, _SWAP)
    yield Drive("swap", str(path), _FORMAT, disk)


def _list_config_drive(spec: GuestSpec, directory: GuestDirectory, suffix: str = "") -> Iterator[Drive]:
    if spec.config_drive:
        yield Drive("config", str(directory.path / f"disk.config{suffix}"), device="cdrom", read_only=True)


def _format(path: Path, size: int, file_system: str, label: str) -> None:
    if file_system not in _FORMATTERS:
        raise GuestAborted(reason=f"the format of a blank disk is one of {', '.join(_FORMATTERS)}, not {file_system!r}")
    with files.temporary_path(path, ".raw") as raw, files.create_atomically(path) as partial:
        files.grow(raw, size)
        subprocesses.run(*_FORMATTERS[file_system], label, raw)
        qemu_img.convert(raw, "raw", partial, _FORMAT)


def _grow(path: Path, size: int) -> None:
    if qemu_img.info(path, _FORMAT).virtual_size < size:
        qemu_img.resize(path, _FORMAT, size)
