"""Snapshots a root disk in Ceph as a clone in Glance's pool, which takes the same time for any size.

The image is usable at once, and is then flattened in the background. Until that ends, the disk has the RBD snapshot
`image-ID`. So whoever finds such a snapshot finishes the work: an agent that starts, or one that deletes the disk.
"""

from __future__ import annotations

import json
import logging
from contextlib import AbstractContextManager, suppress
from functools import partial
from typing import Final

from kilonova.core.concurrency import threads
from kilonova.core.errors import KilonovaError
from kilonova.disk_images import files
from kilonova.virt.image_stores import ImageStores
from kilonova.virt.libvirt.guest import domains, guest_agent
from kilonova.virt.libvirt.host import orphans
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, rbd
from kilonova.virt.libvirt.storage import snapshots
from kilonova.virt.libvirt.storage.ceph import cluster, glance_images, transfer
from kilonova.virt.libvirt.storage.ceph.cluster import Pool
from kilonova.virt.libvirt.storage.guest_files import RAW, ROOT_DISK, GuestDirectory

LOG = logging.getLogger(__name__)

_PREFIX: Final = "image-"
_GLANCE_SNAPSHOT: Final = "snap"  # the name by which Glance's RBD store deletes it
_UNPUBLISHED: Final = "kilonova.unpublished"  # metadata of a clone until Glance has activated its image
_FLATTENING: Final = "kilonova.flattening."
"""Prefix of a disk's metadata keys, before a snapshot's name. The value lists the clones being flattened, as JSON."""


def take(host: Hypervisor, directory: GuestDirectory, domain: Domain, image: str) -> None:
    """Make the content of the root disk the data of `image`. It is uploaded if it cannot stay in Ceph."""
    disk, snapshot = cluster.format_image_name(directory.server, ROOT_DISK), _PREFIX + image
    try:
        with cluster.open_pool(host, directory.pool) as pool, _get_lock(host, disk, snapshot):
            if (stored := glance_images.locate(pool, image)) is not None and stored.status == "active":
                return
            pool.require_space()
            _finish(pool, disk, snapshot)  # of an attempt that was interrupted
            with pool.open_image(disk, write=True) as source, guest_agent.freeze_file_systems(domain):
                source.create_snap(snapshot)
            if not _clone_for_glance(pool, domain, disk, image):
                with files.temporary_path(directory.root_disk, ".export") as raw:
                    transfer.export_snapshot(pool, disk, snapshot, raw)
                    snapshots.upload(host, raw, RAW, image, default_format=RAW)
    finally:
        threads.start("ceph-flatten", partial(_finish_all, host, directory))


def finish_interrupted(host: Hypervisor) -> None:
    """Finish, in the background, the snapshots that an earlier process has left unfinished."""
    directories = [found for found in map(host.get_directory, orphans.list_servers_with_files(host)) if found.pool]
    if directories:
        threads.start("ceph-flatten", partial(_finish_all, host, *directories))


def remove_disks(pool: Pool, server: str, pattern: str) -> None:
    """Remove the disks of a guest whose names match a glob pattern. Images made from them keep their data."""
    for name in pool.list_disks(server, pattern):
        _finish_disk(pool, name)
        pool.remove_image(name)


def _clone_for_glance(pool: Pool, domain: Domain, disk: str, image: str) -> bool:
    sources, target = pool.host.sources, _find_glance_pool(pool, domain, disk)
    raw = pool.host.settings.snapshot_image_format in (None, RAW)
    if target is None or not raw or not isinstance(sources, ImageStores):
        return False
    with pool.open_image(disk, write=True) as source:
        source.protect_snap(_PREFIX + image)
    with pool.open_other(target) as images:
        images.require_space()
        try:
            transfer.clone(pool, disk, _PREFIX + image, images, image)
        except rbd.PermissionError:
            LOG.warning("Image %s is uploaded, because rbd_user may not write to Glance's pool %s", image, target)
            return False
        with images.open_image(image, write=True) as clone:
            clone.metadata_set(_UNPUBLISHED, "true")
            clone.create_snap(_GLANCE_SNAPSHOT)
            clone.protect_snap(_GLANCE_SNAPSHOT)
        if not sources.publish(image, cluster.format_url(pool.client.get_fsid(), target, image, _GLANCE_SNAPSHOT)):
            images.remove_image(image)
            return False
        with suppress(rbd.ImageNotFound), images.open_image(image, write=True) as clone:
            clone.metadata_remove(_UNPUBLISHED)
    return True


def _find_glance_pool(pool: Pool, domain: Domain, disk: str) -> str | None:
    """Return the pool of the disk's parent, or else of the image from which the server was created."""
    with suppress(rbd.ImageNotFound), pool.open_image(disk) as image:
        return str(image.parent_info()[0])
    origin = domains.read_record(domain).spec.image
    stored = glance_images.locate(pool, origin.properties.get("base_image_ref") or origin.id)
    return next((location.pool for location in glance_images.list_locations(pool, stored)), None)


def _finish_all(host: Hypervisor, *directories: GuestDirectory) -> None:
    for directory in directories:
        try:
            with cluster.open_pool(host, directory.pool) as pool:
                _finish_disk(pool, cluster.format_image_name(directory.server, ROOT_DISK))
        except (OSError, KilonovaError) as error:
            LOG.warning("A snapshot of guest %s may still depend on its disk: %s", directory.server, error)


def _finish_disk(pool: Pool, disk: str) -> None:
    try:
        names = pool.list_snapshots(disk)
    except rbd.ImageNotFound:
        return
    for snapshot in names:
        if snapshot.startswith(_PREFIX):
            with _get_lock(pool.host, disk, snapshot):
                _finish(pool, disk, snapshot)


def _finish(pool: Pool, disk: str, snapshot: str) -> None:
    """Flatten the clone of a snapshot, or remove it if Glance has never taken it. Then remove the snapshot.

    A flatten removes the clone from its parent's children before it removes the clone's link to the parent. So the
    clones are recorded on the disk first, where a retry finds them even if the flatten was interrupted in between.
    """
    if not pool.has_image(disk, snapshot):
        return
    key = _FLATTENING + snapshot
    with pool.open_image(disk, snapshot=snapshot) as source:
        started = {tuple(clone) for clone in json.loads(dict(source.metadata_list()).get(key, "[]"))}
        clones = sorted(started.union(source.list_children()))
    if clones:
        with pool.open_image(disk, write=True) as source:
            source.metadata_set(key, json.dumps(clones))
        for pool_name, name in clones:
            with pool.open_other(pool_name) as images:
                _finish_clone(images, name, snapshot, retry=(pool_name, name) in started)
        with pool.open_image(disk, write=True) as source:
            source.metadata_remove(key)
    pool.remove_snapshot(disk, snapshot)


def _finish_clone(images: Pool, name: str, snapshot: str, *, retry: bool) -> None:
    try:
        if name == snapshot.removeprefix(_PREFIX) and _is_abandoned(images, name):
            images.remove_image(name)
        else:
            _flatten(images, name, retry=retry)
    except rbd.ImageNotFound:
        if images.has_image(name):  # otherwise it has been deleted, and needs no parent
            raise


def _flatten(images: Pool, name: str, *, retry: bool) -> None:
    """Flatten a clone. A retry disables its object map first.

    Ceph marks an object as existing before it copies the data, and a later flatten skips the marked objects.
    """
    with images.open_image(name, write=True) as clone:
        if retry and (features := clone.features() & (rbd.RBD_FEATURE_OBJECT_MAP | rbd.RBD_FEATURE_FAST_DIFF)):
            clone.update_features(features, False)
        with suppress(rbd.InvalidArgument):  # already flat
            clone.flatten()


def _is_abandoned(images: Pool, name: str) -> bool:
    with images.open_image(name) as clone:
        if images.has_image(name, _GLANCE_SNAPSHOT) and _UNPUBLISHED not in dict(clone.metadata_list()):
            return False
    stored = glance_images.locate(images, name)
    return stored is None or stored.status == "queued"


def _get_lock(host: Hypervisor, disk: str, snapshot: str) -> AbstractContextManager[None]:
    return files.locked(host.instances_path / "_ceph_locks" / f"{disk}@{snapshot}")
