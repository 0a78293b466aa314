"""Counts the guests that use a connection of their host, such as a mounted export or a LUN. The last one closes it.

    INSTANCES/_connections/HOST/CONNECTION/SERVER.ID    one empty file for each volume or share of a guest

The file exists before the connection is opened and until it is closed, so a crash forgets no connection.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from kilonova.disk_images import files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor, run_here
from kilonova.virt.libvirt.storage import guest_files


@dataclass(frozen=True, slots=True)
class Use:
    """The use of a connection for one volume or share of one guest."""

    marker: Path

    @classmethod
    def of(cls, host: Hypervisor, address: str, server: str, device: str) -> Use:
        """address: any text that is equal for all users of the connection. device: the id of the volume or share."""
        return cls(_directory(host) / _name(address) / f"{server}.{device}")

    @property
    def notes(self) -> Path:
        """A file for what closing the connection needs. It is deleted with the last use."""
        return self.marker.with_name("notes")

    @contextmanager
    def opening(self) -> Iterator[None]:
        """Record the use. The block opens the connection, while no other thread opens or closes it."""
        with files.locked(self.marker.parent):
            self.marker.parent.mkdir(mode=0o700, exist_ok=True)
            self.marker.touch()
            yield

    @contextmanager
    def closing(self) -> Iterator[bool]:
        """Tell the block whether this is the last use, and forget it if the block succeeds."""
        with files.locked(self.marker.parent):
            last = list(self.marker.parent.glob("*.*")) == [self.marker]
            yield last
            guest_files.delete(self.marker.parent if last else self.marker)


def uses(host: Hypervisor, server: str, device: str) -> list[Use]:
    """Return the recorded uses of a guest. device: a pattern."""
    return [Use(marker) for marker in _directory(host).glob(f"*/{server}.{device}")]


def mount_point(host: Hypervisor, export: str) -> Path:
    """Where an export is mounted. Hosts with equal settings agree on it, which live migration needs."""
    return Path(host.settings.nfs_mount_point_base or host.instances_path.parent / "mnt") / _name(export)


def mount(host: Hypervisor, use: Use, export: str, *options: str) -> Path:
    """Mount an export unless it is mounted. options: arguments of `mount`. Raises OSError and SubprocessError."""
    point = mount_point(host, export)
    try:
        with use.opening():
            use.notes.write_text(str(point))
            if not os.path.ismount(point):
                point.mkdir(parents=True, exist_ok=True)
                run_here(["mount", *options, "--source", export, "--target", str(point)])
    except Exception:
        unmount(use)
        raise
    return point


def unmount(use: Use) -> None:
    """End the use of an export, and unmount it if it was the last one. Raises OSError and SubprocessError."""
    with use.closing() as last:
        if last and use.notes.exists() and (point := use.notes.read_text()):
            if os.path.ismount(point):
                run_here(["umount", point])
            if os.path.isdir(point):
                os.rmdir(point)


def _directory(host: Hypervisor) -> Path:
    return host.instances_path / "_connections" / host.name


def _name(address: str) -> str:
    return hashlib.sha256(address.encode()).hexdigest()
