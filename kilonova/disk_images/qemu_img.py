"""Calls qemu-img. Each call states the format: a guest can write any header into a raw disk, so none is probed.

All functions raise ProgramFailed. Sizes are in bytes. A user's image passes `checks` before it gets here.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from kilonova.disk_images import subprocesses
from kilonova.disk_images.subprocesses import ProgramFailed as ProgramFailed

_MEMORY_LIMIT: Final = f"--data={2 << 30}"
_INSPECTION_LIMITS: Final = (_MEMORY_LIMIT, "--cpu=30", f"--fsize={64 << 20}")
_ONLY_LEAKS, _HAS_NO_CHECK = 3, 63  # exit codes of `qemu-img check`


class Info(msgspec.Struct, frozen=True):
    """The output of `qemu-img info`. backing_file: as stored in the image, so it may be relative."""

    virtual_size: int = msgspec.field(name="virtual-size")
    backing_file: str | None = msgspec.field(name="backing-filename", default=None)
    backing_format: str | None = msgspec.field(name="backing-filename-format", default=None)


class Extent(msgspec.Struct, frozen=True, gc=False):
    """A range of a disk from `qemu-img map`. offset: its position in the file; None if compressed or unallocated."""

    length: int
    zero: bool
    offset: int | None = None


def run(*arguments: str | Path) -> None:
    """Run a qemu-img command that writes images. There is no timeout, since the duration depends on their size."""
    subprocesses.run("qemu-img", *map(_format_argument, arguments), limits=(_MEMORY_LIMIT,))


def info(path: Path, format: str) -> Info:
    """Read an image's size and backing file, even if a guest uses it. Backing files are not opened."""
    return msgspec.json.decode(_inspect("info", path, format), type=Info)


def list_extents(path: Path, format: str) -> list[Extent]:
    """List all extents of an image's disk, in order."""
    return msgspec.json.decode(_inspect("map", path, format), type=list[Extent])


def check(path: Path, format: str) -> None:
    """Raise ProgramFailed if `qemu-img check` finds that the image is corrupt."""
    _inspect("check", path, format, _ONLY_LEAKS, _HAS_NO_CHECK)


def create(
    path: Path, format: str, size: int | None = None, backing: str | Path | None = None, backing_format: str = "raw"
) -> None:
    """Create an empty image, or an overlay. A relative backing file is relative to the overlay's directory."""
    below = () if backing is None else ("-b", str(backing), "-F", backing_format)
    run("create", "-q", "-f", format, *below, path, *(() if size is None else (str(size),)))


def convert(source: Path, format: str, target: Path, target_format: str, *, compress: bool = False) -> None:
    """Convert an image and its backing files into a new standalone, sparse image."""
    run("convert", "-f", format, "-O", target_format, *(("-c",) if compress else ()), source, target)


def resize(path: Path, format: str, size: int) -> None:
    """Enlarge an image that no guest uses."""
    run("resize", "-q", "-f", format, path, str(size))


def flatten(path: Path) -> None:
    """Copy the contents of its backing file into a qcow2 image that no guest uses, so that it needs none."""
    run("rebase", "-q", "-f", "qcow2", "-b", "", path)


def set_backing_file(path: Path, backing: Path) -> None:
    """Store another path for the raw backing file of a qcow2 image that no guest uses. No data is compared."""
    run("rebase", "-q", "-u", "-f", "qcow2", "-F", "raw", "-b", backing, path)


def _inspect(command: str, path: Path, format: str, *accepted: int) -> bytes:
    arguments = (command, "--force-share", "--output=json", "-f", format, _format_argument(path))
    return subprocesses.run("qemu-img", *arguments, limits=_INSPECTION_LIMITS, accepted=(0, *accepted))


def _format_argument(value: str | Path) -> str:
    """Format an argument. Paths become absolute, so qemu-img cannot read one as an option or as `nbd:`."""
    return str(value.absolute()) if isinstance(value, Path) else value
