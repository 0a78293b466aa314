"""Connects and disconnects block volumes such that no guest gets, or loses, the device of another volume.

The host's kernel reuses the names of devices, and a storage system reuses its LUNs. So a stored name counts only while
`device_links.identify` confirms it, and a LUN belongs to the last volume for which the volume service has named it.
All functions raise OSError.
"""

from __future__ import annotations

import logging
import os

from msgspec.structs import replace

from kilonova.bus.guest import Disk
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import block_connections, device_links, os_brick_volumes
from kilonova.virt.libvirt.storage.block_connections import BlockConnection
from kilonova.virt.libvirt.storage.prepared_disk import Drive

LOG = logging.getLogger(__name__)


def connect(host: Hypervisor, server: str, disk: Disk) -> Drive:
    """Connect a volume with the connection that the volume service has for it now."""
    for earlier in _list_other_volumes(host, BlockConnection(server, disk)):
        _release_lun(host, earlier, disk)
    with block_connections.lock(host, disk):
        known = block_connections.find(host, server, disk) or BlockConnection(server, disk)
        return _open(host, replace(known, disk=disk, reassigned=False), is_new=known.device is None)


def reconnect(host: Hypervisor, server: str, disk: Disk) -> Drive:
    """Connect a volume with the connection in its guest's record, unless the device is known to be still there."""
    with block_connections.lock(host, disk):
        known = block_connections.find(host, server, disk) or BlockConnection(server, disk)
        if known.reassigned or _list_other_volumes(host, known):
            raise OSError(f"another volume has the LUN of volume {disk.volume_id}; a hard reboot gets its connection")
        link = block_connections.get_link(host, server, disk)
        if known.identity and device_links.identify(link) == known.identity:
            return Drive("volume", str(link), type="block")
        return _open(host, known)


def disconnect(host: Hypervisor, server: str, disk: Disk) -> None:
    """Flush and remove the device, unless another guest uses it."""
    with block_connections.lock(host, disk):
        if (known := block_connections.find(host, server, disk)) is None:
            return
        device_links.delete(host, block_connections.get_link(host, server, disk))
        if not (known.reassigned or block_connections.list_sharing(host, known) or _is_set_aside(host, known)):
            os_brick_volumes.disconnect(host, known.disk, known.get_current_device())
        block_connections.delete(host, known)


def rescan(host: Hypervisor, server: str, disk: Disk) -> None:
    """Make the kernel reread the size of the volume's device."""
    known = (row for row in block_connections.list_all(host, server) if row.disk.volume_id == disk.volume_id)
    os_brick_volumes.rescan(host, disk, next(filter(None, map(BlockConnection.get_current_device, known)), None))


def adopt(host: Hypervisor, server: str, disk: Disk, path: str | None) -> None:
    """Record a connection that nova-compute or an earlier release has made.

    path: the device of an active guest. The kernel does not reuse the name of a device while QEMU has it open.
    """
    with block_connections.lock(host, disk):
        known = block_connections.find(host, server, disk) or BlockConnection(server, disk)
        if not known.identity:
            device = (known.device or {}) | {"path": path or ""}
            block_connections.write(host, replace(known, device=device, identity=device_links.identify(path or "")))


def _open(host: Hypervisor, connection: BlockConnection, *, is_new: bool = False) -> Drive:
    """Connect and record a volume. After a failure the record stays for `disconnect`, unless nothing is connected."""
    link = block_connections.get_link(host, connection.server, connection.disk)
    block_connections.write(host, connection)
    try:
        device = os_brick_volumes.connect(host, connection.disk)
    except OSError:
        if is_new:
            block_connections.delete(host, connection)  # os-brick has cleaned up what it could
        raise
    identity = device_links.identify(device["path"])
    block_connections.write(host, replace(connection, device=device, identity=identity))
    for guest in host.set_aside.values():
        if os.path.realpath(device["path"]) in guest.paths and connection.disk.volume_id not in guest.volumes:
            raise OSError(f"another guest of the host still uses the LUN of volume {connection.disk.volume_id}")
    if not identity:  # a connector may return a file
        return Drive("volume", device["path"], type="block")
    device_links.create(host, link, device["path"])
    return Drive("volume", str(link), type="block")


def _is_set_aside(host: Hypervisor, connection: BlockConnection) -> bool:
    """Return whether a guest that is set aside has the volume or the device of a connection."""
    if any(connection.disk.volume_id in guest.volumes for guest in host.set_aside.values()):
        return True
    device = connection.get_current_device()
    return device is not None and host.is_path_set_aside(os.path.realpath(device["path"]))


def _list_other_volumes(host: Hypervisor, connection: BlockConnection) -> list[BlockConnection]:
    sharing = block_connections.list_sharing(host, connection)
    return [other for other in sharing if other.disk.volume_id != connection.disk.volume_id]


def _release_lun(host: Hypervisor, earlier: BlockConnection, successor: Disk) -> None:
    """Remove the device of a volume that has lost its LUN. The kernel would keep its size and its multipath map."""
    disk, domain = earlier.disk, domains.find(host, earlier.server)
    is_active = domain is not None and domain.isActive()
    is_used = is_active and domains.find_volume(domains.read_xml(domain), disk.volume_id) is not None
    if is_used or _is_set_aside(host, earlier):
        LOG.error("Guest %s uses the LUN of volume %s for %s", earlier.server, successor.volume_id, disk.volume_id)
        raise OSError(f"another guest of the host still uses the LUN of volume {successor.volume_id}")
    LOG.warning("Volume %s has the former LUN of %s of guest %s", successor.volume_id, disk.volume_id, earlier.server)
    with block_connections.lock(host, disk):
        if (known := block_connections.find(host, earlier.server, disk)) is not None and not known.reassigned:
            device_links.delete(host, block_connections.get_link(host, known.server, disk))
            sharing = block_connections.list_sharing(host, known)
            if all(other.disk.volume_id != successor.volume_id for other in sharing):
                os_brick_volumes.disconnect(host, disk, known.get_current_device())
            block_connections.write(host, replace(known, identity="", reassigned=True))
