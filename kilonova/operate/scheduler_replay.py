"""Replays recorded scheduling requests offline with other settings, and measures how full the hosts become.

The same recording, settings and seed give the same result, because random choices depend on the seed only.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import field
from datetime import datetime
from typing import Final

from msgspec.structs import replace as changed

from kilonova.compute.scheduling_recording import RecordedRequest, Recording
from kilonova.core import ids, liveness
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries.host_states import HostRow
from kilonova.operate.replay_placement import ReplayPlacement
from kilonova.scheduler import pipeline, pipeline_components
from kilonova.scheduler.decision_trace import Trace, record_failure
from kilonova.scheduler.host_selector import Selections
from kilonova.scheduler.host_state import Aggregates, HostActivity, HostSnapshot, UnreportedClaims
from kilonova.scheduler.request import Request, group_of
from kilonova.scheduler.settings import SchedulerSettings
from kilonova.scheduler.topology import requested_hardware

_NAMESPACE: Final = "8f0d3c0e-6b0a-4d9f-9a57-5d1d0c5f7d11"


@dataclass(frozen=True, slots=True)
class ReplayOptions:
    """Options for replaying recorded scheduling requests offline.

    ratios: allocation ratios by `cpu`, `ram` and `disk`, which override the hosts' recorded ratios.
    empty: start the replay with no servers on the hosts.
    """

    settings: SchedulerSettings
    ratios: Mapping[str, float] = field(default_factory=dict)
    empty: bool = False
    seed: int = 0


@dataclass(slots=True)
class ReplayResult:
    """The outcome of a scheduler replay: where servers were placed, failures, and how full the hosts are.

    placements: the chosen host by (index of the request, index of the server in it).
    failures: the number of unplaced servers, by the filter that left no host.
    hosts_used: the number of hosts with a server.
    packing: the average memory use of those hosts, from 0 to 1.
    spread: the standard deviation of memory use over all hosts.
    fullest: the memory use of the fullest host.
    """

    servers: int = 0
    placed: int = 0
    failures: Counter[str] = field(default_factory=Counter)
    placements: dict[tuple[int, int], str] = field(default_factory=dict)
    hosts: int = 0
    hosts_used: int = 0
    packing: float = 0.0
    spread: float = 0.0
    fullest: float = 0.0


def replay(recording: Recording, options: ReplayOptions) -> ReplayResult:
    """Run recorded scheduling requests through the scheduler offline, in order, and return the outcome."""
    ids.seed(options.seed)
    try:
        return _Replay(recording, options).run()
    finally:
        ids.seed(None)


class _Replay:
    """One offline run of recorded scheduling requests, with the simulated state of the hosts."""

    def __init__(self, recording: Recording, options: ReplayOptions) -> None:
        self._requests, self._at, self._options = recording.requests, recording.at, options
        rows = [_build_initial_row(row, options) for row in recording.hosts]
        self._rows = {row.uuid: row for row in rows}
        self._seen: dict[str, datetime] = {}
        self._aggregates = Aggregates(recording.aggregates)
        self._placement = ReplayPlacement(rows, recording.aggregates, recording.traits)
        self._guests: dict[str, UnreportedClaims] = {}
        self._groups: dict[str, set[tuple[str, str]]] = {}
        self._pipeline = pipeline_components.build(options.settings, self._placement, lambda snapshot, _: snapshot)
        self._down_time = liveness.get_down_time(options.settings.report_interval, options.settings.service_down_time)

    def run(self) -> ReplayResult:
        result = ReplayResult(hosts=len(self._rows))
        for number, recorded in enumerate(self._requests):
            self._schedule(number, recorded, result)
        self._measure(result)
        return result

    def _schedule(self, number: int, recorded: RecordedRequest, result: ReplayResult) -> None:
        servers = tuple(ids.derived_uuid(_NAMESPACE, f"{number}/{index}") for index in range(recorded.servers))
        trace = Trace(None, servers, recorded.spec)
        result.servers += len(servers)
        group = group_of(recorded.spec, self._groups.get(recorded.spec.group.uuid, ()) if recorded.spec.group else ())
        snapshot = HostSnapshot(self._rows, self._seen, self._aggregates)
        request = Request(recorded.spec, self._options.settings, snapshot, group=group)
        activity = HostActivity(self._guests, self._is_up)

        def select(all_hosts: bool) -> Selections:
            return pipeline.select_destinations(
                self._pipeline, request, servers, activity, trace, alternates=False, all_hosts=all_hosts
            )

        try:
            selections = pipeline.retry_with_all_hosts(select, trace)
        except KilonovaError as error:
            record_failure(trace, error)
            result.failures[_get_failure_reason(trace)] += len(servers)
            return
        result.placed += len(servers)
        self._record_placements(recorded.spec, selections, servers)
        result.placements.update({(number, index): row[0].host for index, row in enumerate(selections)})

    def _is_up(self, seen: datetime | None) -> bool:
        return liveness.is_up(seen, self._at, self._down_time)

    def _record_placements(self, spec: RequestSpec, selections: Selections, servers: tuple[str, ...]) -> None:
        rows, guest = dict(self._rows), requested_hardware(spec, self._options.settings)
        for server, (winner, *_rest) in zip(servers, selections, strict=True):
            rows[winner.provider_uuid] = _add_server(rows[winner.provider_uuid], spec)
            if guest:
                known = self._guests.get(winner.provider_uuid, UnreportedClaims(self._at))
                self._guests[winner.provider_uuid] = changed(known, guests=(*known.guests, guest))
            if spec.group is not None:
                self._groups.setdefault(spec.group.uuid, set()).add((server, winner.host))
        self._rows = rows

    def _measure(self, result: ReplayResult) -> None:
        fills = []
        for uuid, capacity in self._placement.capacity.items():
            used, total = self._placement.used[uuid], capacity["MEMORY_MB"]
            fills.append(used["MEMORY_MB"] / total if total else 0.0)
        used_hosts = [fill for fill in fills if fill > 0]
        result.hosts_used = len(used_hosts)
        if fills:
            mean = sum(fills) / len(fills)
            result.packing = sum(used_hosts) / len(used_hosts) if used_hosts else 0.0
            result.spread = math.sqrt(sum((fill - mean) ** 2 for fill in fills) / len(fills))
            result.fullest = max(fills)


def _build_initial_row(row: HostRow, options: ReplayOptions) -> HostRow:
    ratios = {f"{name}_allocation_ratio": ratio for name, ratio in options.ratios.items()}
    row = changed(row, agent=None, **ratios)
    if not options.empty:
        return row
    stats = {name: value for name, value in row.stats.items() if name not in ("num_instances", "io_workload")}
    return changed(
        row,
        vcpus_used=0,
        memory_mb_used=0,
        local_gb_used=0,
        free_ram_mb=row.memory_mb,
        free_disk_gb=row.local_gb,
        running_vms=0,
        current_workload=0,
        failed_builds=0,
        disk_available_least=None,
        stats=stats,
    )


def _add_server(row: HostRow, spec: RequestSpec) -> HostRow:
    flavor = spec.flavor
    disk = flavor.ephemeral_gb + (0 if spec.is_bfv else flavor.root_gb)
    servers = row.stats.get("num_instances")
    stats = {**row.stats, "num_instances": int(servers) + 1} if servers is not None else row.stats
    return changed(
        row,
        vcpus_used=row.vcpus_used + flavor.vcpus,
        memory_mb_used=row.memory_mb_used + flavor.memory_mb,
        local_gb_used=row.local_gb_used + disk,
        free_ram_mb=row.free_ram_mb - flavor.memory_mb,
        free_disk_gb=row.free_disk_gb - disk,
        running_vms=row.running_vms + 1,
        stats=stats,
    )


def _get_failure_reason(trace: Trace) -> str:
    if not trace.candidates:
        return "no candidates"
    return next((row.name for row in trace.filters if row.before and not row.after), "no room for all of a request")


def count_moved(first: ReplayResult, second: ReplayResult) -> int:
    """Count the servers that both replays placed, but on different hosts."""
    return sum(second.placements[key] != host for key, host in first.placements.items() if key in second.placements)
