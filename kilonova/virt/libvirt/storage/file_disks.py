"""The back ends qcow2 and raw, whose disks are files in the guest's directory."""

from __future__ import annotations

from pathlib import Path
from typing import ClassVar

from kilonova.bus.guest import Disk
from kilonova.core.data_classes import dataclass
from kilonova.disk_images import files, qemu_img
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain
from kilonova.virt.libvirt.storage import image_cache, snapshots
from kilonova.virt.libvirt.storage.guest_files import QCOW2, RAW, GuestDirectory
from kilonova.virt.libvirt.storage.prepared_disk import Drive, Role


@dataclass(frozen=True, slots=True)
class RawDisks:
    """A `DiskBackend` of sparse raw files. A root disk is a copy of the cached image."""

    host: Hypervisor
    directory: GuestDirectory
    format: ClassVar[str] = RAW

    def exists(self, name: str) -> bool:
        return (self.directory.path / name).exists()

    def get_size(self, name: str) -> int:
        return qemu_img.info(self.directory.path / name, self.format).virtual_size

    def create_from_image(self, name: str, image: str, limit: int | None, *, independent: bool = False) -> None:
        cached = image_cache.fetch(self.host, image, limit)
        with files.create_atomically(self.directory.path / name) as partial:
            files.copy(cached, partial)

    def create_from_file(self, name: str, raw: Path) -> None:
        with files.create_atomically(self.directory.path / name) as partial:
            if self._get_format(name) == RAW:
                raw.replace(partial)
            else:
                qemu_img.convert(raw, RAW, partial, self.format)

    def reuse(self, name: str, image: str) -> None:
        backing = image_cache.get_backing_name(self.directory.path / name)
        if backing and not image_cache.get_path(self.host, backing).exists():
            image_cache.fetch(self.host, image if backing == image_cache.get_name(image) else backing, name=backing)

    def grow(self, name: str, size: int) -> None:
        if self.get_size(name) < size:
            qemu_img.resize(self.directory.path / name, self.format, size)

    def delete(self, pattern: str) -> None:
        self.directory.delete_files(pattern)

    def get_drive(self, name: str, role: Role, disk: Disk) -> Drive:
        return Drive(role, str(self.directory.path / name), self._get_format(name), disk)

    def snapshot(self, domain: Domain, image: str) -> None:
        snapshots.snapshot_file(self.host, domain, self.directory.root_disk, self.format, image)

    def _get_format(self, name: str) -> str:
        return RAW if name.startswith("disk.config") else self.format


class Qcow2Disks(RawDisks):
    """A `DiskBackend` of qcow2 files. A root disk is an overlay on the cached image, and the config drive is raw."""

    format: ClassVar[str] = QCOW2

    def create_from_image(self, name: str, image: str, limit: int | None, *, independent: bool = False) -> None:
        image_cache.create_overlay(
            self.host, image_cache.fetch(self.host, image, limit), self.directory.path / name, None
        )
