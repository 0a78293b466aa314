"""The data of placeholder images: the headers of an empty disk in each format that a volume can be uploaded in."""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from typing import Final
from uuid import UUID

_SECTOR: Final = 512
_MIN_CLUSTER_BITS, _MAX_CLUSTER_BITS = 12, 21
_VHDX_BLOCK: Final = 64 << 10
_VHDX_METADATA, _VHDX_DISK_SIZE = "8b7ca206-4790-4b9a-b8fe-575f050f886e", "2fa54224-cd1b-4876-b211-5dbed83bf4b8"


def build_empty_qcow2(size: int) -> bytes:
    """Return the bytes of an empty qcow2 (version 2) image: header, refcount table and block, L1 table.

    size: virtual size in bytes. The clusters are so large that the L1 table is a single one.
    """
    bits = min(max(-(-((size - 1).bit_length() + 6) // 3), _MIN_CLUSTER_BITS), _MAX_CLUSTER_BITS)
    cluster = 1 << bits
    per_table = cluster // 8 * cluster  # bytes of disk behind one second-level table
    values = (b"QFI\xfb", 2, 0, 0, bits, size, 0, -(-size // per_table) % 2**32, 3 * cluster, cluster, 1, 0, 0)
    header = struct.pack(">4sIQIIQIIQQIIQ", *values)
    refcount_table = struct.pack(">Q", 2 * cluster)
    refcounts = struct.pack(">4H", 1, 1, 1, 1)
    return b"".join(part.ljust(cluster, b"\0") for part in (header, refcount_table, refcounts, b""))


def _build_vmdk(size: int) -> bytes:
    header = struct.pack("<4sIIQQQQ", b"KDMV", 1, 0, size // _SECTOR, 128, 1, 1)
    descriptor = b'# Disk DescriptorFile\ncreateType="monolithicSparse"\nRW %d SPARSE "disk.vmdk"\n' % (size // _SECTOR)
    return header.ljust(_SECTOR, b"\0") + descriptor.ljust(_SECTOR, b"\0")


def _build_vhdx(size: int) -> bytes:
    regions = struct.pack("<4s4xI4x16sQII", b"regi", 1, UUID(_VHDX_METADATA).bytes_le, 4 * _VHDX_BLOCK, 1 << 20, 1)
    entries = struct.pack("<8s2xH20x16sII", b"metadata", 1, UUID(_VHDX_DISK_SIZE).bytes_le, _VHDX_BLOCK, 8)
    blocks = (b"vhdxfile", b"", b"", regions, entries, struct.pack("<Q", size))
    return b"".join(block.ljust(_VHDX_BLOCK, b"\0") for block in blocks)


def _build_sector(_size: int) -> bytes:
    return b"Disk of a simulated volume.\n".ljust(_SECTOR, b"\0")


BUILDERS: Final[Mapping[str, Callable[[int], bytes]]] = {
    "raw": _build_sector,
    "qcow2": build_empty_qcow2,
    "vmdk": _build_vmdk,
    "vdi": lambda size: struct.pack("<64xI300xQ136x", 0xBEDA107F, size),
    "vhd": lambda size: struct.pack(">8s32xQQ456x", b"conectix", size, size),
    "vhdx": _build_vhdx,
    "ploop": _build_sector,
}
"""For each disk format, the function that returns an image's data, given the bytes of its disk."""
WITHOUT_SIZE: Final = ("raw", "ploop")
"""The formats whose placeholder does not state the size of its disk."""
