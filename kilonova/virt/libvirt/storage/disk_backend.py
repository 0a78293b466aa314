"""The interface of the back ends that store guests' local disks. `disk_backends` selects one for each guest."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from kilonova.bus.guest import Disk
from kilonova.virt.libvirt.host.python_binding import Domain
from kilonova.virt.libvirt.storage.prepared_disk import Drive, Role


class DiskBackend(Protocol):
    """The local disks of one guest, by names such as `disk` and `disk.eph0`. A disk that exists is complete.

    Sizes are in bytes. Methods raise OSError, and those that take an image also the errors of `image_cache.fetch`.
    """

    def exists(self, name: str) -> bool: ...

    def get_size(self, name: str) -> int: ...

    def create_from_image(self, name: str, image: str, limit: int | None, *, independent: bool = False) -> None:
        """Create a disk of the image's size.

        limit: the maximum size. independent: the disk must not use the image service's data afterwards.
        """
        ...

    def create_from_file(self, name: str, raw: Path) -> None:
        """Create a disk that does not exist from a raw file in the guest's directory, which may be consumed."""
        ...

    def reuse(self, name: str, image: str) -> None:
        """Restore what an existing disk needs of the image from which it was created."""
        ...

    def grow(self, name: str, size: int) -> None:
        """Enlarge a disk that no guest uses. It never shrinks."""
        ...

    def delete(self, pattern: str) -> None:
        """Delete the disks whose names match a glob pattern."""
        ...

    def get_drive(self, name: str, role: Role, disk: Disk) -> Drive:
        """Return where QEMU finds a disk."""
        ...

    def snapshot(self, domain: Domain, image: str) -> None:
        """Make the present content of the root disk the data of `image`. Raises the errors of `Sources.upload`."""
        ...
