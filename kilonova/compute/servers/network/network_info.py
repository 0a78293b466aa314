"""The network info cache in a server's row: its interfaces and their addresses, copied from Neutron.

A refresh re-reads the server's ports and floating IPs, and updates the cached interfaces. It neither adds nor removes
an interface, because a port that Neutron does not list may still exist. A refresh is written only if the row's version
is unchanged, so it cannot overwrite newer data.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from typing import Any, Final

from kilonova.compute import accelerators
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.servers.action_start import accept_action
from kilonova.compute.servers.actions import ROWS
from kilonova.compute.servers.network import port_allocations
from kilonova.compute.servers.network.interfaces import DetachInterface
from kilonova.compute.servers.network.port_binding import Vif, is_detaching, is_ready
from kilonova.core.context import service_context
from kilonova.core.errors import KilonovaError
from kilonova.core.server import Server
from kilonova.db.queries import build_requests, servers

LOG = logging.getLogger(__name__)

_MAX_ATTEMPTS = 5  # on concurrent changes of the row
_DETACH: Final = ROWS["detach-interface"]


def refresh_server(api: ApiContext, uuid: str) -> None:
    """Refresh the network information of a server in any cell. An unknown id is ignored."""
    mapping = build_requests.get_mapping(api.cells.api, uuid)
    if mapping is not None and mapping.cell_uuid is not None:
        refresh(api, mapping.cell_uuid, uuid)


def load_floating_ips(api: ApiContext, cell: str, uuid: str, vifs: Sequence[Vif]) -> None:
    """Add the floating IPs that users' ports had before they became these interfaces. A failure is only logged.

    No event reports these addresses. Call this after the interfaces are stored: events cover all later changes.
    """
    ports = [vif["id"] for vif in vifs if not vif["ours"]]
    try:
        if ports and api.network.list_floatingips(port_ids=ports):
            refresh(api, cell, uuid)
    except KilonovaError as error:
        LOG.warning("The floating IPs of server %s could not be read: %s", uuid, error)


def refresh(api: ApiContext, cell: str, uuid: str) -> bool:
    """Refresh the network information of a server. Returns whether it had changed."""
    database = api.cells.database(cell)
    for _ in range(_MAX_ATTEMPTS):
        server = servers.get(database, uuid)
        if server is None or not server.network_info:
            return False
        vifs = _fetch_current_vifs(api, server)
        if vifs == server.network_info:
            return False
        with database.write() as connection:
            if servers.update(connection, uuid, {"network_info": vifs}, version=server.version):
                return True
    return False


def remove_interfaces(api: ApiContext, cell: str, uuid: str, ports: Collection[str]) -> bool:
    """Remove the interfaces of deleted ports from a server and its guest; return whether it had any."""
    database, ctx = api.cells.database(cell), service_context(overwrite=False)
    with database.write() as connection:
        servers.lock(connection, uuid)
        server = servers.read(connection, uuid)
        if server is None or not (removed := [vif for vif in server.network_info if vif["id"] in ports]):
            return False
        remaining = [vif for vif in server.network_info if vif not in removed]
        servers.update(connection, uuid, {"network_info": remaining} | accelerators.keep_arqs(server, removed))
        to_detach = [vif for vif in removed if not is_detaching(vif)]
        detaching = [
            accept_action(connection, api, ctx, cell, server, _DETACH, DetachInterface(vif))
            for vif in to_detach
            if _can_detach(server)
        ]
    for workflow in detaching:
        wake(api, cell, workflow.id, ctx)
    if not detaching:
        for vif in to_detach:
            port_allocations.release(api, database, uuid, vif)
    return True


def _can_detach(server: Server) -> bool:
    """Return whether an interface can be detached from a server's guest now.

    If not, the interface disappears from the guest at its next start.
    """
    has_guest = bool(server.host) and not server.is_set_aside
    return has_guest and server.vm_state in _DETACH.vm_states and server.task_state is None


def _fetch_current_vifs(api: ApiContext, server: Server) -> list[Vif]:
    ports = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid)}
    floating: dict[str, list[dict[str, Any]]] = {}
    for row in api.network.list_floatingips(port_ids=ports):
        address = row["floating_ip_address"]
        entry = {"address": address, "version": _get_ip_version(address), "fixed_address": row["fixed_ip_address"]}
        floating.setdefault(row["port_id"], []).append(entry)
    return [
        vif
        | {
            "mac": port["mac_address"],
            "fixed_ips": _get_fixed_ips(port),
            "active": is_ready(port),
            "floating_ips": sorted(floating.get(port["id"], ()), key=lambda entry: str(entry["address"])),
        }
        if (port := ports.get(vif["id"])) is not None
        else vif
        for vif in server.network_info
    ]


def _get_fixed_ips(port: dict[str, Any]) -> list[dict[str, Any]]:
    return [
        {
            "address": fixed["ip_address"],
            "subnet_id": fixed["subnet_id"],
            "version": _get_ip_version(fixed["ip_address"]),
        }
        for fixed in port.get("fixed_ips") or ()
    ]


def _get_ip_version(address: str) -> int:
    return 6 if ":" in address else 4
