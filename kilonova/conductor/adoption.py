"""Gives an agent the specs of the guests that it adopts from Nova, and stores the hardware that they have."""

from __future__ import annotations

import msgspec

from kilonova.bus.adoption import AdoptHost, Adoption, adopt_host
from kilonova.bus.guest import GuestSpec
from kilonova.bus.interface import Handler
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.server import ServerExtra
from kilonova.db.queries import block_devices, servers, takeover
from kilonova.sql.engine import Database
from kilonova.workflows.steps import disks, guest_spec


def build_handlers(api: ApiContext, cell: Database) -> dict[str, Handler]:
    """Return the RPC handler for the agents of a cell."""

    def handle(_ctx: Context, request: AdoptHost) -> Adoption:
        phase = takeover.get_phase(api.cells.api)
        if phase is None or (found := takeover.find_node(cell, request.node_uuid)) is None:
            return Adoption()
        host, node = found
        if host != request.host:
            return Adoption(other_host=host)
        guests = (_describe(api, cell, request.host, *entry) for entry in request.guests.items())
        return Adoption(node, phase == takeover.FINISHED, tuple(filter(None, guests)))

    return {adopt_host.name: handle}


def _describe(api: ApiContext, cell: Database, host: str, uuid: str, choices: dict[str, str]) -> GuestSpec | None:
    with cell.write() as connection:
        servers.lock(connection, uuid)
        server = servers.read(connection, uuid)
        if server is None or server.host != host:
            return None
        if (metadata := choices | server.system_metadata) != server.system_metadata:
            servers.update(connection, uuid, {"system_metadata": metadata})
        devices = [disks.to_disk(device) for device in block_devices.read(connection, uuid) if not device.no_device]
    extra = servers.get_extras(cell, [uuid]).get(uuid, ServerExtra())
    server = msgspec.structs.replace(server, system_metadata=metadata, metadata={}, key_data=None)
    guest = guest_spec.build_guest(
        api, server, ServerExtra(pci_requests=extra.pci_requests), server.network_info, devices
    )
    return msgspec.structs.replace(guest, numa_topology=extra.numa_topology or "")
