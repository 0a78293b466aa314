"""Refuses what could start a second guest of a server, or give a volume to a second guest."""

from __future__ import annotations

from functools import partial
from typing import Final

from kilonova.compute import host_evidence
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import query_cell
from kilonova.compute.servers.actions import Action
from kilonova.core import states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.core.humanize import format_list
from kilonova.core.liveness import describe_way_out
from kilonova.core.server import Server
from kilonova.db.queries import block_devices, migrations, restores, servers, stray_guests
from kilonova.db.queries.migrations import Migration
from kilonova.sql.engine import Database

_ALSO_START: Final = ("power-update-on", "rescue", "rebuild", "rebuild-volume", "resize")
_SENDING: Final = ("preparing", "running", "running (post-copy)")
_WAIT: Final = "Try again in a few minutes. An administrator finds the details in `kilonova reconcile --pending`."
_EVACUATE: Final = "Wait for one of its two hosts, or have an administrator force both down and evacuate the server."
_FOR_USERS: Final = "An administrator must start that host's agent, or force the host down if it is off."


class GuestMayBeElsewhere(Conflict):
    """Another host has the server's guest, or may have it. Only administrators see the names of hosts."""

    code = "guest_may_be_elsewhere"
    message = "Cannot '{action}' instance {server}, because it could then run twice: {reason}. {remedy}"


class VolumeInGuest(Conflict):
    """The volume service shows a volume as free that a guest has, as it may after a restore of its database."""

    code = "volume_in_guest"
    message = "Volume {volume} cannot be attached: the guest of another server has it, or may have it."


def check(api: ApiContext, ctx: Context, row: Action, server: Server, cell: str) -> None:
    """Raise GuestMayBeElsewhere if an action may start a guest, while another host has one or may have one."""
    if not (row.starts or row.name in _ALSO_START):
        return
    with api.cells.database(cell).read() as connection:
        unchecked = restores.read(connection, api.settings.service_down_time).unchecked
        move = migrations.find_last_move(connection, server.uuid)
        others = [stray.host for stray in stray_guests.list_for_server(connection, server.uuid)]
    if not (unchecked or others or is_unresolved(move, server)):
        return
    own = host_evidence.ask(api, server.host, server.uuid) if server.host else host_evidence.Evidence("")
    if own.is_on and own.host not in unchecked and row.workflow != "evacuate":
        return
    if unchecked:
        raise _refuse(ctx, row, server, "{} has not reported since the databases were restored", *unchecked)
    if move is not None and is_unresolved(move, server):
        _check_move(api, ctx, row, server, move, own)
    for other in (host_evidence.ask(api, host, server.uuid) for host in others if host != server.host):
        if other.is_on or (other.has_guest and not own.has_guest and row.workflow != "evacuate"):
            raise _refuse(ctx, row, server, "{} has its guest", other.host, remedy=_WAIT)
        if other.silent:
            raise _refuse(ctx, row, server, "{} had its guest, and is silent", other.host)


def is_unresolved(move: Migration | None, server: Server) -> bool:
    """Return whether a server's last move is a live migration that its hypervisors may have completed by themselves."""
    if move is None or move.migration_type != "live-migration" or move.dest_compute in (None, server.host):
        return False
    has_begun = server.vm_state == states.ERROR or move.memory_total is not None
    return move.status in _SENDING or (move.status == "error" and has_begun)


def _check_move(
    api: ApiContext, ctx: Context, row: Action, server: Server, move: Migration, own: host_evidence.Evidence
) -> None:
    """Refuse unless a host can tell how a live migration has ended. With both off, an evacuation is the way out."""
    destination = host_evidence.ask(api, str(move.dest_compute), server.uuid)
    if move.status in _SENDING:  # the action waits for its workflow, which follows the guest
        if own.answered or destination.answered or (destination.off and row.workflow == "evacuate"):
            return
    elif destination.has_guest:
        raise _refuse(ctx, row, server, "{} has its guest", destination.host, remedy=_WAIT)
    elif not destination.silent:
        return
    reason = "its live migration to {} may have succeeded"
    if destination.off:
        raise _refuse(ctx, row, server, reason, destination.host, remedy=_EVACUATE)
    raise _refuse(ctx, row, server, reason, destination.host)


def _refuse(ctx: Context, row: Action, server: Server, reason: str, *hosts: str, remedy: str = "") -> Conflict:
    """Return the error for an action. Without `remedy`, it says what to do about a silent host."""
    remedy = remedy or (describe_way_out(hosts[0] if len(hosts) == 1 else "HOST") if ctx.is_admin else _FOR_USERS)
    names = f"host {format_list(hosts)}" if ctx.is_admin else "another host"
    return GuestMayBeElsewhere(action=row.action, server=server.uuid, reason=reason.format(names), remedy=remedy)


def check_volume(api: ApiContext, server: str, volume: str) -> None:
    """Raise VolumeInGuest if a volume without multiattach may be in the guest of another server."""
    users = [user for cell in api.cells for user in query_cell(cell, partial(_list_users, volume, server)) or ()]
    if not users or api.volumes.show(None, volume).get("multiattach"):
        return
    for evidence in (host_evidence.ask(api, host, uuid) for uuid, host in users):
        if evidence.silent or (evidence.guest and volume in (evidence.guest.volumes or ())):
            raise VolumeInGuest(volume=volume)


def _list_users(volume: str, besides: str, cell: Database) -> list[tuple[str, str]]:
    """Return (server, host) for the guests that a cell shows with a volume."""
    with cell.read() as connection:
        if not block_devices.list_possible_users(connection, volume, besides):
            return []
        strays = [stray for stray in stray_guests.list_all(connection) if volume in stray.volumes]
    recorded = servers.get_hosts(cell, block_devices.list_servers_with_volume(cell, volume))
    places = [*recorded.items(), *((stray.guest_uuid, stray.host) for stray in strays)]
    return [(uuid, host) for uuid, host in places if host and uuid != besides]
