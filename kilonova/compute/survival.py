"""Whether the protected servers would find new hosts if the fullest hosts failed together."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from kilonova.bus.calls import PlanMoves, plan_moves
from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import modes, protection
from kilonova.compute.move_batches import takes_servers
from kilonova.compute.servers import migration_setup
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import move_planning, servers, services
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.move_batches import Member


class TooFewHosts(Invalid):
    """A request assumes the loss of more hosts than the cloud has."""

    code, message = "too_few_hosts", "Cannot lose {count} hosts: the cloud has {hosts}."


class LostHost(msgspec.Struct, frozen=True):
    """A host that is assumed to fail, with the sums of its servers and its mode of high availability."""

    host: str
    memory_mb: int
    vcpus: int
    mode: str


class Survival(msgspec.Struct, frozen=True):
    """The outcome of the loss of hosts for their protected servers.

    survives: each of them would get a new host.
    evacuated: those that would, in the order of their recovery.
    without_host: those that no remaining host accepts.
    missing: what these need together, by resource class.
    not_evacuable: those that could not be evacuated even if there were room.
    unprotected: the number of the hosts' other servers.
    """

    hosts: tuple[LostHost, ...]
    survives: bool
    evacuated: tuple[Member, ...]
    without_host: tuple[Member, ...]
    missing: dict[str, int]
    not_evacuable: tuple[Member, ...]
    unprotected: int


def check(api: ApiContext, ctx: Context, count: int) -> Survival:
    """Plan the recovery from the loss of the `count` hosts whose servers have the most memory. Raises TooFewHosts."""
    host_modes = modes.load(api.cells.api)
    lost = _list_fullest(api, host_modes, count)
    names = [row.host for row, _ in lost]
    protected, specs, obstacles, unprotected = list[Server](), dict[str, RequestSpec](), dict[str, str](), 0
    for row, cell in lost:
        hosted = [server for server in servers.list_on_host(cell.database, row.host) if not server.hidden]
        of_host = [server for server in hosted if protection.get_protection(api.settings, server).protected]
        protected, unprotected = protected + of_host, unprotected + len(hosted) - len(of_host)
        shared_storage = host_modes.get(row.host).shared_storage
        for server in of_host:
            if reason := protection.find_obstacle(api, cell.database, server, shared_storage=shared_storage):
                obstacles[server.uuid] = reason
        specs |= _build_specs(api, cell, [server for server in of_host if server.uuid not in obstacles], names)
    protected = protection.sort_for_recovery(api.settings, protected)
    in_order = {server.uuid: specs[server.uuid] for server in protected if server.uuid in specs}
    planned = api.bus.call(plan_moves, PlanMoves(in_order), ctx=ctx)
    evacuated, without_host, not_evacuable, missing = [], [], [], dict[str, int]()
    for server in protected:
        priority = protection.get_protection(api.settings, server).priority
        member = Member(server.uuid, server.display_name, "stays", source=server.host, priority=priority)
        if server.uuid in planned.hosts:
            evacuated.append(replace(member, status="waiting", destination=planned.hosts[server.uuid]))
        elif server.uuid in specs:
            without_host.append(replace(member, reason=planned.reasons[server.uuid]))
            missing |= {name: missing.get(name, 0) + n for name, n in api.resources_of(specs[server.uuid]).items()}
        else:
            not_evacuable.append(replace(member, reason=obstacles.get(server.uuid, migration_setup.NO_REQUEST_SPEC)))
    hosts, survives = tuple(row for row, _ in lost), len(evacuated) == len(protected)
    return Survival(hosts, survives, tuple(evacuated), tuple(without_host), missing, tuple(not_evacuable), unprotected)


def _list_fullest(api: ApiContext, host_modes: modes.Modes, count: int) -> list[tuple[LostHost, Cell]]:
    """Return the fullest hosts. Among equally full ones, those that take servers are the greater loss."""
    ranked = []
    for cell in api.cells:
        with cell.database.read() as connection:
            usage, rows = (
                move_planning.sum_usage_by_host(connection),
                services.list_services(connection, binary=COMPUTE),
            )
        for service in rows:
            host = LostHost(service.host, *usage.get(service.host, (0, 0)), host_modes.get(service.host).mode)
            ranked.append(((-host.memory_mb, -host.vcpus, not takes_servers(api, service), host.host), host, cell))
    if count > len(ranked):
        raise TooFewHosts(count=count, hosts=len(ranked))
    return [(host, cell) for _, host, cell in sorted(ranked, key=lambda row: row[0])[:count]]


def _build_specs(api: ApiContext, cell: Cell, evacuable: list[Server], lost: Sequence[str]) -> dict[str, RequestSpec]:
    with cell.database.read() as connection:
        to_clean = move_planning.read_facts(connection).hosts_to_clean
    ignored = {server.uuid: [*lost, *to_clean.get(server.uuid, ())] for server in evacuable}
    return migration_setup.build_planning_specs(api, evacuable, cell.uuid, ignored)
