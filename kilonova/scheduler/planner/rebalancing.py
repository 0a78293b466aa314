"""Plans a rebalancing: `spread` evens the loads of hosts, and `pack` empties hosts.

Each goal is pursued until no further move serves it, so that the next plan is empty. A server that is chosen again only
gets another destination: it migrates once. Servers stay in their host's cell and availability zone.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from typing import Final

import numpy as np
from msgspec.structs import replace

from kilonova.core.errors import Invalid
from kilonova.core.humanize import format_count
from kilonova.core.scheduling.move_plan import HostLoad, PlannedMove, PlannedRebalance, PlanRebalance
from kilonova.scheduler.planner.host_model import Destination, HostModel, PlannedServer, Size
from kilonova.scheduler.planner.planner import Planner
from kilonova.scheduler.planner.requests import Mask, PlanInputs, describe_refusal, has_network_constraints
from kilonova.scheduler.weighing import Floats

_UNPROTECTED: Final = "It would lose its protection against host failures on each host to which it should move."


def plan_rebalance(inputs: PlanInputs, message: PlanRebalance) -> PlannedRebalance:
    """Return the moves that spread or pack the given servers."""
    plan = _Plan(inputs, message)
    before = plan.model.loads.copy()
    for zone in plan.zones:
        (_spread if message.goal == "spread" else _pack)(plan, zone)
    if message.goal == "spread" and plan.has_changed_destinations:
        _restore_order(plan)
    after, states = plan.model.loads, plan.model.states
    moves = []
    for server in plan.moved:
        assert server.source is not None
        assert server.host is not None
        source, destination = (
            f"{states[host].host} goes from {before[host]:.0%} to {after[host]:.0%}"
            for host in (server.source, server.host)
        )
        reason = f"Spreads the load: {source}, and {destination}."
        if message.goal == "pack":
            name, count = states[server.source].host, format_count(plan.initial_counts[server.source], "server")
            reason = f"Empties {name}, which has {count} and a load of {before[server.source]:.0%}."
        moves.append(PlannedMove(server.uuid, states[server.host].host, reason))
    hosts = sorted(host for zone in plan.zones for host in np.flatnonzero(zone).tolist())
    loads = tuple(
        HostLoad(states[host].host, round(float(before[host]), 4), round(float(after[host]), 4)) for host in hosts
    )
    return PlannedRebalance(tuple(moves), plan.malformed | plan.reasons, loads, plan.limited)


class _Plan:
    """A rebalancing that is being planned.

    zones: the hosts that take part, by cell and availability zone.
    servers: the movable servers of each host, after the moves so far.
    moved: the servers that have left their source, in the order of their last moves.
    reasons, malformed: why servers cannot move.
    protecting: the only hosts to which each protected server may move.
    """

    def __init__(self, inputs: PlanInputs, message: PlanRebalance) -> None:
        self.planner, self.message = Planner(inputs), message
        self.model = self.planner.model
        self.zones = list(self._iter_zones(inputs.settings.default_availability_zone))
        self.servers: list[list[PlannedServer]] = [[] for _ in self.model.states]
        self.moved: dict[PlannedServer, None] = {}
        self.reasons: dict[str, str] = {}
        self.malformed: dict[str, str] = {}
        self.pinned_hosts = set(message.pinned_hosts)
        self.protecting: dict[str, Mask] = {}
        masks = [np.array([state.host in hosts for state in self.model.states]) for hosts in message.protecting]
        self.limited = self.has_changed_destinations = False
        for row in sorted(message.servers, key=lambda row: row.uuid):
            spec = message.specs[row.spec]
            if has_network_constraints(row.networks, inputs.settings):
                spec = replace(spec, requested_networks=row.networks)
            try:
                server = self.planner.add_server(row.uuid, spec, row.host, live=row.live)
            except Invalid as error:
                self.malformed[row.uuid] = describe_refusal(error)
                self.pinned_hosts.add(row.host)
                continue
            if row.protecting is not None:
                self.protecting[row.uuid] = masks[row.protecting]
            if server.source is not None:
                self.servers[server.source].append(server)
        self.initial_counts = [len(servers) for servers in self.servers]

    def _iter_zones(self, default_zone: str) -> Iterator[Mask]:
        states, chosen = self.model.states, None if self.message.hosts is None else set(self.message.hosts)
        zones: dict[tuple[str, str], Mask] = {}
        for host, state in enumerate(states):
            if state.alive and not state.row.service_disabled and (chosen is None or state.host in chosen):
                key = state.cell_uuid, min(state.metadata("availability_zone"), default=default_zone)
                zones.setdefault(key, np.zeros(len(states), dtype=np.bool_))[host] = True
        return (zones[key] for key in sorted(zones))

    def can_afford(self, servers: list[PlannedServer]) -> bool:
        """Return whether `max_moves` allows these servers to move too."""
        return len(self.moved) + sum(server not in self.moved for server in servers) <= self.message.max_moves

    def move(self, server: PlannedServer, destination: Destination | None) -> None:
        """Move a server, or with None take its move back."""
        self.has_changed_destinations |= server in self.moved
        assert server.host is not None
        self.servers[server.host].remove(server)
        self.planner.move(server, destination)
        self.servers[server.host].append(server)
        self.moved.pop(server, None)
        self.reasons.pop(server.uuid, None)
        if server.destination is not None:
            self.moved[server] = None

    def find_host(self, server: PlannedServer, wanted: Mask, costs: Floats) -> Destination | None:
        """Return the wanted host with the lowest cost that accepts a server. If none does, record why."""
        allowed = wanted & self.protecting[server.uuid] if server.uuid in self.protecting else wanted
        found: Destination | str | None = _UNPROTECTED if wanted.any() else None
        if allowed.any():
            found = self.planner.find_host(server, allowed, costs)
        if isinstance(found, str) and server not in self.moved:
            self.reasons[server.uuid] = found
        else:
            self.reasons.pop(server.uuid, None)
        return None if isinstance(found, str) else found


# -- spread -----------------------------------------------------------------------------------------------------------


def _spread(plan: _Plan, zone: Mask) -> None:
    """Move servers off the fullest hosts, as long as the destination ends up with less load than the source had."""
    model = plan.model
    capacity = np.where(np.isinf(model.capacity[:, zone]), 0, model.capacity[:, zone]).sum(axis=1)
    mean = float((model.used[:, zone].sum(axis=1) / np.maximum(capacity, 1)).max())
    progress = True
    while progress:
        progress = False
        queue = [(-model.loads[host], host, model.versions[host]) for host in np.flatnonzero(zone).tolist()]
        heapq.heapify(queue)
        while queue:
            _, host, version = heapq.heappop(queue)
            if version != model.versions[host] or (found := _find_relief(plan, zone, host, mean)) is None:
                continue
            server, destination = found
            if not plan.can_afford([server]):
                plan.limited = True
                return
            plan.move(server, destination)
            progress = True
            for changed in (host, destination.host):
                heapq.heappush(queue, (-model.loads[changed], changed, model.versions[changed]))


def _find_relief(plan: _Plan, zone: Mask, host: int, mean: float) -> tuple[PlannedServer, Destination] | None:
    """Return the server whose move brings a host closest to the mean load, and the emptiest host that accepts it."""
    model, load = plan.model, plan.model.loads[host]
    emptier = zone & (load - model.loads > plan.message.threshold)
    left = {size: model.get_load_without(host, size) for size in {server.size for server in plan.servers[host]}}
    distance = {size: abs(after - mean) for size, after in left.items()}
    options: dict[Size, tuple[Mask, Floats] | None] = {}
    for server in sorted(plan.servers[host], key=lambda one: (one.destination is None, distance[one.size])):
        if server.size not in options:
            loads = model.get_shares_with(server.size).max(axis=0)
            wanted = emptier & (loads < load)
            options[server.size] = (wanted, loads) if left[server.size] < load and wanted.any() else None
        if (option := options[server.size]) is None:
            plan.reasons.pop(server.uuid, None)
        elif (destination := plan.find_host(server, *option)) is not None:
            return server, destination
    return None


def _restore_order(plan: _Plan) -> None:
    """Make the moves to sources of other moves again, each as soon as it can; drop those that block each other.

    This is necessary because a server whose destination was changed leaves its source later than other moves assumed.
    """
    sources = {server.source for server in plan.moved}
    pending = [(server, server.host) for server in plan.moved if server.host in sources]
    for server, _ in pending:
        plan.move(server, None)
    costs, count = np.zeros(len(plan.servers)), 0
    while len(pending) != count:
        count, blocked = len(pending), []
        for server, host in pending:
            if (destination := plan.find_host(server, np.arange(len(costs)) == host, costs)) is None:
                blocked.append((server, host))
            else:
                plan.move(server, destination)
        pending = blocked


# -- pack -------------------------------------------------------------------------------------------------------------


def _pack(plan: _Plan, zone: Mask) -> None:
    """Empty hosts into the other hosts that are in use, beginning with those that take the least moves and room."""
    model = plan.model
    in_use = zone & (model.loads > 0)
    room = max(1.0, float((1 - model.loads[in_use]).sum()))

    def get_cost(host: int) -> float:
        return len(plan.servers[host]) / plan.message.max_moves + float(model.loads[host]) / room

    failed: set[int] = set()  # since the last host was emptied
    while queue := sorted((get_cost(host), host) for host in np.flatnonzero(in_use).tolist() if host not in failed):
        while queue:
            cost, host = heapq.heappop(queue)
            if get_cost(host) > cost:  # it has got servers since
                heapq.heappush(queue, (get_cost(host), host))
                continue
            in_use[host] = False
            if _empty_host(plan, in_use, host):
                failed.clear()
            else:
                in_use[host] = True
                failed.add(host)


def _may_fit(model: HostModel, hosts: Mask, servers: list[PlannedServer]) -> bool:
    """Return whether the hosts have enough room in total, and in pieces of each size that the servers have."""
    free = (model.capacity - model.used).compress(hosts, axis=1).clip(0)
    sizes = np.array([server.size for server in servers])
    if (sizes.sum(axis=0) > free.sum(axis=1)).any():
        return False
    for size in (np.array(size) for size in {server.size for server in servers} if any(size)):
        slots = np.floor(free[size > 0] / size[size > 0, None]).min(axis=0).sum()
        if slots < (sizes[:, size > 0] // size[size > 0]).min(axis=1).sum():
            return False
    return True


def _empty_host(plan: _Plan, others: Mask, host: int) -> bool:
    """Move all servers of a host to the fullest of the other hosts that accept them, or else none of its servers."""
    model, servers = plan.model, plan.servers[host]
    affordable = plan.can_afford(servers)
    if not servers or model.states[host].host in plan.pinned_hosts or (plan.limited and not affordable):
        return False
    if (model.used[:, host] > np.sum([server.size for server in servers], axis=0)).any():
        return False  # it has other allocations, such as those of a server that is arriving
    if not _may_fit(model, others, servers):
        return False
    capacity, earlier = model.capacity[:, host].tolist(), []
    shares = {one.size: max(a / b for a, b in zip(one.size, capacity, strict=True)) for one in servers}
    for server in sorted(servers, key=lambda one: (-shares[one.size], one.size, one.uuid)):
        after = model.get_shares_with(server.size)
        if (destination := plan.find_host(server, others & (after.max(axis=0) <= 1), -after.sum(axis=0))) is None:
            break
        earlier.append((server, server.destination))
        plan.move(server, destination)
    else:
        if affordable:
            return True
        plan.limited = True
    for server, previous in reversed(earlier):
        plan.move(server, previous)
    return False
