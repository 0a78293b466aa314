"""Creates RBD images from snapshots and files, and files from snapshots. Holes stay holes."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

from kilonova.disk_images import files
from kilonova.virt.libvirt.host.python_binding import rbd
from kilonova.virt.libvirt.storage.ceph.cluster import Pool

_CHUNK: Final = 4 * files.MIB  # the default size of an RBD object


def clone(source: Pool, image: str, snapshot: str, target: Pool, name: str) -> None:
    """Create a copy-on-write clone that has the cluster's default features, and can be flattened with its snapshots."""
    features = int(source.client.conf_get("rbd_default_features"))
    features |= rbd.RBD_FEATURE_LAYERING | rbd.RBD_FEATURE_DEEP_FLATTEN
    rbd.RBD().clone(source.io, image, snapshot, target.io, name, features=features)


def import_file(pool: Pool, raw: Path, name: str) -> None:
    """Create an RBD image with the content of a raw file."""
    rbd.RBD().create(pool.io, name, raw.stat().st_size)
    with raw.open("rb", buffering=0) as file, pool.open_image(name, write=True) as image:
        for offset, piece in _read_data(file):
            if piece != bytes(len(piece)):
                image.write(piece, offset)
        image.flush()


def export_snapshot(pool: Pool, name: str, snapshot: str, raw: Path) -> None:
    """Write the content of a snapshot to a raw file."""
    with pool.open_image(name, snapshot=snapshot) as image:
        size = image.size()
        files.write(raw, (image.read(offset, min(_CHUNK, size - offset)) for offset in range(0, size, _CHUNK)))


def _read_data(file: BinaryIO) -> Iterator[tuple[int, bytes]]:
    offset = 0
    while True:
        try:
            offset = os.lseek(file.fileno(), offset, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:  # only a hole is left
                return
            raise
        length = min(_CHUNK, os.lseek(file.fileno(), offset, os.SEEK_HOLE) - offset)
        yield offset, (piece := os.pread(file.fileno(), length, offset))
        offset += len(piece)
