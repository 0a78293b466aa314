"""Chooses hosts for the servers of failed hosts. Plans, the survival check and the evacuations all use this."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import field
from typing import Final, NamedTuple

from kilonova.bus.calls import PlanMoves, plan_moves
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import modes, protection
from kilonova.compute.servers import migration_setup
from kilonova.compute.servers.storage import local_disks
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.group_policy import AFFINITY
from kilonova.core.scheduling.move_plan import HostRule, Preference
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import move_planning
from kilonova.db.queries.move_batches import Member

MAX_ATTEMPTS: Final = 5
"""After so many failed evacuations a server gets only hosts that it has not tried, and after so many hosts none."""
PRECEDENCE_S: Final = 120.0
"""Seconds for which an evacuation, or the fencing before it, delays less important evacuations."""
LACKS_FILES: Final = "does not have the server's files"
"""Words of the error with which an agent refuses an evacuation that needs shared storage."""
_NO_PEER: Final = NoValidHost(reason="No other host with the same shared storage has room for it.").text

Rank = tuple[int, bool]


def get_rank(member: Member) -> Rank:
    """Return the sort key by which servers get room: by priority, then running before stopped."""
    return -(member.priority or 0), member.stopped


def list_followers(members: Sequence[Member]) -> set[str]:
    """Return the servers that have yet to follow a member of their affinity group to its new host."""
    started = {member.group for member in members if member.group and member.status in ("moving", "moved")}
    return {each.server for each in members if each.group in started and (each.status == "waiting" or each.awaits_room)}


@dataclass(frozen=True, slots=True)
class Demand:
    """The servers of a cell that need hosts.

    members: their records, and those of the servers that have left the same hosts. Among equals, earlier ones win.
    servers: the servers that need a host, by uuid.
    failed_hosts: the hosts that they leave, and others that are fenced.
    late_hosts: hosts that may have failed too.
    pinned: the destinations of those of `servers` that are being evacuated, but have not claimed them yet.
    """

    cell: str
    members: Sequence[Member]
    servers: Mapping[str, Server]
    failed_hosts: Collection[str]
    late_hosts: frozenset[str] = frozenset()
    pinned: Mapping[str, str] = field(default_factory=dict)


class Choice(NamedTuple):
    """The result for one server: its host, or the reason why it gets none. spec: None if it has no request spec."""

    host: str | None
    reason: str | None = None
    spec: RequestSpec | None = None
    loses_protection: bool = False
    needs_files: bool = False

    @property
    def group(self) -> str | None:
        """The server's affinity group."""
        return _get_group(self.spec)


def _get_group(spec: RequestSpec | None) -> str | None:
    return spec.group.uuid if spec and spec.group and spec.group.policy == AFFINITY else None


def choose(api: ApiContext, ctx: Context, demand: Demand) -> dict[str, Choice]:
    """Return the choice for each server of a demand, in the order in which they get room."""
    specs, all_modes = _build_specs(api, demand), modes.load(api.cells.api)
    members = _sort(demand, specs)
    tried = frozenset(host for member in demand.members for host in (*member.failed_on, *member.refused_by))
    database, doubtful = api.cells.database(demand.cell), tried | demand.late_hosts
    with_files = {
        uuid for uuid, one in demand.servers.items() if protection.needs_its_files(api.settings, database, one)
    }
    rules = {
        member.server: _build_rule(api, demand, all_modes, member, doubtful, needs_files=member.server in with_files)
        for member in members
        if member.server in specs
    }
    pinned = {uuid: HostRule(frozenset((host,))) for uuid, host in demand.pinned.items() if uuid in specs}
    planned = api.bus.call(plan_moves, _build_message(specs, pinned, rules), ctx=ctx) if rules else None
    choices = {}
    for member in members:
        if planned is None or (spec := specs.get(member.server)) is None:
            choices[member.server] = Choice(None, migration_setup.NO_REQUEST_SPEC)
        elif (host := planned.hosts.get(member.server)) is not None:
            is_unprotected = rules[member.server].get_penalty(host)[-1]
            choices[member.server] = Choice(host, None, spec, is_unprotected, member.server in with_files)
        else:
            choices[member.server] = Choice(None, planned.reasons[member.server] + _describe_excluded(member), spec)
    return choices


def _list_excluded(member: Member) -> tuple[str, ...]:
    return (*member.refused_by, *(member.failed_on if member.attempts >= MAX_ATTEMPTS else ()))


def _describe_excluded(member: Member) -> str:
    text = f" Each of these hosts {LACKS_FILES}: {', '.join(member.refused_by)}." if member.refused_by else ""
    if member.failed_on and member.attempts >= MAX_ATTEMPTS:
        text += f" Its evacuation has failed on {', '.join(member.failed_on)}: {member.failure}"
    return text and f"{text} After a repair, run `kilonova ha retry {member.source}` to try these hosts again."


def _build_specs(api: ApiContext, demand: Demand) -> dict[str, RequestSpec]:
    with api.cells.database(demand.cell).read() as connection:
        to_clean = move_planning.read_facts(connection).hosts_to_clean
    failed, refused = tuple(sorted(demand.failed_hosts)), {one.server: _list_excluded(one) for one in demand.members}
    ignored = {uuid: [*failed, *to_clean.get(uuid, ()), *refused.get(uuid, ())] for uuid in demand.servers}
    return migration_setup.build_planning_specs(api, list(demand.servers.values()), demand.cell, ignored, failed)


def _sort(demand: Demand, specs: Mapping[str, RequestSpec]) -> list[Member]:
    """Return the servers that need a choice, by rank. An affinity group has that of its first member throughout.

    A group that has begun to move comes first, because no other host can take the rest of it.
    """

    def get_unit(member: Member) -> str:
        return member.group or _get_group(specs.get(member.server)) or member.server

    position: dict[str, int] = {}
    for member in (ranked := sorted(demand.members, key=get_rank)):
        position.setdefault(get_unit(member), len(position))
    needing = (member for member in ranked if member.server in demand.servers and member.server not in demand.pinned)
    followers = list_followers(demand.members)
    return sorted(needing, key=lambda member: (member.server not in followers, position[get_unit(member)]))


def _build_rule(
    api: ApiContext,
    demand: Demand,
    all_modes: modes.Modes,
    member: Member,
    doubtful: frozenset[str],
    *,
    needs_files: bool,
) -> HostRule:
    """Return the hosts that a server may get. The last preference is that for its protection."""
    server, database = demand.servers[member.server], api.cells.database(demand.cell)
    source, peers, none = server.host or "", None, Preference(frozenset(), avoided=True)
    if all_modes.get(source).shared_storage and not local_disks.is_in_ceph(server):
        peers = all_modes.list_storage_peers(source) if local_disks.has_local_disks(database, server) else None
    protecting = protection.list_protecting_hosts(api.settings, database, all_modes, server, source)
    preferences = (
        Preference(frozenset(member.failed_on), avoided=True),
        none if peers is None else Preference(peers),  # a server that may be rebuilt keeps its data there
        Preference(doubtful, avoided=True),
        none if protecting is None else Preference(protecting),
    )
    if peers is not None and needs_files:
        return HostRule(peers - set(demand.failed_hosts), _NO_PEER, preferences)
    return HostRule(preferences=preferences)


def _build_message(
    specs: Mapping[str, RequestSpec], pinned: Mapping[str, HostRule], rules: Mapping[str, HostRule]
) -> PlanMoves:
    index_by_rule: dict[HostRule, int] = {}
    rule_of = {uuid: index_by_rule.setdefault(rule, len(index_by_rule)) for uuid, rule in {**pinned, **rules}.items()}
    groups: dict[str, list[str]] = {}
    for uuid in rules:
        if group := _get_group(specs[uuid]):
            groups.setdefault(group, []).append(uuid)
    in_order, together = {uuid: specs[uuid] for uuid in rule_of}, tuple(map(tuple, groups.values()))
    return PlanMoves(in_order, rules=tuple(index_by_rule), rule_of=rule_of, together=together)
