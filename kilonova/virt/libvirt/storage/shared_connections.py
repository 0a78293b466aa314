"""Mounts that guests share, and their reference counts.

INSTANCES/_connections/HOST/CONNECTION/SERVER.ID one empty file for each volume or share of a guest

The file exists before the connection is opened and until it is closed, so a crash forgets no connection.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.disk_images import files
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import guest_files

_MOUNTS: Final = Path("/proc/self/mountinfo")


@dataclass(frozen=True, slots=True)
class ConnectionReference:
    """A reference to a shared host connection, held for one volume or share of one guest."""

    marker: Path

    @classmethod
    def for_device(cls, host: Hypervisor, address: str, server: str, device: str) -> ConnectionReference:
        """Return an object for one guest's use of a shared storage connection, such as an NFS mount.

        The use is not recorded until `acquire` is called.

        address: any text that identifies the connection, equal for all its users.
        device: the id of the guest's volume or share.
        """
        return cls(get_directory(host) / _hash_address(address) / f"{server}.{device}")

    @property
    def details_file(self) -> Path:
        """The path of a file with the data needed to close the connection. It is deleted with the last reference."""
        return self.marker.with_name("notes")

    @property
    def is_mount(self) -> bool:
        """Whether it is a reference to a mount. Release 0.2.0 and earlier ones also counted block devices so."""
        with suppress(FileNotFoundError):
            return not self.details_file.read_text().startswith("{")
        return True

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

    def forget(self) -> None:
        """Delete the reference, and leave the connection open."""
        with self.release():
            pass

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
        for connection in files.list_matching(get_directory(host))
        for marker in files.list_matching(connection, f"{server}.{device}")
    ]


def get_mount_point(host: Hypervisor, export: str) -> Path:
    """Return an export's mount point. An adopted host chooses Nova's, so that Nova unmounts it after the way back."""
    with suppress(FileNotFoundError):  # nova-compute has chosen another one, or the option has changed
        if recorded := ConnectionReference.for_device(host, export, "", "any").details_file.read_text():
            return Path(recorded)
    name = _hash_as_nova(export) if host.adopted else _hash_address(export)
    return Path(host.settings.nfs_mount_point_base or host.instances_path.parent / "mnt") / name


def is_named_after(point: Path, export: str) -> bool:
    """Return whether a mount point has a name that Kilonova or Nova gives to that of an export."""
    return point.name in (_hash_address(export), _hash_as_nova(export))


def mount(host: Hypervisor, reference: ConnectionReference, export: str, *options: str) -> Path:
    """Mount an export unless it is mounted. options: arguments of `mount`.

    Raises SubprocessError, and OSError, also if something else is mounted at its mount point.
    """
    is_new, source_file = not reference.marker.exists(), reference.marker.with_name("source")
    try:
        with reference.acquire():
            source = _find_mounted(point := get_mount_point(host, export))
            # The kernel may spell the export differently. Release 0.2.0 and earlier ones have not recorded how.
            is_known = source == source_file.read_text() if source_file.exists() else reference.details_file.exists()
            if source is not None and not is_known and source.rstrip("/") != export.rstrip("/"):
                raise OSError("another file system is mounted at the mount point of its export")
            reference.details_file.write_text(str(point))
            if source is None:
                source_file.unlink(missing_ok=True)
                point.mkdir(parents=True, exist_ok=True)
                as_root.run(["mount", *options, "--source", export, "--target", str(point)])
            if not source_file.exists():
                source_file.write_text(_find_mounted(point) or export)
    except Exception:
        if is_new:  # else a stopped guest still needs it
            with errors.log_cleanup_failure(f"The mount of {export}"):
                unmount(host, reference)
        raise
    return point


def unmount(host: Hypervisor, reference: ConnectionReference) -> None:
    """Drop a reference to an export, and unmount it if that was the last. Raises OSError or SubprocessError."""
    with reference.release() as last:
        if last and reference.details_file.exists() and (point := reference.details_file.read_text()):
            if host.is_path_set_aside(point):
                return
            if _find_mounted(Path(point)) is not None:
                as_root.run(["umount", point])
            if os.path.isdir(point):
                os.rmdir(point)


def _find_mounted(point: Path) -> str | None:
    """Return the source of the file system that is mounted at a point. Unlike `stat`, this never waits for a server."""

    def unescape(field: str) -> str:
        return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), field)

    wanted = str(point.parent.resolve() / point.name)
    rows = (line.split(" ") for line in reversed(os.fsdecode(_MOUNTS.read_bytes()).split("\n")[:-1]))
    return next((unescape(row[row.index("-") + 2]) for row in rows if unescape(row[4]) == wanted), None)


def get_directory(host: Hypervisor) -> Path:
    """Return the directory with the records of a host's connections."""
    return host.instances_path / "_connections" / host.name


def _hash_address(address: str) -> str:
    return hashlib.sha256(address.encode()).hexdigest()


def _hash_as_nova(export: str) -> str:
    return hashlib.md5(export.encode(), usedforsecurity=False).hexdigest()
