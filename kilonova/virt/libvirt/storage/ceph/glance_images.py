"""Finds Glance's images in the host's Ceph cluster, so that disks can be cloned from them."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Final, NamedTuple

from kilonova.core import clock
from kilonova.core.errors import Forbidden, Invalid
from kilonova.virt.driver import GuestFailed
from kilonova.virt.image_stores import ImageStores, StoredImage
from kilonova.virt.libvirt.host.python_binding import rados, rbd
from kilonova.virt.libvirt.storage.ceph import cluster
from kilonova.virt.libvirt.storage.ceph.cluster import Pool

LOG = logging.getLogger(__name__)

_RAW_FORMATS: Final = ("raw", "gpt", "iso")


class Location(NamedTuple):
    """A snapshot of an RBD image in the host's cluster."""

    pool: str
    image: str
    snapshot: str


def locate(pool: Pool, image: str) -> StoredImage | None:
    """Return where an image is stored, or None if that is unknown."""
    sources = pool.host.sources
    return sources.locate(image) if isinstance(sources, ImageStores) else None


def list_locations(pool: Pool, stored: StoredImage | None) -> list[Location]:
    """Return the locations of an image that are in the pool's cluster."""
    parsed = map(cluster.parse_url, stored.locations if stored else ())
    return [Location(*parts[1:]) for parts in parsed if len(parts) == 4 and parts[0] == pool.client.get_fsid()]


def find_cloneable(pool: Pool, image: str) -> Location | None:
    """Return a location from which an image can be cloned, or None. Has Glance copy it to the host's store if needed.

    Raises GuestFailed if that copy fails, and Unavailable.
    """
    stored, store = locate(pool, image), pool.host.settings.glance_store
    if stored is None or stored.status != "active":
        return None
    if stored.disk_format not in _RAW_FORMATS or stored.container_format != "bare":
        return None
    if store and store not in stored.stores and not list_locations(pool, stored):
        stored = _copy_to_store(pool, image, store)
    for location in list_locations(pool, stored):
        with suppress(rados.ObjectNotFound, rbd.PermissionError), pool.open_other(location.pool) as source:
            if source.has_image(location.image, location.snapshot):
                return location
    LOG.info("Image %s has no location in Ceph that host %s may read", image, pool.host.name)
    return None


def _copy_to_store(pool: Pool, image: str, store: str) -> StoredImage | None:
    settings, sources = pool.host.settings, pool.host.sources
    assert isinstance(sources, ImageStores)
    try:
        sources.copy_to_store(image, store)
    except (Forbidden, Invalid) as error:
        if (stored := locate(pool, image)) is None or store not in (*stored.stores, *stored.importing_to):
            raise GuestFailed(reason=f"Glance does not copy the image to the host's store: {error.text}") from error
    deadline = clock.monotonic() + settings.glance_copy_timeout
    while (stored := locate(pool, image)) is not None and store not in stored.stores:
        if store in stored.failed_imports and store not in stored.importing_to:
            raise GuestFailed(reason="Glance has failed to copy the image to the host's store")
        if clock.monotonic() >= deadline:
            raise GuestFailed(reason=f"Glance has not copied the image within {settings.glance_copy_timeout} seconds")
        clock.sleep(max(settings.glance_copy_interval, 1))
    return stored
