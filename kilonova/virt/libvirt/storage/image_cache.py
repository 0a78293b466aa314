"""A host's image cache: validated, immutable raw files named by image id, which back guests' root disks.

Several threads and hosts may share the cache. A file's mtime is the time of its last known use. Only files listed in
`image_cache_records` are deleted.
"""

from __future__ import annotations

import logging
import os
import re
import shutil
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.disk_images import checks, download, files, qemu_img
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import image_cache_records
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE

LOG = logging.getLogger(__name__)

_ID: Final = re.compile(r"[\w-]{1,64}", re.ASCII)
_QCOW2_MAGIC: Final = b"QFI\xfb"
_LOW_SPACE_RATIO: Final = 0.05  # with a smaller part of the disk free, unused images are not kept
_MIN_AGE: Final = 600  # seconds; an image that was just fetched has no overlay yet


def get_path(host: Hypervisor, image: str) -> Path:
    """Return the path of an image in the cache.

    Raises ImageRefused if `image` is not a plain id, for example a path that a user has put in `kernel_id`.
    """
    if not _ID.fullmatch(image):
        raise checks.ImageRefused(why=f"{image!r} is not the id of an image")
    return host.instances_path / IMAGE_CACHE / image


def fetch(host: Hypervisor, image: str, limit: int | None = None) -> Path:
    """Download an image unless it is cached, and return its path. limit: the maximum virtual size in bytes.

    Raises ImageRefused, OSError, and the errors of `Sources.image`.
    """
    path = get_path(host, image)
    with suppress(OSError):
        if not path.exists() and _is_space_low(host):
            remove_unused(host)
    with files.locked(path):
        if not path.exists():
            image_cache_records.add(host, image)
            with files.create_atomically(path) as partial:
                download.to_raw(host.sources.image(image), partial, limit=limit)
        checks.check_fits(path.stat().st_size, limit)
        _mark_used(path)
    return path


def create_overlay(host: Hypervisor, image: str, path: Path, size: int | None) -> None:
    """Create a qcow2 disk backed by a cached image. size: in bytes; None for the image's size."""
    fetch(host, image, size)
    with files.create_atomically(path) as partial:  # the relative name stays right when the disk moves to another host
        qemu_img.create(partial, "qcow2", size, backing=f"../{IMAGE_CACHE}/{image}")


def get_backing_image(disk: Path) -> str | None:
    """Return the id of a local disk's backing image, or None if it has none."""
    backing = qemu_img.info(disk, "qcow2").backing_file
    return Path(backing).name if backing else None


def cache_image(host: Hypervisor, image: str) -> None:
    """Download an image into the host's cache, unless it is cached already."""
    fetch(host, image)


def list_cached_images(host: Hypervisor) -> list[str]:
    """List the ids of the images in the host's cache."""
    return [
        name for name in image_cache_records.list_names(host) if _ID.fullmatch(name) and get_path(host, name).exists()
    ]


def run_cleanup_loop(host: Hypervisor, closed: threading.Event) -> None:
    """Delete interrupted downloads, then periodically delete unused images until `closed` is set."""
    for image in filter(_ID.fullmatch, image_cache_records.list_names(host)):
        _delete_partial_files(host, image)
    interval = host.settings.image_cache_interval
    while interval >= 0 and not closed.wait(interval or _MIN_AGE):
        try:
            remove_unused(host)
        except OSError as error:
            LOG.warning("Failed to remove unused images on %s; will retry: %s", host.name, error)


def _delete_partial_files(host: Hypervisor, image: str) -> None:
    path = get_path(host, image)
    if path.exists() and not any(path.parent.glob(f"{image}.*")):
        return
    with files.locked(path):  # waits for a download under way
        for leftover in list(path.parent.glob(f"{image}.*")):
            if leftover.suffix == files.PARTIAL and host.may_clean(f"The interrupted download {leftover.name}"):
                leftover.unlink(missing_ok=True)
        if not (path.exists() or host.settings.report_only):
            image_cache_records.remove(host, image)


def remove_unused(host: Hypervisor) -> None:
    """Delete the images that no disk has used for the configured time. Deletes none if a disk cannot be read."""
    if not (host.settings.remove_unused_base_images and (cached := list_cached_images(host))):
        return
    used = {get_backing_image(disk) for disk in host.instances_path.glob("*/disk*") if _is_qcow2_disk(disk)}
    age = max(0 if _is_space_low(host) else host.settings.remove_unused_original_minimum_age_seconds, _MIN_AGE)
    for image in cached:
        path = get_path(host, image)
        with files.locked(path), suppress(FileNotFoundError):
            now = path.parent.stat().st_mtime  # the lock has just set it, by the clock of a shared file system
            if image in used:
                _mark_used(path)
            elif now - path.stat().st_mtime > age and host.may_clean(f"The unused image {image}"):
                path.unlink()
                image_cache_records.remove(host, image)
                LOG.info("The unused image %s was removed from the cache of %s", image, host.name)


def _is_qcow2_disk(path: Path) -> bool:
    """Return whether a file is a disk that can have a backing file. Config drives and some disks of Nova are raw."""
    if path.suffix == files.PARTIAL or path.is_dir():
        return False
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
        os.utime(path)
