"""Shelving: a server is switched off and its root disk kept as an image, so that it can leave its host."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from kilonova.compute import hosts, quotas
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability import zone_of_host
from kilonova.compute.servers import actions, attachments, destination, lookup, moves, volume_zones
from kilonova.compute.servers.begin import begin
from kilonova.compute.servers.lookup import FoundServer, in_cell
from kilonova.compute.servers.moves import Move
from kilonova.core import ids, states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.core.location import Location
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import Server, boots_from_volume
from kilonova.sql.connection import Connection

SHELVED_AT: Final = "shelved_at"
SHELVED_IMAGE: Final = "shelved_image_id"
"""Keys of a shelved server's system metadata."""


class UnshelveConflict(Conflict):
    """The server cannot be unshelved in the requested zone or on the requested host."""

    code, message = "unshelve_conflict", "Instance {server} cannot be unshelved there: {why}."


class Shelve(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `shelve`. image: the id of the new image; None if the root disk is a volume."""

    image: str | None = None


def shelve(api: ApiContext, ctx: Context, found: FoundServer) -> None:
    """Start to shelve a server. Raises ResizeUnconfirmed and the errors of `begin`."""
    image = None if boots_from_volume(lookup.devices_of(api, found)) else ids.new_uuid()

    def params(connection: Connection) -> Shelve:
        moves.check_confirmed(connection, found.server)
        return Shelve(image)

    begin(api, ctx, found, "shelve", params)


def offloading(server: Server) -> Move:
    """Return the parameters of the workflow `offload`: a move to no host."""
    return Move(destination=Location(msgspec.convert(server.flavor, FlavorSpec)))


def offload(api: ApiContext, ctx: Context, found: FoundServer) -> None:
    """Start to take a shelved server off its host. Raises the errors of `begin`."""
    begin(api, ctx, found, "shelveOffload", offloading(found.server))


def unshelve(api: ApiContext, ctx: Context, found: FoundServer, asked: Mapping[str, str | None]) -> None:
    """Start a shelved server: on its host if it still has one, else on one that the scheduler chooses.

    asked: the members of the request. An `availability_zone` of None unpins the server. Raises UnshelveConflict,
    ZoneInvalid, VolumeInOtherZone, HostNotFound, LimitExceeded, and the errors of `begin`.
    """
    server, _ = in_cell(found)
    action = "unshelve-on-host" if server.vm_state == states.SHELVED else "unshelve"
    actions.check(api, actions.ROWS[action], server, ctx)
    if server.vm_state == states.SHELVED:
        if asked:
            raise UnshelveConflict(server=server.uuid, why="a zone or a host needs the status SHELVED_OFFLOADED")
        return begin(api, ctx, found, action)
    spec = moves.stored_spec(api, server)
    zone, host = asked.get("availability_zone", spec.availability_zone), asked.get("host")
    if zone is not None and "availability_zone" in asked:
        _check_zone(api, ctx, found, zone)
    if host is not None:
        hosts.cell_of(api, host)
        if zone not in (None, zone_of_host(api, host)):
            raise UnshelveConflict(server=server.uuid, why=f"host {host} is not in the availability zone {zone}")
    quotas.check_unshelve(api, spec)
    move = Move(to_host=host, root_image=server.system_metadata.get(SHELVED_IMAGE), zone=zone or "")
    return begin(api, ctx, found, action, move)


def _check_zone(api: ApiContext, ctx: Context, found: FoundServer, zone: str) -> None:
    destination.check_zone(api, ctx, zone)
    for device in () if api.settings.cross_az_attach else attachments.of(api, found):
        volume_zones.check(zone, api.volumes.show(None, device.volume_id or "")["availability_zone"])
