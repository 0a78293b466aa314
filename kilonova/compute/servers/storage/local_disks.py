"""Whether a server has disks that are no volumes, and where they are."""

from __future__ import annotations

from kilonova.core.server import DISK_POOL, Server, boots_from_volume
from kilonova.db.queries import block_devices
from kilonova.sql.engine import Database


def has_local_disks(cell: Database, server: Server) -> bool:
    """Return whether a server has a root or ephemeral disk that is no volume."""
    if server.ephemeral_gb:
        return True
    used = [device for device in block_devices.list_for_server(cell, server.uuid) if not device.no_device]
    return not boots_from_volume(used) or any(
        device.destination_type == "local" and device.guest_format != "swap" for device in used
    )


def is_in_ceph(server: Server) -> bool:
    """Return whether a server's local disks are in Ceph."""
    return str(server.system_metadata.get(DISK_POOL, "")).startswith("rbd")
