"""The plan of a host's recovery: where each of its servers would go, or why it would stay."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from kilonova.bus.calls import PlanMoves, plan_moves
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import modes, protection
from kilonova.compute.servers import migration_setup
from kilonova.compute.servers.lookup import ServerNotFound
from kilonova.compute.servers.migration_setup import Move
from kilonova.core.context import Context
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.db.queries.move_batches import Member
from kilonova.sql.engine import Database

WAY: Final = "evacuation"


def list_servers(api: ApiContext, cell: Database, host: str) -> list[Server]:
    """Return a host's servers in the order of their recovery."""
    visible = (server for server in servers.list_on_host(cell, host) if not server.hidden)
    return protection.sort_for_recovery(api.settings, visible)


def build_member(api: ApiContext, server: Server) -> Member:
    """Return the record with which a server waits for its recovery. That of an unprotected one has no priority."""
    policy = protection.get_protection(api.settings, server)
    priority, stopped = policy.priority if policy.protected else None, not protection.is_meant_to_run(server)
    return Member(server.uuid, server.display_name, source=server.host, priority=priority, stopped=stopped)


def plan_recovery(api: ApiContext, ctx: Context, host: str) -> list[Member]:
    """Return what would happen to each server of a host if it were recovered now. Raises HostNotFound."""
    cell, shared_storage = hosts.get_cell(api, host), modes.load(api.cells.api).get(host).shared_storage
    host_servers = list_servers(api, cell.database, host)
    reasons, specs = {}, {}
    for server in host_servers:
        if reason := protection.find_obstacle(api, cell.database, server, shared_storage=shared_storage):
            reasons[server.uuid] = reason
            continue
        try:
            specs[server.uuid] = migration_setup.build_request_spec(api, server, cell.uuid, Move())
        except ServerNotFound as error:
            reasons[server.uuid] = error.text
    destinations: dict[str, str] = {}
    if specs:
        planned = api.bus.call(plan_moves, PlanMoves(specs), ctx=ctx)
        destinations, reasons = planned.hosts, reasons | planned.reasons
    return [
        replace(member, way=WAY, destination=destinations[member.server], move_reason=f"Recovers {host}.")
        if member.server in destinations
        else replace(member, status="stays", reason=reasons[member.server])
        for member in (build_member(api, server) for server in host_servers)
    ]
