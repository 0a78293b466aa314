"""Shelving: a server is powered off and its root disk saved as an image, so that it can leave its host."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from kilonova.compute import hosts, quotas
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import get_host_zone
from kilonova.compute.servers import actions, lookup, migration_setup, requested_destination
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.migration_setup import Move
from kilonova.compute.servers.storage import volume_attachments, volume_zones
from kilonova.core import ids, states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import Server, boots_from_volume
from kilonova.core.server_location import Location
from kilonova.sql.connection import Connection

SHELVED_AT: Final = "shelved_at"
SHELVED_IMAGE: Final = "shelved_image_id"
"""Keys of a shelved server's system metadata."""


class UnshelveConflict(Conflict):
    """The server cannot be unshelved in the requested zone or on the requested host."""

    code, message = "unshelve_conflict", "Instance {server} cannot be unshelved there: {why}."


class ShelveParams(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `shelve`. image: the id of the new image; None if the root disk is a volume."""

    image: str | None = None


def shelve(api: ApiContext, ctx: Context, found: FoundServer) -> None:
    """Start shelving a server. Raises ResizeUnconfirmed and the errors of `start_action`."""
    image = None if boots_from_volume(lookup.list_block_devices(api, found)) else ids.new_uuid()

    def params(connection: Connection) -> ShelveParams:
        migration_setup.check_confirmed(connection, found.server)
        return ShelveParams(image)

    start_action(api, ctx, found, "shelve", params)


def build_offload_params(server: Server) -> Move:
    """Return the parameters of the workflow `offload`: a Move without a destination host."""
    return Move(destination=Location(msgspec.convert(server.flavor, FlavorSpec)))


def offload(api: ApiContext, ctx: Context, found: FoundServer) -> None:
    """Start offloading a shelved server from its host. Raises the errors of `start_action`."""
    start_action(api, ctx, found, "shelveOffload", build_offload_params(found.server))


def unshelve(api: ApiContext, ctx: Context, found: FoundServer, body: Mapping[str, str | None]) -> None:
    """Start unshelving a server: on its host if it still has one, otherwise on a newly scheduled host.

    body: the request's fields. An `availability_zone` of None unpins the server. Raises UnshelveConflict, ZoneInvalid,
    VolumeInOtherZone, HostNotFound, LimitExceeded, and the errors of `start_action`.
    """
    server, _ = require_cell(found)
    action = "unshelve-on-host" if server.vm_state == states.SHELVED else "unshelve"
    actions.check(api, actions.ROWS[action], server, ctx)
    if server.vm_state == states.SHELVED:
        if body:
            raise UnshelveConflict(server=server.uuid, why="a zone or a host needs the status SHELVED_OFFLOADED")
        return start_action(api, ctx, found, action)
    spec = migration_setup.load_request_spec(api, server)
    zone, host = body.get("availability_zone", spec.availability_zone), body.get("host")
    if zone is not None and "availability_zone" in body:
        _check_zone(api, ctx, found, zone)
    if host is not None:
        hosts.get_cell(api, host)
        if zone not in (None, get_host_zone(api, host)):
            raise UnshelveConflict(server=server.uuid, why=f"host {host} is not in the availability zone {zone}")
    quotas.check_unshelve(api, spec)
    move = Move(to_host=host, root_image=server.system_metadata.get(SHELVED_IMAGE), zone=zone or "")
    return start_action(api, ctx, found, action, move)


def _check_zone(api: ApiContext, ctx: Context, found: FoundServer, zone: str) -> None:
    requested_destination.check_zone(api, ctx, zone)
    for device in () if api.settings.cross_az_attach else volume_attachments.list_attachments(api, found):
        volume_zones.check(zone, api.volumes.show(None, device.volume_id or "")["availability_zone"])
