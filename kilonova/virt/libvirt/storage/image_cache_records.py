"""Records which files of the image cache Kilonova has created. It deletes no others: Nova uses the same directory.

INSTANCES/_base_records/files/NAME    the id of the image in INSTANCES/_base/NAME; empty if NAME is that id
INSTANCES/_base_records/hosts/HOST    exists when the host has recorded the files of earlier releases
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from kilonova.disk_images import files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.guest_files import CACHE_RECORDS, IMAGE_CACHE

_IMAGE_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)


def add(host: Hypervisor, name: str, image: str = "") -> None:
    """Record that Kilonova owns a cache file, and which image it holds. Call this before creating the file."""
    _write(_get_records_dir(host) / name, image)


def get_image(host: Hypervisor, name: str) -> str | None:
    """Return the id of the image in a cache file, or None if Kilonova has not created the file."""
    try:
        return (_get_records_dir(host) / name).read_text() or name
    except FileNotFoundError:
        return None


def remove(host: Hypervisor, name: str) -> None:
    """Delete the record of a cache file. Call this after deleting the file."""
    (_get_records_dir(host) / name).unlink(missing_ok=True)


def list_names(host: Hypervisor) -> list[str]:
    """Return the names of the image cache files recorded as created by Kilonova. Some may not exist."""
    return [path.name for path in files.list_matching(_get_records_dir(host))]


def add_legacy_files(host: Hypervisor) -> None:
    """Record the cache files of earlier releases, which wrote no records. Runs once per host.

    Those releases named each file by its image id. Nova never does: it uses a hash, `ephemeral_…` and `swap_…`.
    """
    done = host.instances_path / CACHE_RECORDS / "hosts" / host.name
    if not done.exists():
        for path in files.list_matching(host.instances_path / IMAGE_CACHE):
            if _IMAGE_ID.fullmatch(name := path.name.partition(".")[0]):
                add(host, name)
        _write(done, "")


def _get_records_dir(host: Hypervisor) -> Path:
    return host.instances_path / CACHE_RECORDS / "files"


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
