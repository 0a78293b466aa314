"""Creates a guest's local disks: root, ephemeral, swap, config drive, kernel and ramdisk.

The content of an existing disk is preserved. Kernel and ramdisk are files; the others are in the guest's back end.
"""

from __future__ import annotations

import io
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import Final

from kilonova.bus.guest import Disk, GuestSpec, Image
from kilonova.core.image_properties import get_boot_images, get_value
from kilonova.disk_images import files, subprocesses
from kilonova.disk_images.files import GIB, MIB
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import disk_backends, disk_layout, image_cache
from kilonova.virt.libvirt.storage.ceph import ownership, versions
from kilonova.virt.libvirt.storage.disk_backend import DiskBackend
from kilonova.virt.libvirt.storage.disk_layout import SWAP
from kilonova.virt.libvirt.storage.guest_files import RESCUE_FILES, ROOT_DISK, GuestDirectory
from kilonova.virt.libvirt.storage.prepared_disk import Drive

_CONFIG: Final = "disk.config"
_SWAP_DISK: Final = "disk.swap"
_RESCUE: Final = ".rescue"
_ISO_LABEL: Final = "config-2"
_ISO_ROOT: Final = PurePosixPath("/")


def prepare(host: Hypervisor, spec: GuestSpec, directory: GuestDirectory) -> list[Drive]:
    """Create the guest's missing local disks, resize the existing ones to the spec, and return their drives.

    The config drive is only listed: `write_config_drive` creates it when the addresses of the devices are known. Raises
    ImageRefused, GuestAborted, OSError, and the errors of `Sources`.
    """
    root, drives = disk_layout.find_local_root(spec), []
    if not (root or spec.config_drive or directory.backend or any(disk.source == "blank" for disk in spec.disks)):
        return []
    backend = _acquire(host, spec, directory)
    if root:
        size = disk_layout.get_root_size(spec)
        drives.append(_prepare_from_image(backend, spec.image, root, ROOT_DISK, size, independent=spec.temporary_image))
        if size:
            backend.grow(ROOT_DISK, size)
        drives += _prepare_direct_boot(host, spec, spec.image, directory)
    return [
        *drives,
        *_prepare_ephemeral(host, spec, directory, backend),
        *_prepare_swap(spec, directory, backend),
        *_list_config_drive(spec, backend),
    ]


def write_config_drive(host: Hypervisor, spec: GuestSpec, suffix: str = "") -> None:
    """Write the guest's config drive, unless it has none or it exists."""
    directory, name = host.get_directory(spec.uuid), _CONFIG + suffix
    if spec.config_drive and not (backend := disk_backends.open_backend(host, directory)).exists(name):
        with files.temporary_path(directory.path / name, ".iso") as iso:
            _write_iso(iso, host.sources.config_drive(spec))
            backend.create_from_file(name, iso)


def get_file_name(spec: GuestSpec, disk: Disk) -> str:
    """Return the name of a local disk in its back end."""
    ephemeral = _list_ephemeral_disks(spec)
    if disk in ephemeral:
        return disk.file_name or f"disk.eph{ephemeral.index(disk)}"
    return _SWAP_DISK if disk.source == "blank" else ROOT_DISK


def require_existing(host: Hypervisor, spec: GuestSpec, directory: GuestDirectory) -> None:
    """Raise GuestAborted if the root disk or an ephemeral disk is missing. Recreating it would hide the loss."""
    needed = {ROOT_DISK: "root disk"} if disk_layout.find_local_root(spec) else {}
    needed |= {get_file_name(spec, disk): f"ephemeral disk {disk.device}" for disk in _list_ephemeral_disks(spec)}
    if needed:
        backend = disk_backends.open_backend(host, directory, disk_backends.choose(host, spec, directory))
        for name, description in needed.items():
            if not backend.exists(name):
                advice = "an administrator must look for it on other hosts and in backups, before any rebuild"
                raise GuestAborted(reason=f"the server's {description} is missing; {advice}")


def prepare_rescue(host: Hypervisor, spec: GuestSpec, image: Image, directory: GuestDirectory) -> list[Drive]:
    """Create the rescue disk and its boot files, and a config drive with the rescue password."""
    backend, limit = _acquire(host, spec, directory), disk_layout.get_rescue_limit(spec)
    root = _prepare_from_image(backend, image, Disk("image", image_id=image.id), ROOT_DISK + _RESCUE, limit)
    write_config_drive(host, spec, _RESCUE)
    return [
        replace(root, role="rescue"),
        *_prepare_direct_boot(host, spec, image, directory, _RESCUE),
        *_list_config_drive(spec, backend, _RESCUE),
    ]


def delete_rescue(host: Hypervisor, directory: GuestDirectory) -> None:
    """Delete what `prepare_rescue` has created."""
    disk_backends.open_backend(host, directory).delete(RESCUE_FILES)
    directory.delete_files(RESCUE_FILES)


def has_rescue(host: Hypervisor, directory: GuestDirectory) -> bool:
    """Return whether anything remains of what `prepare_rescue` has created."""
    backend = disk_backends.open_backend(host, directory)
    return bool(files.list_matching(directory.path, RESCUE_FILES)) or any(
        backend.exists(name + _RESCUE) for name in (ROOT_DISK, _CONFIG)
    )


def _acquire(host: Hypervisor, spec: GuestSpec, directory: GuestDirectory) -> DiskBackend:
    """Record the guest's back end, and make sure that no other host uses its disks."""
    directory.set_backend(backend := disk_backends.choose(host, spec, directory))
    ownership.take(host, directory, replace_disks=spec.replaces_disks)
    versions.restore(host, directory)
    return disk_backends.open_backend(host, directory, backend)


def _prepare_from_image(
    backend: DiskBackend, image: Image, disk: Disk, name: str, limit: int | None, *, independent: bool = False
) -> Drive:
    if backend.exists(name):
        backend.reuse(name, image.id or str(disk.image_id))
    else:
        backend.create_from_image(name, image.id or str(disk.image_id), limit, independent=independent)
    drive = backend.get_drive(name, "root", disk)
    return replace(drive, device="cdrom", read_only=True) if disk_layout.is_iso(image) else drive


def _prepare_direct_boot(
    host: Hypervisor, spec: GuestSpec, image: Image, directory: GuestDirectory, suffix: str = ""
) -> Iterator[Drive]:
    for role, source in get_boot_images(image.properties).items():
        path = directory.path / f"{role}{suffix}"
        if not path.exists():
            cached = image_cache.fetch(host, source, limit=2 * GIB)
            disk_layout.check_boot_file(spec, role, cached.stat().st_size)
            with files.create_atomically(path) as partial:
                files.copy(cached, partial)
        yield Drive(role, str(path))


def _list_ephemeral_disks(spec: GuestSpec) -> list[Disk]:
    blank = [disk for disk in spec.disks if disk.source == "blank" and disk.format != SWAP and disk.size]
    return sorted(blank, key=lambda disk: disk.device or "")


def _prepare_ephemeral(
    host: Hypervisor, spec: GuestSpec, directory: GuestDirectory, backend: DiskBackend
) -> Iterator[Drive]:
    default_format = "ntfs" if get_value(spec.image.properties, "os_type") == "windows" else "ext4"
    for number, disk in enumerate(_list_ephemeral_disks(spec)):
        name, size = get_file_name(spec, disk), (disk.size or 0) * GIB
        if backend.exists(name):
            backend.grow(name, size)
        else:
            file_system = disk.format or host.settings.default_ephemeral_format or default_format
            _format(backend, directory.path / name, size, file_system, f"ephemeral{number}")
        yield backend.get_drive(name, "ephemeral", disk)


def _prepare_swap(spec: GuestSpec, directory: GuestDirectory, backend: DiskBackend) -> Iterator[Drive]:
    disk = next((disk for disk in spec.disks if disk.source == "blank" and disk.format == SWAP), None)
    size = (disk.size or 0) * MIB if disk else 0
    if (present := backend.get_size(_SWAP_DISK) if backend.exists(_SWAP_DISK) else 0) != size:
        if present:
            backend.delete(_SWAP_DISK)
        if size:
            _format(backend, directory.path / _SWAP_DISK, size, SWAP, SWAP)
    if disk and size:
        yield backend.get_drive(_SWAP_DISK, "swap", disk)


def _list_config_drive(spec: GuestSpec, backend: DiskBackend, suffix: str = "") -> Iterator[Drive]:
    if spec.config_drive:
        yield replace(backend.get_drive(_CONFIG + suffix, "config", Disk()), device="cdrom", read_only=True)


def _format(backend: DiskBackend, path: Path, size: int, file_system: str, label: str) -> None:
    formatter = disk_layout.get_formatter(file_system)
    with files.temporary_path(path, ".raw") as raw:
        files.grow(raw, size)
        subprocesses.run(*formatter, label, raw)
        backend.create_from_file(path.name, raw)


def _write_iso(path: Path, contents: Mapping[str, bytes]) -> None:
    """Write a config drive ISO to `path`. contents: the data of each file, by its path on the drive."""
    import pycdlib  # takes time and memory, and most guests have no config drive

    by_name = {_ISO_ROOT / name: content for name, content in contents.items()}
    directories = {parent for name in by_name for parent in name.parents} - {_ISO_ROOT}
    iso = pycdlib.PyCdlib()
    iso.new(vol_ident=_ISO_LABEL, joliet=3, rock_ridge="1.09")
    short = {_ISO_ROOT: ""}  # ISO 9660's own names have eight characters; guests do not read them
    for number, name in enumerate(sorted({*directories, *by_name})):
        short[name] = f"{short[name.parent]}/{number}"
        if name in directories:
            iso.add_directory(short[name], rr_name=name.name, joliet_path=str(name))
        else:
            content = by_name[name]
            iso.add_fp(io.BytesIO(content), len(content), f"{short[name]}.;1", rr_name=name.name, joliet_path=str(name))
    iso.write(str(path))
    iso.close()
