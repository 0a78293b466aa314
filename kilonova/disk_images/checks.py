"""Validates a user's disk image before a guest gets it.

An image can reference other files, which QEMU would open and expose to the guest. So Python code inspects the header
first, and qemu-img sees only images that match their declared format and reference no other file.
"""

from __future__ import annotations

import logging
import os
import struct
from pathlib import Path
from typing import Final

from oslo_utils.imageutils import format_inspector
from oslo_utils.imageutils.format_inspector import FileInspector

from kilonova.core.errors import Invalid
from kilonova.disk_images import qemu_img

LOG = logging.getLogger(__name__)

QEMU_FORMATS: Final = {
    "raw": "raw", "gpt": "raw", "iso": "raw", "ami": "raw", "aki": "raw", "ari": "raw",
    "qcow2": "qcow2", "vmdk": "vmdk", "vdi": "vdi", "vhd": "vpc", "vhdx": "vhdx",
}  # fmt: skip
"""The supported disk formats of the image service, each with QEMU's name for it."""

_ARCHIVES: Final = frozenset(("ova", "docker", "compressed"))  # container formats whose bytes are no disk
_RAW_CONTENTS: Final = frozenset(("raw", "gpt", "iso", "luks"))  # what the inspectors may find in a raw disk
_UNSAFE: Final = {
    "backing_file": "it names a backing file",
    "data_file": "it names an external data file",
    "unknown_features": "it uses unknown features of its format",
    "descriptor": "it is not a single file of the type monolithicSparse or streamOptimized",
}
_DAMAGED: Final = "it is truncated or damaged"
_SECTOR: Final = 512
_HEADER: Final = 64 << 10  # bytes; QEMU looks for the parent of a VMDK in the first 21 sectors
_VHD_TYPE, _VHD_DIFFERENCING = slice(60, 64), b"\0\0\0\4"
_QCOW2_OFFSET, _QCOW2_COMPRESSED, _QCOW2_EXTENDED_L2 = (1 << 56) - _SECTOR, 1 << 62, 1 << 4
_MBR_PARTITIONS: Final = slice(446, 510)


class ImageRefused(Invalid):
    """The image is unsafe, damaged or unsuitable, so no host will accept it."""

    code, message = "image_data_refused", "The image cannot be used, because {why}."


def detect_format(path: Path) -> str:
    """Detect a file's disk format from its content, and return the image service's name for it."""
    return _describe_format(inspect(path))


def check(path: Path, disk_format: str, *, limit: int | None = None) -> int:
    """Validate an image file against its declared format, and return its virtual size in bytes.

    limit: the maximum virtual size. Raises ImageRefused.
    """
    format, inspectors = get_qemu_format(disk_format), inspect(path)
    if _is_descriptor(_read_header(path)):
        raise ImageRefused(why=_UNSAFE["descriptor"])
    if inspectors.keys() - _RAW_CONTENTS != (set() if format == "raw" else {disk_format}):
        raise ImageRefused(why=f"its disk format is {disk_format}, but its content is {_describe_format(inspectors)}")
    if format == "raw":
        size = path.stat().st_size
        check_fits(size, limit)
        if size < _get_min_raw_size(path, inspectors):
            raise ImageRefused(why=_DAMAGED)
        return size
    _check_no_external_files(path, inspectors[disk_format])
    try:
        return _check_tables(path, format, limit)
    except qemu_img.ProgramFailed as error:
        LOG.warning("qemu-img cannot read the image %s: %s", path, error)
        raise ImageRefused(why=_DAMAGED) from error


def get_qemu_format(disk_format: str) -> str:
    """Return QEMU's name for a disk format. Raises ImageRefused if the format is not supported."""
    if disk_format not in QEMU_FORMATS:
        raise ImageRefused(why=f"its disk format {disk_format} is none of {', '.join(sorted(QEMU_FORMATS))}")
    return QEMU_FORMATS[disk_format]


def check_formats(disk_format: str, container_format: str) -> str:
    """Return QEMU's name for an image's disk format. Raises ImageRefused if the image is not a supported disk."""
    format = get_qemu_format(disk_format)
    if container_format in _ARCHIVES:
        raise ImageRefused(why=f"its container format is {container_format}, not bare")
    return format


def check_fits(size: int, limit: int | None) -> None:
    """Raise ImageRefused if an image's disk is larger than the disk or volume that it is meant for."""
    if limit is not None and size > limit:
        raise ImageRefused(why=f"it needs a disk of {size} bytes, and the disk has only {limit}")


def inspect(path: Path) -> dict[str, FileInspector]:
    """Return the formats that match. There may be several: a bootable ISO image has a partition table too."""
    with path.open("rb") as file:
        stream = format_inspector.InspectWrapper(file)
        while stream.read(_HEADER) and stream.formats is None:
            pass
        stream.close()
    return {inspector.NAME: inspector for inspector in stream.formats or ()}


def _describe_format(inspectors: dict[str, FileInspector]) -> str:
    return " and ".join(sorted(inspectors.keys() - _RAW_CONTENTS)) or ("iso" if "iso" in inspectors else "raw")


def _check_no_external_files(path: Path, inspector: FileInspector) -> None:
    try:
        inspector.safety_check()
    except format_inspector.SafetyCheckFailed as error:
        raise ImageRefused(why=_UNSAFE.get(min(error.failures), _DAMAGED)) from error
    except format_inspector.ImageFormatError as error:
        raise ImageRefused(why=_DAMAGED) from error
    header = _read_header(path)  # the inspectors do not look for parents
    if inspector.NAME == "vmdk" and not header.startswith(b"KDMV"):
        raise ImageRefused(why=_UNSAFE["descriptor"])
    has_parent = {"vmdk": b"parentfilenamehint" in header.lower(), "vhd": header[_VHD_TYPE] == _VHD_DIFFERENCING}
    if has_parent.get(inspector.NAME):
        raise ImageRefused(why=_UNSAFE["backing_file"])


def _is_descriptor(header: bytes) -> bool:
    """Return whether the header is that of a VMDK that lists other files: text, or binary with no capacity."""
    return header.startswith(b"# Disk DescriptorFile") or (header.startswith(b"KDMV") and not any(header[12:20]))


def _check_tables(path: Path, format: str, limit: int | None) -> int:
    info = qemu_img.info(path, format)
    if info.backing_file:
        raise ImageRefused(why=_UNSAFE["backing_file"])
    check_fits(info.virtual_size, limit)
    qemu_img.check(path, format)
    stored = (
        extent.offset + extent.length
        for extent in qemu_img.list_extents(path, format)
        if extent.offset and not extent.zero
    )
    end = max(max(stored, default=0), _find_last_compressed_sector(path) if format == "qcow2" else 0)
    if end > path.stat().st_size:  # QEMU would read zeros there, and report nothing
        raise ImageRefused(why=_DAMAGED)
    return info.virtual_size


def _find_last_compressed_sector(path: Path) -> int:
    """Return the offset of the last sector of compressed data in a qcow2 file, which qemu-img does not report."""
    cluster_bits, tables, tables_at, features = struct.unpack_from(">20xI12xIQ24xQ", header := _read_header(path))
    entry = ">Q8x" if header[7] >= 3 and features & _QCOW2_EXTENDED_L2 else ">Q"
    offset_bits, last = 70 - cluster_bits, 0
    with path.open("rb") as file:

        def read(offset: int, length: int) -> bytes:
            return os.pread(file.fileno(), length, offset).ljust(length, b"\0")

        for table in {
            l1_entry & _QCOW2_OFFSET for (l1_entry,) in struct.iter_unpack(">Q", read(tables_at, 8 * tables))
        } - {0}:
            for (cluster,) in struct.iter_unpack(entry, read(table, 1 << cluster_bits)):
                if cluster & _QCOW2_COMPRESSED:
                    more_sectors, offset = divmod(cluster % _QCOW2_COMPRESSED, 1 << offset_bits)
                    last = max(last, (offset // _SECTOR + more_sectors) * _SECTOR)
    return last


def _get_min_raw_size(path: Path, inspectors: dict[str, FileInspector]) -> int:
    """Return the size that a raw disk must have by its own partition table or ISO header."""
    if "iso" in inspectors:
        return inspectors["iso"].virtual_size
    try:
        inspectors["gpt"].safety_check()
    except (KeyError, format_inspector.SafetyCheckFailed):  # it has no partition table
        return 1
    header = _read_header(path).ljust(2 * _SECTOR, b"\0")
    signature, last_sector = struct.unpack_from("<8s24xQ", header, _SECTOR)
    if signature == b"EFI PART":
        return int(last_sector + 1) * _SECTOR
    partitions = struct.iter_unpack("<4xB3xII", header[_MBR_PARTITIONS])
    return int(max(start + length for kind, start, length in partitions if kind)) * _SECTOR


def _read_header(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(_HEADER)
