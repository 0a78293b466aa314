"""The plan of a rebalancing: reads the servers, checks them as a batch of moves does, and calls the planner."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
from msgspec.structs import replace

from kilonova.bus.calls import plan_rebalance
from kilonova.cells.cell_databases import Cell
from kilonova.compute import move_batches
from kilonova.compute.aggregates import AggregateNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.compute.ha import protection
from kilonova.compute.servers import migration_setup
from kilonova.core.concurrency import run_token
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, NotFound
from kilonova.core.scheduling.move_plan import Goal, HostLoad, MovableServer, PlanRebalance
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import aggregates, hosts, move_planning, services, zones
from kilonova.db.queries.move_batches import Member
from kilonova.db.queries.move_planning import MoveFacts
from kilonova.sql.connection import Connection

_encode = msgspec.msgpack.Encoder(order="deterministic").encode


class ZoneHasNoHosts(NotFound):
    """A rebalancing is limited to an availability zone that has no hosts."""

    code, message = "zone_has_no_hosts", "Availability zone {zone} has no hosts{among}."


class ThresholdNeedsSpread(Invalid):
    """A request to pack has a threshold."""

    code, message = "threshold_needs_spread", "A threshold applies only to the goal spread."


@dataclass(frozen=True, slots=True)
class RebalanceRequest:
    """The goal and the limits of a rebalancing. None means no restriction, or the value in `[rebalance]`.

    aggregate, availability_zone: only their hosts take part.
    threshold: the difference between two hosts' loads, in percentage points, that spreading leaves as it is.
    """

    goal: Goal
    aggregate: str | None = None
    availability_zone: str | None = None
    max_moves: int | None = None
    threshold: int | None = None


class RebalancePlan(msgspec.Struct, frozen=True):
    """The plan of a rebalancing.

    servers: the moves in their order, with the status "waiting"; then the servers that cannot move, with "stays".
    hosts: the hosts that take part, which are enabled and up.
    limited: more moves would serve the goal than `max_moves` allows.
    unreachable_cells: the names of the cells that are left out, because their databases cannot be read.
    """

    goal: Goal
    servers: tuple[Member, ...]
    hosts: tuple[HostLoad, ...]
    max_moves: int
    limited: bool
    unreachable_cells: tuple[str, ...] = ()


def plan(api: ApiContext, ctx: Context, request: RebalanceRequest) -> RebalancePlan:
    """Return the plan of a rebalancing. Raises AggregateNotFound, ZoneHasNoHosts and ThresholdNeedsSpread."""
    if request.threshold is not None and request.goal != "spread":
        raise ThresholdNeedsSpread
    chosen, settings = select_hosts(api, request), api.settings
    candidates, usable, unreachable = _Candidates(api, ctx, move_batches.KINDS[request.goal]), set[str](), []
    for cell, rows in read_each(api, lambda connection: _read_cell(api, connection)):
        if rows is None:
            unreachable.append(cell.name or cell.uuid)
        else:
            usable |= (in_cell := rows[0] & chosen)
            for page in move_planning.iter_hosted_servers(cell.database) if in_cell else ():
                candidates.add(cell, [server for server in page if server.host in in_cell], rows[1])
                run_token.yield_to_waiters()
    max_moves = request.max_moves or settings.rebalance_max_moves
    threshold = settings.rebalance_spread_threshold if request.threshold is None else request.threshold
    pinned = tuple({member.source or "" for member in candidates.staying})
    specs, movable = tuple(candidates.specs), tuple(candidates.movable)
    message = PlanRebalance(
        request.goal, specs, movable, max_moves, pinned, tuple(usable), threshold / 100, candidates.protecting.sets
    )
    planned = api.bus.call(plan_rebalance, message, ctx=ctx)
    members = candidates.members
    moves = (replace(members[row.server], destination=row.destination, move_reason=row.reason) for row in planned.moves)
    blocked = (replace(members[uuid], status="stays", way=None, reason=why) for uuid, why in planned.reasons.items())
    servers = (*moves, *blocked, *candidates.staying)
    return RebalancePlan(request.goal, servers, planned.hosts, max_moves, planned.limited, tuple(unreachable))


def select_hosts(api: ApiContext, request: RebalanceRequest) -> set[str]:
    """Return the hosts to which a request is limited. Raises AggregateNotFound and ZoneHasNoHosts."""
    with api.cells.api.read() as connection:
        chosen = {host for host, _ in hosts.list_mappings(connection)}
    if request.aggregate is not None:
        aggregate = next((row for row in aggregates.list_all(api.cells.api) if row.name == request.aggregate), None)
        if aggregate is None:
            raise AggregateNotFound(aggregate=request.aggregate)
        chosen &= set(aggregate.hosts)
    if (zone := request.availability_zone) is not None:
        by_host, default = zones.get_all_by_host(api.cells.api), api.settings.default_availability_zone
        if not (chosen := {host for host in chosen if by_host.get(host, default) == zone}):
            raise ZoneHasNoHosts(zone=zone, among=f" in aggregate {request.aggregate}" if request.aggregate else "")
    return chosen


def _read_cell(api: ApiContext, connection: Connection) -> tuple[set[str], MoveFacts]:
    """Return a cell's hosts that are enabled, up and have harmed no server, and the facts of its servers."""
    rows = services.list_services(connection, binary=hosts.COMPUTE)
    usable = {row.host for row in rows if move_batches.takes_servers(api, row)}
    return usable - move_planning.list_harmful_hosts(connection), move_planning.read_facts(connection)


class _Candidates:
    """The servers of the hosts that take part in a rebalancing.

    movable, members: those that can move, for the planner and for the plan.
    specs: their distinct request specs.
    staying: the others.
    """

    def __init__(self, api: ApiContext, ctx: Context, kind: move_batches.BatchKind) -> None:
        self._api, self._ctx, self._kind = api, ctx, kind
        self._index_by_spec: dict[bytes, int] = {}
        self.protecting = protection.ProtectingHosts(api)
        self.movable: list[MovableServer] = []
        self.members: dict[str, Member] = {}
        self.specs: list[RequestSpec] = []
        self.staying: list[Member] = []

    def add(self, cell: Cell, servers: list[Server], facts: MoveFacts) -> None:
        """Add servers of a cell."""
        ready = list(self._iter_ready(servers, facts))
        specs = migration_setup.build_planning_specs(self._api, ready, cell.uuid, facts.hosts_to_clean)
        for server in ready:
            member = Member(server.uuid, server.display_name, source=server.host)
            if (spec := specs.get(server.uuid)) is None:
                self.staying.append(replace(member, status="stays", reason=migration_setup.NO_REQUEST_SPEC))
                continue
            shared = replace(spec, requested_networks=())
            index = self._index_by_spec.setdefault(_encode(shared), len(self.specs))
            if index == len(self.specs):
                self.specs.append(shared)
            way, protecting = self._kind.ways[server.vm_state].name, self.protecting.find(cell.database, server)
            self.movable.append(
                MovableServer(server.uuid, server.host or "", index, way == "live", spec.requested_networks, protecting)
            )
            self.members[server.uuid] = replace(member, way=way)

    def _iter_ready(self, servers: list[Server], facts: MoveFacts) -> Iterator[Server]:
        for server in servers:
            if (found := move_batches.find_hindrance(self._api, self._ctx, self._kind, server, facts)) is None:
                yield server
            else:
                self.staying.append(
                    Member(server.uuid, server.display_name, "stays", reason=found.reason, source=server.host)
                )
