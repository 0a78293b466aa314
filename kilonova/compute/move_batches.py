"""Batch migrations: a drain migrates all servers off a host, and a restore migrates them back.

The batches of a rebalancing, which `compute.rebalance` starts, make the moves of a plan.

KINDS defines, for each kind of batch, which servers are migrated, in which direction and by which server action. The
workflow in `workflows.moves.batch` runs the migrations.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from kilonova.bus.calls import PlanMoves, plan_moves
from kilonova.compute import hosts, move_limits, services
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.extra_spec_rules import OWN_RULES, REBALANCE
from kilonova.compute.ha import protection
from kilonova.compute.notifications import resources
from kilonova.compute.servers import actions, migration_setup, resize
from kilonova.compute.servers.guest_features import SHARES
from kilonova.compute.servers.migration_setup import Move
from kilonova.core import clock, host_faults, ids, states
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Forbidden, NotFound
from kilonova.core.image_properties import is_true
from kilonova.core.owners import NotOwned
from kilonova.core.scheduling.move_plan import HostRule, Preference
from kilonova.core.server import Server
from kilonova.db.queries import host_workload, move_batches, move_planning, servers, zones
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.move_batches import UNFINISHED, Batch, Member
from kilonova.db.queries.move_planning import MoveFacts
from kilonova.db.queries.services import Service, set_disabled
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NO_PARAMS, NewWorkflow
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

Authorize = Callable[[str, Server], None]
"""Raises Forbidden unless the named policy rule allows the caller to act on a server."""

DEFAULT_PARALLEL: Final = 2
"""Default number of concurrent moves: one is prepared while the other transfers."""
BUSY_TIMEOUT_S: Final = 600.0
"""Seconds that a batch waits for another action on one of its servers to finish."""
_WAITS: Final = f" A drain waits up to {BUSY_TIMEOUT_S / 60:.0f} minutes for that to end."


class BatchNotFound(NotFound):
    """The host has no drain or restore batch."""

    code, message = "never_drained", "Host {host} has not been drained."


class BatchStatusConflict(Conflict):
    """The status of the host's latest drain or restore does not allow the request."""

    code, message = "batch_in_the_way", "Cannot {do}: the {kind} of host {host} is {status}."


class HostNotUp(Conflict):
    """The host's agent is down, so servers cannot be migrated from or to it."""

    code = "host_not_up"
    message = "Host {host} is down. Start its agent, set its service --up if it is forced down, or evacuate it."


@dataclass(frozen=True, slots=True)
class MoveMethod:
    """A method of moving a server: live or cold migration.

    action: the name of the server action.
    migration_type, status: initial values of the migration record.
    """

    name: str
    action: str
    migration_type: str
    status: str


@dataclass(frozen=True, slots=True)
class BatchKind:
    """The definition of a kind of batch migration: a host drain, a restore, or the goal of a rebalancing.

    chosen: a function of (connection, host) that returns the servers to migrate, as names by UUID. It is called again
        while the batch runs.
    ways: the migration method (live or cold) for each vm_state.
    inwards: True if the host is the destination, and gets enabled. False if it is the source, and gets disabled.
    cross_cell: the servers may move to other cells, which the policy must allow for each of them.
    planned: the batch has no host, and begins with the source and destination of each server. Servers can opt out.
    empties: a move is of use only if its source becomes empty.
    """

    chosen: Callable[[Connection, str], dict[str, str]]
    ways: Mapping[str, MoveMethod]
    inwards: bool = False
    cross_cell: bool = False
    planned: bool = False
    empties: bool = False


def _list_servers_on_host(connection: Connection, host: str) -> dict[str, str]:
    return {server.uuid: server.display_name for server in host_workload.list_servers(connection, [host]).get(host, ())}


def _list_drained_servers(connection: Connection, host: str) -> dict[str, str]:
    """Return the servers that were drained from a host and not yet restored."""
    drained: dict[str, str] = {}
    for batch in move_batches.list_for_host(connection, host):
        for member in batch.servers:
            if batch.kind != "restore" and member.status in ("moving", "moved"):
                drained[member.server] = member.name
            elif batch.kind == "restore" and member.status in ("moved", "gone"):
                drained.pop(member.server, None)
    return drained


_LIVE: Final = MoveMethod("live", "os-migrateLive", "live-migration", "accepted")
_COLD: Final = MoveMethod("cold", "migrate", "migration", "pre-migrating")
_WITHOUT_DOWNTIME: Final = {states.ACTIVE: _LIVE, states.PAUSED: _LIVE, states.STOPPED: _COLD}
_ONLY_COLD: Final = {states.ACTIVE: _COLD, states.STOPPED: _COLD}

KINDS: Final = {
    "drain": BatchKind(_list_servers_on_host, _WITHOUT_DOWNTIME),
    "cross-cell-drain": BatchKind(_list_servers_on_host, _ONLY_COLD, cross_cell=True),
    "restore": BatchKind(_list_drained_servers, _WITHOUT_DOWNTIME, inwards=True),
    "spread": BatchKind(lambda _connection, _host: {}, _WITHOUT_DOWNTIME, planned=True),
    "pack": BatchKind(lambda _connection, _host: {}, _WITHOUT_DOWNTIME, planned=True, empties=True),
}
_ACTIONS_WITHOUT_SHARES: Final = {
    row.name: replace(row, refuses=tuple(feature for feature in row.refuses if feature is not SHARES))
    for row in (actions.ROWS[_LIVE.action], actions.ROWS[_COLD.action])
}
"""The actions for servers that are known to have no shares, which saves queries for each server of a plan."""
STATUS_BY_COMMAND: Final = {"pause": "paused", "resume": "running", "cancel": "cancelling"}
"""Maps each command for an unfinished batch to the resulting status. Moves in progress run to completion."""

_REMEDIES: Final = {
    states.PAUSED: "unpause it",
    states.SUSPENDED: "resume it",
    states.RESCUED: "unrescue it",
    states.RESIZED: "confirm or revert its resize",
    states.SHELVED: "offload it",
    states.SOFT_DELETED: "restore it or delete it for good",
    states.ERROR: "reboot or stop it",
    states.BUILDING: "wait until it is built",
}


class Hindrance(NamedTuple):
    """Why a server cannot move now. temporary: a batch waits for it to end."""

    reason: str
    temporary: bool = False


def find_hindrance(
    api: ApiContext, ctx: Context, kind: BatchKind, server: Server, facts: MoveFacts
) -> Hindrance | None:
    """Return why a batch cannot start a server's move now, or None if it can. Plans and batches both call this."""
    if kind.planned and (reason := _find_opt_out(server)):
        return Hindrance(reason)
    if server.task_state is not None:
        return Hindrance(f"Its task_state is {server.task_state}.", temporary=True)
    if server.vm_state not in kind.ways:
        return Hindrance(f"Its vm_state is {server.vm_state}: {_REMEDIES.get(server.vm_state, 'change that')} first.")
    rows = actions.ROWS if server.uuid in facts.with_shares else _ACTIONS_WITHOUT_SHARES
    if error := actions.find_rejection(api, rows[kind.ways[server.vm_state].action], server, ctx):
        return Hindrance(error.text)
    if server.uuid in facts.unconfirmed:
        return Hindrance(migration_setup.ResizeUnconfirmed(server=server.uuid).text, temporary=True)
    return None


def _find_opt_out(server: Server) -> str | None:
    """Return why a server is not rebalanced: its metadata, or else its flavor, says so or has an invalid value."""
    for place, values in (("metadata", server.metadata), ("flavor", server.flavor.get("extra_specs") or {})):
        if (value := values.get(REBALANCE)) is not None:
            if why := OWN_RULES[REBALANCE](str(value)):
                return f"Its {place} has {REBALANCE}={value}, which is invalid: {why}."
            return None if is_true(str(value).strip()) else f"Its {place} has {REBALANCE}={value}."
    return None


def takes_servers(api: ApiContext, service: Service) -> bool:
    """Return whether a compute service is Kilonova's, enabled and up."""
    return not (service.disabled or service.owner) and service.is_up(clock.utcnow(), api.settings.service_down_time)


def _get_drain_reason(service: Service) -> str:
    """Return the operator's reason, if any. With that of a fault, the host would be enabled when the fault ends."""
    is_automatic = service.disabled_reason in host_faults.DISABLED_REASONS
    return "drained" if is_automatic else service.disabled_reason or "drained"


def _load_servers(database: Database, host: str) -> list[Server]:
    return sorted(servers.list_on_host(database, host), key=lambda server: server.id)


def _check_up(api: ApiContext, service: Service) -> None:
    if service.owner:
        raise NotOwned(subject=f"Host {service.host}")
    if not services.get_status(api, service).up:
        raise HostNotUp(host=service.host)


def _list_crossing(
    api: ApiContext, kind: BatchKind, host_servers: Iterable[Server], authorize: Authorize
) -> list[Server]:
    """Return those of a host's servers that a batch may move to another cell. Raises Forbidden."""
    crossing = []
    for server in host_servers if kind.cross_cell else ():
        authorize(resize.CROSS_CELL_RULE, server)
        if resize.can_change_cell(api, server):
            crossing.append(server)
    return crossing


def _refuse(rule: str, _server: Server) -> None:
    """Allow nothing: the `Authorize` of callers that have no policy."""
    raise Forbidden(f"Policy doesn't allow {rule} to be performed.")


def plan_drain(
    api: ApiContext, ctx: Context, host: str, name: str = "drain", authorize: Authorize = _refuse
) -> list[Member]:
    """Return the destination that each server of a host would get in a drain, without changing anything.

    name: the kind of drain. The servers are scheduled in sequence. Raises HostNotFound, HostNotUp and Forbidden.
    """
    cell, kind = hosts.get_cell(api, host), KINDS[name]
    _check_up(api, services.get_by_host(api, host, COMPUTE)[0])
    host_servers = _load_servers(cell.database, host)
    crossing = {server.uuid for server in _list_crossing(api, kind, host_servers, authorize)}
    with cell.database.read() as connection:
        facts, harmful = move_planning.read_facts(connection), move_planning.list_harmful_hosts(connection)
    reasons = {
        server.uuid: found.reason + (_WAITS if found.temporary else "")
        for server in host_servers
        if (found := find_hindrance(api, ctx, kind, server, facts)) is not None
    }
    ready = [server for server in host_servers if server.uuid not in reasons]
    moves = {one.uuid: Move(cross_cell=one.uuid in crossing, excluded_hosts=tuple(sorted(harmful))) for one in ready}
    specs = {one.uuid: migration_setup.build_request_spec(api, one, cell.uuid, moves[one.uuid]) for one in ready}
    live = tuple(server.uuid for server in ready if kind.ways[server.vm_state] is _LIVE)
    protecting = protection.ProtectingHosts(api)
    rule_of = {one.uuid: index for one in ready if (index := protecting.find(cell.database, one)) is not None}
    rules = tuple(HostRule(preferences=(Preference(names),)) for names in protecting.sets)
    message = PlanMoves(specs, {one.uuid: one.host or host for one in ready}, live, rules, rule_of)
    planned = api.bus.call(plan_moves, message, ctx=ctx)
    losing = {uuid for uuid, index in rule_of.items() if planned.hosts.get(uuid) not in protecting.sets[index]}
    reasons |= {uuid: reason + describe_harmful(harmful - {host}) for uuid, reason in planned.reasons.items()}
    zone_of = defaultdict(lambda: api.settings.default_availability_zone, zones.get_all_by_host(api.cells.api))

    def explain(server: Server) -> str:
        old, new = zone_of[server.host or host], zone_of[planned.hosts[server.uuid]]
        text = f"Drains {server.host}." + (f" Its zone changes from {old} to {new}." if old != new else "")
        return text + (f" {protection.PROTECTION_LOST}" if server.uuid in losing else "")

    return [
        Member(server.uuid, server.display_name, "stays", reason=reasons[server.uuid], source=server.host)
        if server.uuid in reasons
        else Member(
            server.uuid,
            server.display_name,
            way=kind.ways[server.vm_state].name,
            destination=planned.hosts[server.uuid],
            cross_cell=server.uuid in crossing,
            source=server.host,
            move_reason=explain(server),
            loses_protection=server.uuid in losing,
        )
        for server in host_servers
    ]


def describe_harmful(names: Collection[str]) -> str:
    """Return a sentence to append that names the hosts which were left out, if there are any."""
    text = f" Left out, because a migration there has left a server in ERROR or off: {', '.join(sorted(names))}."
    return text if names else ""


def start(
    api: ApiContext,
    ctx: Context,
    host: str,
    kind: str,
    parallel: int | None = None,
    authorize: Authorize = _refuse,
) -> Batch:
    """Start a host drain, which migrates all servers off the host, or a restore, which migrates them back.

    A drain disables the host, and a restore enables it. Raises HostNotFound, HostNotUp, BatchNotFound,
    BatchStatusConflict, ParallelAboveLimit and Forbidden.
    """
    move_limits.check_parallel(api.settings, parallel, one_host=True)
    parallel = parallel or DEFAULT_PARALLEL
    service, cell = services.get_by_host(api, host, COMPUTE)
    _check_up(api, service)
    # Conductors have no policy, so servers that reach the host after this request stay in their cell.
    host_servers = _load_servers(cell.database, service.host) if KINDS[kind].cross_cell else []
    crossing = _list_crossing(api, KINDS[kind], host_servers, authorize)
    members = tuple(Member(server.uuid, server.display_name, cross_cell=True) for server in crossing)
    batch, inwards = Batch(ids.new_uuid(), kind, service.host, "running", parallel, members), KINDS[kind].inwards
    with cell.database.write() as connection:
        # Update the service first: its row lock serializes concurrent requests.
        set_disabled(connection, service.id, disabled=not inwards, reason=_get_drain_reason(service))
        earlier = move_batches.list_for_host(connection, batch.host)
        if earlier and earlier[-1].status in UNFINISHED:
            raise BatchStatusConflict(do=kind, kind=earlier[-1].kind, host=host, status=earlier[-1].status)
        if inwards and not earlier:
            raise BatchNotFound(host=host)
        if earlier and not inwards and (earlier[-1].kind, earlier[-1].status) == ("restore", "done"):
            move_batches.delete_for_host(connection, batch.host)
        move_batches.insert(connection, batch)
        workflow = NewWorkflow(batch.uuid, "move_batch", batch.uuid, NO_PARAMS, ctx.to_message())
        journal.insert(connection, journal.CELL, workflow)
    resources.send_compute_services(api.notifications, "update", cell.database, [batch.host])
    wake(api, cell.uuid, batch.uuid, ctx)
    return batch


def list_running(api: ApiContext) -> tuple[list[Batch], list[str]]:
    """Return the batches that have not ended, and the names of the cells that are unreachable."""
    results = list(read_each(api, move_batches.list_running))
    found = [batch for _, of_cell in results for batch in of_cell or ()]
    return found, [cell.name or cell.uuid for cell, of_cell in results if of_cell is None]


def get_latest(api: ApiContext, host: str) -> Batch:
    """Return a host's latest drain or restore batch. Raises HostNotFound and BatchNotFound."""
    with hosts.get_cell(api, host).database.read() as connection:
        batches = move_batches.list_for_host(connection, host)
    if not batches:
        raise BatchNotFound(host=host)
    return batches[-1]


def control_batch(api: ApiContext, ctx: Context, host: str, command: str) -> Batch:
    """Pause, resume or cancel a host's latest drain or restore.

    Raises HostNotFound, BatchNotFound and BatchStatusConflict.
    """
    batch, cell = get_latest(api, host), hosts.get_cell(api, host)
    if batch.kind == move_batches.RECOVERY:  # whose orders have their own policy rule, and are audited
        raise BatchStatusConflict(do=command, kind=batch.kind, host=host, status="controlled by `kilonova ha`")
    with cell.database.write() as connection:
        changed = move_batches.set_status(connection, batch.uuid, STATUS_BY_COMMAND[command], ("running", "paused"))
        batch = move_batches.read(connection, batch.uuid)
    if not changed:
        raise BatchStatusConflict(do=command, kind=batch.kind, host=host, status=batch.status)
    wake(api, cell.uuid, batch.uuid, ctx)
    return batch
