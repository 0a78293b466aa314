"""Helpers to write large files atomically and sparsely, and to list them. All functions raise OSError."""

from __future__ import annotations

import errno
import fcntl
import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import BinaryIO, Final

from kilonova.disk_images import subprocesses

PARTIAL: Final = ".part"
"""The ending of files that are being written. After a crash they may be deleted."""
MIB: Final = 1 << 20
GIB: Final = 1 << 30
_RESERVE: Final = 16 * MIB  # stays free, for databases and logs on the same file system


@contextmanager
def temporary_path(beside: Path, purpose: str = "") -> Iterator[Path]:
    """Yield an unused temporary path next to `beside`, and delete any file at that path afterwards.

    The name is not random, so the caller must have exclusive use of `beside`.
    """
    path = beside.with_name(beside.name + purpose + PARTIAL)
    path.unlink(missing_ok=True)
    try:
        yield path
    finally:
        path.unlink(missing_ok=True)


@contextmanager
def create_atomically(path: Path) -> Iterator[Path]:
    """Yield a temporary path to write to, which atomically replaces `path` if the block succeeds."""
    with temporary_path(path) as partial:
        yield partial
        sync(partial)
        partial.replace(path)
    sync(path.parent)


def sync(path: Path) -> None:
    """Flush a file or directory to disk with fsync."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold an exclusive lock on a path against other threads and processes. The lock file is deleted after."""
    lock = path.with_name(path.name + ".lock")
    lock.parent.mkdir(parents=True, exist_ok=True)
    while True:
        with lock.open("a") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            if _is_still_named(file.fileno(), lock):
                try:
                    yield
                finally:
                    lock.unlink(missing_ok=True)
                return


def _is_still_named(descriptor: int, path: Path) -> bool:
    with suppress(FileNotFoundError):
        return os.path.samestat(os.fstat(descriptor), path.stat())
    return False


def list_matching(directory: Path, pattern: str = "*") -> list[Path]:
    """List a directory's entries whose names match a glob pattern, sorted. A missing directory has none.

    `Path.glob` hides that a directory is unreadable, and on Python 3.11 fails if another thread deletes it.
    """
    try:
        with os.scandir(directory) as entries:
            return sorted(directory / entry.name for entry in entries if fnmatchcase(entry.name, pattern))
    except (FileNotFoundError, NotADirectoryError):
        return []


def read_chunks(path: Path) -> Iterator[bytes]:
    """Yield the content of a file in chunks of 1 MiB."""
    with path.open("rb") as file:
        while piece := file.read(MIB):
            yield piece


def write(path: Path, content: Iterable[bytes]) -> None:
    """Write chunks to a file, leaving holes for chunks that are all zeros."""
    with path.open("wb") as file:
        for piece in content:
            append(file, piece)
        file.truncate()


def append(file: BinaryIO, piece: bytes) -> None:
    """Write a chunk, or seek past it if it is all zeros. Call `truncate` on the file after the last chunk."""
    if piece == bytes(len(piece)):
        file.seek(len(piece), os.SEEK_CUR)
    else:
        require_space(Path(file.name), len(piece))
        file.write(piece)


def copy(source: Path, target: Path) -> None:
    """Copy a file, preserving its sparseness."""
    require_space(target, source.stat().st_blocks * 512)
    subprocesses.run("cp", "--reflink=auto", "--", source, target)


def reflink(source: Path, target: Path) -> bool:
    """Copy a file as a reflink, which is atomic and takes no space.

    Returns False if the file system does not support reflinks; Btrfs and XFS do.
    """
    with suppress(subprocesses.ProgramFailed):
        subprocesses.run("cp", "--reflink=always", "--", source, target)
        return True
    return False


def grow(path: Path, size: int) -> None:
    """Create or enlarge a raw file. It never shrinks."""
    with path.open("ab") as file:
        if file.tell() < size:
            file.truncate(size)


def is_full(status: os.statvfs_result) -> bool:
    """Return whether a file system is full. A failed write can leave a little space, and some report no size."""
    return bool(status.f_blocks) and status.f_bavail * status.f_frsize < 16 * MIB


def require_space(path: Path, size: int) -> None:
    """Raise OSError with ENOSPC if writing `size` more bytes to `path` would fill its file system."""
    if shutil.disk_usage(path.parent).free < size + _RESERVE:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
