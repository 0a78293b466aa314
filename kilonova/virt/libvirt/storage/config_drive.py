"""Writes config drives: ISO 9660 file systems with long names for Linux (Rock Ridge) and for Windows (Joliet)."""

from __future__ import annotations

import io
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import Final

_LABEL: Final = "config-2"
_ROOT: Final = PurePosixPath("/")


def write(path: Path, contents: Mapping[str, bytes]) -> None:
    """Write a config drive ISO to `path`. contents: the data of each file, by its path on the drive."""
    import pycdlib  # takes time and memory, and most guests have no config drive

    by_name = {_ROOT / name: content for name, content in contents.items()}
    directories = {parent for name in by_name for parent in name.parents} - {_ROOT}
    iso = pycdlib.PyCdlib()
    iso.new(vol_ident=_LABEL, joliet=3, rock_ridge="1.09")
    short = {_ROOT: ""}  # ISO 9660's own names have eight characters; guests do not read them
    for number, name in enumerate(sorted({*directories, *by_name})):
        short[name] = f"{short[name.parent]}/{number}"
        if name in directories:
            iso.add_directory(short[name], rr_name=name.name, joliet_path=str(name))
        else:
            content = by_name[name]
            iso.add_fp(io.BytesIO(content), len(content), f"{short[name]}.;1", rr_name=name.name, joliet_path=str(name))
    iso.write(str(path))
    iso.close()
