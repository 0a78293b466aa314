"""Records which files of the image cache Kilonova has created. It deletes no others: Nova uses the same directory.

INSTANCES/_base_records/files/NAME    one empty file for each such file in INSTANCES/_base
INSTANCES/_base_records/hosts/HOST    exists when the host has recorded the files of earlier releases
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.guest_files import CACHE_RECORDS, IMAGE_CACHE

_IMAGE_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)


def add(host: Hypervisor, name: str) -> None:
    """Record that Kilonova owns a cache file. Call this before creating the file."""
    _touch(_get_records_dir(host) / name)


def remove(host: Hypervisor, name: str) -> None:
    """Delete the record of a cache file. Call this after deleting the file."""
    (_get_records_dir(host) / name).unlink(missing_ok=True)


def list_names(host: Hypervisor) -> list[str]:
    """Return the names of the image cache files recorded as created by Kilonova. Some may not exist."""
    return sorted(path.name for path in _get_records_dir(host).glob("*"))


def add_legacy_files(host: Hypervisor) -> None:
    """Record the cache files of earlier releases, which wrote no records. Runs once per host.

    Those releases named each file by its image id. Nova never does: it uses a hash, `ephemeral_…` and `swap_…`.
    """
    done = host.instances_path / CACHE_RECORDS / "hosts" / host.name
    if not done.exists():
        for path in host.instances_path.glob(f"{IMAGE_CACHE}/*"):
            if _IMAGE_ID.fullmatch(name := path.name.partition(".")[0]):
                add(host, name)
        _touch(done)


def _get_records_dir(host: Hypervisor) -> Path:
    return host.instances_path / CACHE_RECORDS / "files"


def _touch(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
