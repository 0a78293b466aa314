"""Gives an agent the specs of the guests that it adopts from Nova, and stores what it reports about them."""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Mapping

import msgspec
from msgspec.structs import replace

from kilonova.bus.adoption import UNBOUND, AdoptHost, Adoption, adopt_host
from kilonova.bus.guest import GuestSpec
from kilonova.bus.interface import Handler
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network import port_binding
from kilonova.compute.servers.storage.shares import ACCESS_TYPES
from kilonova.core import json, owners
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError
from kilonova.core.server import SET_ASIDE, Server, ServerExtra
from kilonova.db.queries import block_devices, servers, shares, takeover
from kilonova.sql.engine import Database
from kilonova.workflows.steps import disks, guest_shares, guest_spec

LOG = logging.getLogger(__name__)


def build_handlers(api: ApiContext, cell: Database) -> dict[str, Handler]:
    """Return the RPC handler for the agents of a cell."""

    def handle(_ctx: Context, request: AdoptHost) -> Adoption:
        phase = takeover.get_phase(api.cells.api)
        if phase is None or (found := takeover.find_node(cell, request.node_uuid)) is None:
            return Adoption()
        host, node, owner = found
        if host != request.host:
            return Adoption(other_host=host)
        if owner not in (None, owners.ARRIVING):
            raise owners.NotOwned(subject=f"Host {host}")
        if request.set_aside is not None:
            _store_set_aside(cell, host, request.set_aside)
        guests, failures = [], {}
        for uuid in request.guests:
            try:
                guests.append(_describe(api, cell, request, uuid))
            except (KilonovaError, msgspec.MsgspecError, ValueError) as error:
                LOG.exception("Server %s cannot be described to host %s", uuid, host)
                failures[uuid] = error.text if isinstance(error, KilonovaError) else f"{error}."
        is_final = phase in (takeover.SHARED, takeover.FINISHED)
        return Adoption(node, is_final, tuple(filter(None, guests)), failures=failures)

    return {adopt_host.name: handle}


def _store_set_aside(cell: Database, host: str, reasons: Mapping[str, str]) -> None:
    with cell.write() as connection:
        for uuid in sorted(takeover.replace_set_aside(connection, host, reasons) | reasons.keys()):
            servers.lock(connection, uuid)
            if (server := servers.read(connection, uuid)) is None:
                continue
            metadata = {
                key: value for key, value in server.system_metadata.items() if (key, value) != (SET_ASIDE, host)
            }
            if uuid in reasons and server.host == host:
                metadata[SET_ASIDE] = host
            if metadata != server.system_metadata:
                servers.update(connection, uuid, {"system_metadata": metadata})


def _describe(api: ApiContext, cell: Database, request: AdoptHost, uuid: str) -> GuestSpec | None:
    if (server := servers.get(cell, uuid)) is None or server.host != request.host:
        return None
    _adopt_access_rules(api, cell, server, request.share_address)
    _refresh_failed_bindings(api, cell, server)
    _load_encryption(api, cell, uuid)
    with cell.write() as connection:
        servers.lock(connection, uuid)
        server = servers.read(connection, uuid)
        if server is None or server.host != request.host:
            return None
        if (metadata := request.guests[uuid] | server.system_metadata) != server.system_metadata:
            servers.update(connection, uuid, {"system_metadata": metadata})
        devices = [disks.to_disk(device) for device in block_devices.read(connection, uuid) if not device.no_device]
        attached = tuple(map(guest_shares.describe, shares.read(connection, uuid)))
    extra = servers.get_extras(cell, [uuid]).get(uuid, ServerExtra())
    server = replace(server, system_metadata=metadata, metadata={}, key_data=None)
    guest = guest_spec.build_guest(
        api, server, ServerExtra(pci_requests=extra.pci_requests), server.network_info, devices
    )
    return replace(guest, numa_topology=extra.numa_topology or "", shares=attached)


def _refresh_failed_bindings(api: ApiContext, cell: Database, server: Server) -> None:
    """Read the bindings again that Nova has cached while they had failed, or that an operator has corrected since."""
    if not (failed := {vif["id"] for vif in server.network_info if vif.get("vif_type") in UNBOUND}):
        return
    ports = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid) if port["id"] in failed}
    with cell.write() as connection:
        port_binding.change_vifs(
            connection,
            server.uuid,
            lambda vifs: [
                port_binding.refresh_vif(vif, ports[vif["id"]]) if vif["id"] in ports else vif for vif in vifs
            ],
        )


def _load_encryption(api: ApiContext, cell: Database, server: str) -> None:
    """Store Cinder's encryption metadata, which Nova does not keep. The host names a volume's secret after its key."""
    for device in block_devices.list_for_server(cell, server):
        disk = disks.to_disk(device)
        stored = disk.connection or {}
        if disk.connection_data.get("encrypted") and device.attachment_id and "encryption" not in stored:
            current = api.volumes.show_attachment(None, device.attachment_id).get("connection_info") or {}
            if "encryption" in current:
                text = json.dump_str(stored | {"encryption": current["encryption"]})
                with cell.write() as connection:
                    block_devices.update(connection, device.uuid, connection_info=text)


def _adopt_access_rules(api: ApiContext, cell: Database, server: Server, address: str | None) -> None:
    """Store to whom Nova has given access to a server's shares, which it derives from the host each time."""
    digest = hashlib.sha256(f"{server.uuid}:{server.host}".encode()).hexdigest()[:16]
    for share in shares.list_for_server(cell, server.uuid):
        names = [f"nova-{digest}", "nova"] if share.share_proto == "CEPHFS" else [address]  # the latter before Nova 34
        if share.access_to is None and names[0]:
            rules = (
                api.shares.find_access_rule(share.share_id, ACCESS_TYPES[share.share_proto], str(n)) for n in names
            )
            if rule := next(filter(None, rules), None):
                api.shares.adopt(rule)
            with cell.write() as connection:
                shares.set_access(connection, share.uuid, rule["access_to"] if rule else names[0])
