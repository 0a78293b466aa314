"""Cleans up the files and taps that a killed agent left on a host and that no retry would remove."""

from __future__ import annotations

import logging

from kilonova.core import ids
from kilonova.disk_images import files
from kilonova.virt.libvirt.guest import device_paths, domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.storage import guest_files, shared_connections, volumes

LOG = logging.getLogger(__name__)


def sweep(host: Hypervisor) -> None:
    """Delete half-written files, and unused tap devices without a domain. No other driver call may be running."""
    for directory in (*map(host.get_directory, list_servers_with_files(host)), *host.list_inactive_versions()):
        for path in files.list_matching(directory.path, f"*{files.PARTIAL}") if directory.owner == host.name else ():
            if host.may_clean(f"The half-written file {path}"):
                guest_files.delete(path)
    _convert_block_references(host)
    taps, in_use = interfaces.list_taps(host), interfaces.list_links_with_carrier(host)
    for server in {server for server, _ in taps.values()} - host.set_aside.keys():
        if domains.find(host, server) is not None:
            continue
        if any(owner == server and tap in in_use for tap, (owner, _) in taps.items()):
            LOG.warning("Guest %s on %s uses its taps, but libvirt does not list its domain", server, host.name)
        elif host.may_clean(f"Each tap of guest {server}, which has no domain,"):
            LOG.warning("The taps of guest %s on %s are deleted: it has no domain", server, host.name)
            interfaces.unplug_guest(host, server, ())


def _convert_block_references(host: Hypervisor) -> None:
    """Record the LUNs that release 0.2.0 or earlier has connected, so that no other volume's cleanup ends them."""
    references = shared_connections.list_references(host, "*", "*")
    for server in {reference.marker.name.partition(".")[0] for reference in references if not reference.is_mount}:
        if (domain := domains.find(host, server)) is not None:
            disks = domains.read_record(domain).spec.disks
            device_paths.adopt_volumes(host, domain, filter(volumes.is_block_volume, disks))


def list_servers_with_files(host: Hypervisor) -> set[str]:
    """Return the ids of the servers that have a guest directory owned by this host.

    Only the control plane knows whether a directory is still needed.
    """
    owned = (path for path in host.instances_path.glob("*/") if guest_files.GuestDirectory(path).owner == host.name)
    return {server for path in owned if ids.is_uuid_like(server := path.name.partition(".")[0])}
