"""Reference counts for host connections that guests share, such as an NFS mount or a LUN.

INSTANCES/_connections/HOST/CONNECTION/SERVER.ID one empty file for each volume or share of a guest

The file exists before the connection is opened and until it is closed, so a crash forgets no connection.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from kilonova.disk_images import files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import guest_files


@dataclass(frozen=True, slots=True)
class ConnectionReference:
    """A reference to a shared host connection, held for one volume or share of one guest."""

    marker: Path

    @classmethod
    def for_device(cls, host: Hypervisor, address: str, server: str, device: str) -> ConnectionReference:
        """Return an object for one guest's use of a shared storage connection, such as an NFS mount or a LUN.

        The use is not recorded until `acquire` is called.

        address: any text that identifies the connection, equal for all its users.
        device: the id of the guest's volume or share.
        """
        return cls(_get_directory(host) / _hash_address(address) / f"{server}.{device}")

    @property
    def details_file(self) -> Path:
        """The path of a file with the data needed to close the connection. It is deleted with the last reference."""
        return self.marker.with_name("notes")

    @contextmanager
    def acquire(self) -> Iterator[None]:
        """Record that a guest uses a shared storage connection, and lock the connection while the block opens it."""
        with files.locked(self.marker.parent):
            self.marker.parent.mkdir(mode=0o700, exist_ok=True)
            self.marker.touch()
            yield

    def record(self, details: str) -> None:
        """Record the use of a connection that is open already."""
        self.marker.parent.parent.mkdir(parents=True, exist_ok=True)
        with self.acquire():
            self.details_file.write_text(details)

    @contextmanager
    def release(self) -> Iterator[bool]:
        """Lock a shared storage connection, and yield whether this guest is its last user.

        If so, the `with` block should close the connection. The guest's use is removed from the records if the block
        succeeds.
        """
        with files.locked(self.marker.parent):
            last = files.list_matching(self.marker.parent, "*.*") == [self.marker]
            yield last
            guest_files.delete(self.marker.parent if last else self.marker)


def list_references(host: Hypervisor, server: str, device: str) -> list[ConnectionReference]:
    """List a guest's references to shared storage connections. device: a glob pattern for volume or share ids."""
    return [
        ConnectionReference(marker)
        for connection in files.list_matching(_get_directory(host))
        for marker in files.list_matching(connection, f"{server}.{device}")
    ]


def get_mount_point(host: Hypervisor, export: str) -> Path:
    """Return an export's mount point. It is equal on hosts with equal settings, as live migration requires."""
    return Path(host.settings.nfs_mount_point_base or host.instances_path.parent / "mnt") / _hash_address(export)


def mount(host: Hypervisor, reference: ConnectionReference, export: str, *options: str) -> Path:
    """Mount an export unless it is mounted. options: arguments of `mount`. Raises OSError and SubprocessError."""
    point = get_mount_point(host, export)
    try:
        with reference.acquire():
            with suppress(FileNotFoundError):  # nova-compute has mounted it elsewhere
                point = Path(reference.details_file.read_text() or point)
            reference.details_file.write_text(str(point))
            if not os.path.ismount(point):
                point.mkdir(parents=True, exist_ok=True)
                as_root.run(["mount", *options, "--source", export, "--target", str(point)])
    except Exception:
        unmount(reference)
        raise
    return point


def unmount(reference: ConnectionReference) -> None:
    """Drop a reference to an export, and unmount it if that was the last. Raises OSError or SubprocessError."""
    with reference.release() as last:
        if last and reference.details_file.exists() and (point := reference.details_file.read_text()):
            if os.path.ismount(point):
                as_root.run(["umount", point])
            if os.path.isdir(point):
                os.rmdir(point)


def _get_directory(host: Hypervisor) -> Path:
    return host.instances_path / "_connections" / host.name


def _hash_address(address: str) -> str:
    return hashlib.sha256(address.encode()).hexdigest()
