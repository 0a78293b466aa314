"""Calls qemu-img. Each call states the format: a guest can write any header into a raw disk, so none is probed.

All functions raise ProgramFailed. Sizes are in bytes. A user's image passes `checks` before it gets here.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from kilonova.disk_images import programs
from kilonova.disk_images.programs import ProgramFailed as ProgramFailed

_MEMORY_LIMIT: Final = f"--data={2 << 30}"
_INSPECTION_LIMITS: Final = (_MEMORY_LIMIT, "--cpu=30", f"--fsize={64 << 20}")
_ONLY_LEAKS, _HAS_NO_CHECK = 3, 63  # exit codes of `qemu-img check`


class Info(msgspec.Struct, frozen=True):
    """What the header of an image says. backing_file: as it is written there, so possibly relative."""

    virtual_size: int = msgspec.field(name="virtual-size")
    backing_file: str | None = msgspec.field(name="backing-filename", default=None)
    backing_format: str | None = msgspec.field(name="backing-filename-format", default=None)


class Extent(msgspec.Struct, frozen=True, gc=False):
    """A range of a disk. offset: its place in the image's file, unless it is compressed or not allocated."""

    length: int
    zero: bool
    offset: int | None = None


def run(*arguments: str | Path) -> None:
    """Run a command that writes images. Its time is not limited, since it grows with their size."""
    programs.run("qemu-img", *map(_argument, arguments), limits=(_MEMORY_LIMIT,))


def info(path: Path, format: str) -> Info:
    """Read the header, also of an image that a guest uses. Backing files are not opened."""
    return msgspec.json.decode(_inspect("info", path, format), type=Info)


def extents(path: Path, format: str) -> list[Extent]:
    """Return all ranges of the disk, in order."""
    return msgspec.json.decode(_inspect("map", path, format), type=list[Extent])


def check(path: Path, format: str) -> None:
    """Fail if the tables of an image are corrupt."""
    _inspect("check", path, format, _ONLY_LEAKS, _HAS_NO_CHECK)


def create(
    path: Path, format: str, size: int | None = None, backing: str | Path | None = None, backing_format: str = "raw"
) -> None:
    """Create an empty image, or an overlay. A relative backing file is relative to the overlay's directory."""
    below = () if backing is None else ("-b", str(backing), "-F", backing_format)
    run("create", "-q", "-f", format, *below, path, *(() if size is None else (str(size),)))


def convert(source: Path, format: str, target: Path, target_format: str, *, compress: bool = False) -> None:
    """Write the content of an image and of its backing files into a new, sparse one."""
    run("convert", "-f", format, "-O", target_format, *(("-c",) if compress else ()), source, target)


def resize(path: Path, format: str, size: int) -> None:
    """Enlarge an image that no guest uses."""
    run("resize", "-q", "-f", format, path, str(size))


def _inspect(command: str, path: Path, format: str, *accepted: int) -> bytes:
    arguments = (command, "--force-share", "--output=json", "-f", format, _argument(path))
    return programs.run("qemu-img", *arguments, limits=_INSPECTION_LIMITS, accepted=(0, *accepted))


def _argument(value: str | Path) -> str:
    """Paths are absolute, so that qemu-img takes none for an option or for a protocol such as `nbd:`."""
    return str(value.absolute()) if isinstance(value, Path) else value
