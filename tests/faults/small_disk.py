"""A disk that a test can fill: a small file system in memory, which only root may mount."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest


class SmallDisk:
    """A small file system mounted at `path`, which a test can fill and free."""

    def __init__(self, path: Path) -> None:
        self.path, self._ballast = path, path / "ballast"

    def fill(self, spare: int = 0) -> None:
        """Fill the disk, leaving `spare` bytes free."""
        with suppress(OSError), open(self._ballast, "ab", buffering=0) as file:
            while True:
                file.write(bytes(4096))
        with open(self._ballast, "r+b") as file:
            file.truncate(max(0, self._ballast.stat().st_size - spare))

    def free(self) -> None:
        """Release the space that `fill` took."""
        self._ballast.unlink(missing_ok=True)


@contextmanager
def small_disk(path: Path, megabytes: int = 64) -> Iterator[SmallDisk]:
    """Mounted at `path`; the test is skipped where that is not allowed."""
    path.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", str(path)]
    if os.geteuid() != 0 or subprocess.run(command, capture_output=True, check=False).returncode:
        pytest.skip(
            "only root may mount a small disk, and here it may not either"
            if os.geteuid() == 0
            else "only root may mount a small disk"
        )
    try:
        yield SmallDisk(path)
    finally:
        subprocess.run(["umount", "--lazy", str(path)], check=True)
