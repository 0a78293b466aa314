"""Checks a host's access to Ceph when its agent starts, and starts the background work."""

from __future__ import annotations

import logging

from kilonova.core.concurrency.periodic import Task
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.storage.ceph import capacity, rbd_snapshots

LOG = logging.getLogger(__name__)


def start(host: Hypervisor) -> list[Task]:
    """Check the host's access to Ceph, resume interrupted work, and return its periodic tasks. Raises ConfigError."""
    tasks = capacity.watch(host)
    _check_secret(host)
    rbd_snapshots.finish_interrupted(host)
    return tasks


def _check_secret(host: Hypervisor) -> None:
    """Warn if libvirt lacks the key for QEMU. An installer may define it after the agent has started."""
    if host.settings.uses_ceph and (secret := host.settings.rbd_secret_uuid):
        try:
            host.connection.get().secretLookupByUUIDString(secret)
        except libvirt.libvirtError as error:
            LOG.warning("[libvirt] rbd_secret_uuid: guests in Ceph cannot start without secret %s: %s", secret, error)
