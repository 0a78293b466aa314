"""The size and free space of a host's Ceph pool, read in the background so that an outage of Ceph blocks nothing.

The last figures are in a file, with which the agent can also start during an outage.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.conf.load import ConfigError
from kilonova.core.concurrency.periodic import Task
from kilonova.disk_images import files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.ceph import cluster

LOG = logging.getLogger(__name__)

_INTERVAL_S: Final = 60
ADVICE: Final = (
    "Check images_rbd_pool, images_rbd_ceph_conf, rbd_user, and that this user may read the keyring of rbd_user."
)


def get(host: Hypervisor) -> tuple[int, int]:
    """Return the last known size of the cluster, as Nova counts it, and the bytes that the pool can still take."""
    total, free = _get_path(host).read_text().split()
    return int(total), int(free)


def watch(host: Hypervisor) -> list[Task]:
    """Read the figures now, and return the task that reads them again, if the host uses Ceph.

    Raises ConfigError if the host has never reached its pool.
    """
    if not host.settings.uses_ceph:
        return []
    try:
        _refresh(host)
    except OSError as error:
        if not _get_path(host).exists():
            raise ConfigError(f"[libvirt] images_type = rbd does not work: {error}. {ADVICE}") from error
        LOG.warning("Host %s starts, but cannot create or start guests in Ceph: %s. %s", host.name, error, ADVICE)

    def refresh() -> None:
        with suppress(OSError):  # `open_pool` logs it
            _refresh(host)

    return [Task(f"ceph-capacity-{host.name}", _INTERVAL_S, refresh)]


def _refresh(host: Hypervisor) -> None:
    with cluster.open_pool(host) as pool:
        usage = pool.run("df")
    total = usage["stats"]["total_bytes"]
    free = sum(row["stats"]["max_avail"] for row in usage["pools"] if row["name"] == pool.name)
    if not total:
        raise cluster.CephFailed("Ceph reports no capacity, so it has no running manager or OSD")
    _get_path(host).parent.mkdir(exist_ok=True)
    with files.create_atomically(_get_path(host)) as partial:
        partial.write_text(f"{total} {free}\n")


def _get_path(host: Hypervisor) -> Path:
    return host.instances_path / "_ceph_capacity" / host.name
