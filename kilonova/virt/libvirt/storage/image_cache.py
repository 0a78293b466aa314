"""A host's image cache: validated, immutable raw files, which back guests' root disks.

As in Nova, a file's name is the SHA-1 hash of the image's id. Earlier releases used the id itself.

Several threads and hosts may share the cache. A file's mtime is the time of its last known use. Only files listed in
`image_cache_records` are deleted.
"""

from __future__ import annotations

import hashlib
import logging
import os
import re
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.core.concurrency.periodic import Task
from kilonova.disk_images import checks, download, files, qemu_img
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import image_cache_records
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE, QCOW2, GuestDirectory

LOG = logging.getLogger(__name__)

_ID: Final = re.compile(r"[\w-]{1,64}", re.ASCII)
_QCOW2_MAGIC: Final = b"QFI\xfb"
_LOW_SPACE_RATIO: Final = 0.05  # with a smaller part of the disk free, unused images are not kept
_MIN_AGE: Final = 600  # seconds; an image that was just fetched has no overlay yet


def get_name(image: str) -> str:
    """Return the name of an image's file in the cache.

    Raises ImageRefused if `image` is not a plain id, for example a path that a user has put in `kernel_id`.
    """
    return hashlib.sha1(_require_plain(image).encode(), usedforsecurity=False).hexdigest()


def get_path(host: Hypervisor, name: str) -> Path:
    """Return the path of a file in the cache."""
    return host.instances_path / IMAGE_CACHE / _require_plain(name)


def _require_plain(name: str) -> str:
    if not _ID.fullmatch(name):
        raise checks.ImageRefused(why=f"{name!r} is not the id of an image")
    return name


def fetch(host: Hypervisor, image: str, limit: int | None = None, *, name: str | None = None) -> Path:
    """Download an image unless it is cached, and return its path.

    limit: the maximum virtual size in bytes.
    name: the name of the file, for a disk that already refers to it.

    Raises ImageRefused, OSError, and the errors of `Sources.image`.
    """
    path, named_by_id = get_path(host, name or get_name(image)), get_path(host, image)
    with suppress(OSError):
        if not name and _has_qcow2_header(path):  # Nova has cached it without force_raw_images
            path = named_by_id
    with suppress(OSError):
        if not path.exists() and _is_space_low(host):
            remove_unused(host)
    with files.locked(path):
        if not path.exists():
            image_cache_records.add(host, path.name, image)
            with suppress(OSError):
                os.link(named_by_id, path)
        if not path.exists():
            with files.create_atomically(path) as partial:
                download.to_raw(host.sources.image(image), partial, limit=limit)
        checks.check_fits(path.stat().st_size, limit)
        _mark_used(path)
    return path


def create_overlay(host: Hypervisor, cached: Path, path: Path, size: int | None) -> None:
    """Create a qcow2 disk backed by a file of the cache. size: in bytes; None for the image's size.

    A relative name stays right on a host with another `instances_path`. Nova needs an absolute one to take a host back.
    """
    with files.create_atomically(path) as partial:
        qemu_img.create(
            partial, QCOW2, size, backing=str(cached) if host.adopted else f"../{IMAGE_CACHE}/{cached.name}"
        )


def get_backing_name(disk: Path) -> str | None:
    """Return the name of the cache file that backs a local disk, or None if the disk has no backing file."""
    if GuestDirectory(disk.parent).backend != QCOW2 or not disk.exists():
        return None
    backing = qemu_img.info(disk, QCOW2).backing_file
    return Path(backing).name if backing else None


def cache_image(host: Hypervisor, image: str) -> None:
    """Download an image into the host's cache, unless it is cached already."""
    fetch(host, image)


def list_cached_images(host: Hypervisor) -> list[str]:
    """List the ids of the images in the host's cache."""
    return sorted({image_cache_records.get_image(host, name) or name for name in _list_files(host)})


def _list_files(host: Hypervisor) -> list[str]:
    names = filter(_ID.fullmatch, image_cache_records.list_names(host))
    return [name for name in names if get_path(host, name).exists()]


def create_cleanup_tasks(host: Hypervisor) -> list[Task]:
    """Return the task that periodically deletes unused images, unless it is switched off."""

    def clean() -> None:
        try:
            remove_unused(host)
        except OSError as error:
            LOG.warning("Failed to remove unused images on %s; will retry: %s", host.name, error)

    interval = host.settings.image_cache_interval
    return [Task(f"image-cache-{host.name}", interval or _MIN_AGE, clean)] if interval >= 0 else []


def remove_interrupted(host: Hypervisor) -> None:
    """Delete what interrupted downloads have left."""
    for name in filter(_ID.fullmatch, image_cache_records.list_names(host)):
        _delete_partial_files(host, name)


def _delete_partial_files(host: Hypervisor, name: str) -> None:
    path = get_path(host, name)
    if path.exists() and not files.list_matching(path.parent, f"{name}.*"):
        return
    with files.locked(path):  # waits for a download under way
        for leftover in files.list_matching(path.parent, f"{name}.*"):
            if leftover.suffix == files.PARTIAL and host.may_clean(f"The interrupted download {leftover.name}"):
                leftover.unlink(missing_ok=True)
        if not (path.exists() or host.settings.report_only):
            image_cache_records.remove(host, name)


def remove_unused(host: Hypervisor) -> None:
    """Delete the images that no disk has used for the configured time.

    Raises OSError, and deletes none, if a disk or a directory under `instances_path` cannot be read.
    """
    if not (host.settings.remove_unused_base_images and (cached := _list_files(host))):
        return
    used = {get_backing_name(disk) for disk in _list_disks(host) if _is_qcow2_disk(disk)}
    age = max(0 if _is_space_low(host) else host.settings.remove_unused_original_minimum_age_seconds, _MIN_AGE)
    for name in cached:
        path = get_path(host, name)
        with files.locked(path), suppress(FileNotFoundError):
            now = path.parent.stat().st_mtime  # the lock has just set it, by the clock of a shared file system
            if name in used or host.is_path_set_aside(path):
                _mark_used(path)
            elif now - path.stat().st_mtime > age and host.may_clean(f"The unused image {name}"):
                path.unlink()
                image_cache_records.remove(host, name)
                LOG.info("The unused image %s was removed from the cache of %s", name, host.name)


def _list_disks(host: Hypervisor) -> list[Path]:
    """List the disks of all guests. A directory that vanishes raises OSError, because a resize may have renamed it."""
    with os.scandir(host.instances_path) as entries:
        directories = [Path(entry) for entry in entries if entry.is_dir() and entry.name != "lost+found"]
    return [path for directory in directories for path in directory.iterdir() if path.name.startswith("disk")]


def _is_qcow2_disk(path: Path) -> bool:
    """Return whether a file is a disk that can have a backing file. Config drives and some disks of Nova are raw."""
    return path.suffix != files.PARTIAL and not path.is_dir() and _has_qcow2_header(path)


def _has_qcow2_header(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(len(_QCOW2_MAGIC)) == _QCOW2_MAGIC


def _is_space_low(host: Hypervisor) -> bool:
    """Return whether the disk of the image cache is nearly full.

    The cache has no size limit, so it must then free space for guests.
    """
    disk = shutil.disk_usage(host.instances_path)
    return disk.free < _LOW_SPACE_RATIO * disk.total


def _mark_used(path: Path) -> None:
    with suppress(PermissionError):  # libvirt may have given the file to QEMU's user
        as_root.grant_access(path)
        os.utime(path)
