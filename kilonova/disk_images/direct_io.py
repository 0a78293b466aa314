"""Probes whether a file system supports O_DIRECT, which QEMU's cache modes none and directsync need."""

from __future__ import annotations

import errno
import mmap
import os
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from kilonova.disk_images.files import PARTIAL

_BLOCK_BYTES: Final = 4096


def is_supported(path: Path) -> bool:
    """Return whether a file, or a new file in a directory, can be used with O_DIRECT.

    A file is only read. A directory briefly gets a temporary file. Raises OSError if the path is missing or forbidden.
    """
    if not path.is_dir():
        return _try_transfer(path, os.O_RDONLY, os.readv)
    with tempfile.NamedTemporaryFile(dir=path, prefix=".direct-io-", suffix=PARTIAL) as file:
        return _try_transfer(Path(file.name), os.O_WRONLY, os.writev)


def _try_transfer(path: Path, mode: int, transfer: Callable[[int, Sequence[mmap.mmap]], int]) -> bool:
    """Transfer one block, because some file systems accept the flag and refuse only then."""
    try:
        descriptor = os.open(path, mode | os.O_DIRECT)
        try:
            with mmap.mmap(-1, _BLOCK_BYTES) as aligned:
                transfer(descriptor, [aligned])
        finally:
            os.close(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return False
    return True
