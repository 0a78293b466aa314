"""Plans the moves of a drain or a recovery: one server after another, or one affinity group at a time."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.bus.calls import PlanMoves, PlannedMoves
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.move_plan import HostRule
from kilonova.scheduler.planner.host_model import Destination, PlannedServer
from kilonova.scheduler.planner.planner import Planner
from kilonova.scheduler.planner.requests import PlanInputs, describe_refusal

_ANY_HOST: Final = HostRule()


def plan_moves(inputs: PlanInputs, message: PlanMoves) -> PlannedMoves:
    """Choose a destination host for each server, in the given order."""
    planner, moves = Planner(inputs), PlannedMoves({}, {})
    companions = {uuid: group for group in message.together for uuid in group}
    for uuid in message.specs:
        if uuid in moves.hosts or uuid in moves.reasons:
            continue
        group = companions.get(uuid, (uuid,))
        try:
            servers = [_add_server(planner, message, each) for each in group]
            if len(group) > 1 and planner.has_placed_members(servers[0][0]):  # their host is decided
                group, servers = (uuid,), [servers[group.index(uuid)]]
            found = _place(planner, servers)
        except Invalid as error:
            found = describe_refusal(error)
        if isinstance(found, str):
            moves.reasons.update(dict.fromkeys(group, found))
        else:
            moves.hosts.update(dict.fromkeys(group, found.state.host))
    return moves


def _add_server(planner: Planner, message: PlanMoves, uuid: str) -> tuple[PlannedServer, HostRule]:
    server = planner.add_server(uuid, message.specs[uuid], message.sources.get(uuid), live=uuid in message.live)
    return server, message.rules[message.rule_of[uuid]] if uuid in message.rule_of else _ANY_HOST


def _place(planner: Planner, servers: Sequence[tuple[PlannedServer, HostRule]]) -> Destination | str:
    """Move servers to the best host that accepts them all, or return why there is none."""
    if isinstance(ranked := planner.rank_hosts(*servers[0]), str):
        return ranked
    if len(servers) > 1:
        ranked.sort(key=lambda found: max(rule.get_penalty(found.state.host) for _, rule in servers))
    for found in ranked:
        planner.move(servers[0][0], found)
        if all(_follow(planner, server, rule, found.state.host) for server, rule in servers[1:]):
            return found
        for server, _ in servers:
            planner.move(server, None)
    return NoValidHost(reason=f"No host accepts all {len(servers)} members of its affinity group.").text


def _follow(planner: Planner, server: PlannedServer, rule: HostRule, host: str) -> bool:
    if rule.only is not None and host not in rule.only:
        return False
    try:
        ranked = planner.rank_hosts(server, HostRule(frozenset((host,)), "It has no room."))
    except Invalid:
        return False
    if not isinstance(ranked, str):
        planner.move(server, ranked[0])
    return not isinstance(ranked, str)
