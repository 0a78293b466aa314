"""Equal hosts in memory, on which the real filters, weighers and planner place and move the servers of a trace.

The fleet takes the place of the databases and of Placement, whose work would make a replay take hours.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qs

import msgspec
import numpy as np

from kilonova.clients.placement import Candidates, ProviderSummary, ProviderUsage
from kilonova.core import clock, json
from kilonova.core.scheduling.move_plan import MovableServer, PlanRebalance
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.db.queries.host_states import HostRow
from kilonova.scheduler import pipeline_components
from kilonova.scheduler.host_state import Aggregates, HostActivity, HostSnapshot, add_servers, build_states
from kilonova.scheduler.planner.rebalancing import plan_rebalance
from kilonova.scheduler.planner.requests import PlanInputs
from kilonova.scheduler.plugins import Check
from kilonova.scheduler.request import Request, SchedulingContext
from kilonova.scheduler.settings import SchedulerSettings
from kilonova.scheduler.weighing import Ranking

BEST_FIT = SchedulerSettings(
    weight_classes=("RAMWeigher", "CPUWeigher"), ram_weight_multiplier=-1.0, cpu_weight_multiplier=-1.0
)
_CLASSES = ("VCPU", "MEMORY_MB")


@dataclass(slots=True)
class _Flavor:
    """A size of servers, with each host's results of filters and weighers at the version in `seen`."""

    index: int
    request: Request
    checks: list[Check]
    ranking: Ranking
    passing: Any
    seen: Any


class Fleet:
    """Hosts without overcommit. empty: how many of them have no server."""

    def __init__(self, hosts: int, cores: int, memory_mb: int) -> None:
        rows = {row.uuid: row for row in (_build_row(number, cores, memory_mb) for number in range(hosts))}
        self._snapshot, self._activity = HostSnapshot(rows, {}, Aggregates()), HostActivity({}, lambda _seen: True)
        self._pipeline = pipeline_components.build(BEST_FIT, self, lambda snapshot, _providers: snapshot)
        self._states = build_states(self._snapshot, {uuid: {} for uuid in rows}, self._activity)
        self._capacity, self._versions = (cores, memory_mb), np.zeros(hosts, dtype=np.int64)
        self._flavors: dict[tuple[int, int], _Flavor] = {}
        self._servers: dict[int, tuple[int, _Flavor]] = {}  # the host and the flavor, by number
        self.empty = hosts

    def create(self, server: int, cores: int, memory_mb: int) -> bool:
        """Put a server on the host with room that passes the filters and weighs most; return False if none does."""
        flavor = self._flavors.get((cores, memory_mb)) or self._add_flavor(cores, memory_mb)
        for host in np.flatnonzero(flavor.seen != self._versions).tolist():
            state = self._states[host]
            fits = state.vcpus_used + cores <= state.vcpus_total and memory_mb <= state.free_ram_mb
            flavor.passing[host] = fits and all(check(state).passed for check in flavor.checks)
            flavor.ranking.update(flavor.request, host, state)
        flavor.seen[:] = self._versions
        passing = np.flatnonzero(flavor.passing)
        if len(passing):
            self._put(server, int(passing[flavor.ranking.compute_scores(passing)[0].argmax()]), flavor)
        return bool(len(passing))

    def delete(self, server: int) -> None:
        """Remove a server from its host."""
        self._count(*self._servers.pop(server), -1)

    def pack(self, max_moves: int) -> int:
        """Make the moves of `kilonova rebalance --pack` at once, and return their number."""
        specs = tuple(flavor.request.spec for flavor in self._flavors.values())
        servers = tuple(
            MovableServer(str(server), self._states[host].host, flavor.index)
            for server, (host, flavor) in self._servers.items()
        )
        loaders = (lambda _spec: SchedulingContext(), lambda _group: (), lambda _servers: {})
        inputs = PlanInputs(self._pipeline, BEST_FIT, self._snapshot, self._activity, *loaders)
        moves = plan_rebalance(inputs, PlanRebalance("pack", specs, servers, max_moves)).moves
        for move in moves:
            flavor = self._servers[int(move.server)][1]
            self.delete(int(move.server))
            self._put(int(move.server), int(move.destination), flavor)
        return len(moves)

    def get_allocation_candidates(self, query: str, version: str = "") -> Candidates:
        """Respond as Placement would. The hosts have no disk inventory, and meet every other constraint."""
        wanted = {name: int(n) for name, n in (part.split(":") for part in parse_qs(query)["resources"][0].split(","))}
        requests, summaries = [], {}
        for state in self._states if wanted.keys() <= set(_CLASSES) else ():
            used = (state.vcpus_used, state.row.memory_mb - state.free_ram_mb)
            usages = dict(zip(_CLASSES, map(ProviderUsage, self._capacity, used), strict=True))
            if all(usages[name].used + amount <= usages[name].capacity for name, amount in wanted.items()):
                requests.append(msgspec.Raw(json.dumps({"allocations": {state.uuid: {"resources": wanted}}})))
                summaries[state.uuid] = ProviderSummary(usages)
        return Candidates(requests, summaries)

    def _add_flavor(self, cores: int, memory_mb: int) -> _Flavor:
        index, hosts = len(self._flavors), len(self._states)
        spec = RequestSpec(
            "project", "user", FlavorSpec(index, str(index), f"{cores}-{memory_mb}", memory_mb, cores, 0)
        )
        request = Request(spec, BEST_FIT, self._snapshot)
        checks = [check for row in self._pipeline.filters if (check := row.prepare(request)) is not None]
        ranking = Ranking(self._pipeline.weighers, request, self._states)
        flavor = _Flavor(index, request, checks, ranking, np.zeros(hosts, dtype=np.bool_), np.full(hosts, -1))
        self._flavors[cores, memory_mb] = flavor
        return flavor

    def _put(self, server: int, host: int, flavor: _Flavor) -> None:
        self._servers[server] = host, flavor
        self._count(host, flavor, 1)

    def _count(self, host: int, flavor: _Flavor, sign: int) -> None:
        before = self._states[host]
        after = self._states[host] = add_servers(before, flavor.request.spec.flavor, sign)
        if after.free_ram_mb < 0 or after.vcpus_used > after.vcpus_total:
            raise RuntimeError(f"host {after.host} is overfull")
        self._versions[host] += 1
        self.empty += (after.num_instances == 0) - (before.num_instances == 0)


def _build_row(number: int, cores: int, memory_mb: int) -> HostRow:
    name = f"{number:06d}"
    unused = ("local_gb", "vcpus_used", "memory_mb_used", "local_gb_used", "free_disk_gb", "current_workload")
    unknown = ("host_ip", "disk_available_least", "cpu_info", "service_disabled_reason", "agent", "last_seen_up")
    return HostRow(
        **dict.fromkeys(("uuid", "host", "node"), name),
        **dict.fromkeys((*unused, "running_vms", "failed_builds"), 0),
        **dict.fromkeys(unknown),
        **dict.fromkeys(("cpu_allocation_ratio", "ram_allocation_ratio", "disk_allocation_ratio"), 1.0),
        cell_uuid="cell",
        id=number,
        hypervisor_type="QEMU",
        hypervisor_version=1,
        vcpus=cores,
        memory_mb=memory_mb,
        free_ram_mb=memory_mb,
        supported_instances=(("x86_64", "qemu", "hvm"),),
        stats={},
        metrics=[],
        service_disabled=False,
        forced_down=False,
        changed_at=clock.utcnow(),
    )
