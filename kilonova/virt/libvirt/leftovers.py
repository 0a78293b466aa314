"""What a killed agent has left on a host, and no repeated command would find."""

from __future__ import annotations

import logging

from kilonova.core import ids
from kilonova.virt.libvirt import domains, interfaces, layout
from kilonova.virt.libvirt.hypervisor import Hypervisor

LOG = logging.getLogger(__name__)


def sweep(host: Hypervisor) -> None:
    """Delete half-written files, and taps without a domain. No command may be under way."""
    for directory in (*map(host.directory, with_files(host)), *host.other_versions()):
        if directory.owner == host.name:
            directory.delete_files(f"*{layout.PARTIAL}")
    for server in {server for server, _ in interfaces.plugged(host).values()}:
        if domains.find(host, server) is None:
            LOG.warning("The taps of guest %s on %s are deleted: it has no domain", server, host.name)
            interfaces.unplug_guest(host, server, ())


def with_files(host: Hypervisor) -> set[str]:
    """The servers of which the host owns a directory. Only the control plane knows whether they still need it."""
    owned = (path for path in host.instances_path.glob("*/") if layout.GuestDirectory(path).owner == host.name)
    return {server for path in owned if ids.is_uuid_like(server := path.name.partition(".")[0])}
