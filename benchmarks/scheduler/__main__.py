"""Benchmarks a scheduling decision, from the decoded request spec to the claim, with an in-process Placement.

`python -m benchmarks.scheduler --hosts 1000 10000` prints a table. For each number of hosts and kind of request it has
the median and 95th percentile of a decision in milliseconds, its CPU time, the ratio of that to the CPU time with the
first number of hosts, the duration of each stage, and the decisions per second when a hundred servers are requested at
once. `--json` prints all figures.
"""

from __future__ import annotations

import argparse
import gc
import json
import sys
import tempfile
import time
import tracemalloc
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.scheduler.dataset import Region, RequestKind, build_request_kinds, create_region
from kilonova.bus.calls import SelectDestinations
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.scheduler.decision_trace import RecentTraces
from kilonova.scheduler.host_cache import HostCache
from kilonova.scheduler.service import Scheduler
from kilonova.scheduler.settings import SchedulerSettings

BATCH = 100
DOWN_AFTER = 86400
"""`service_down_time` in seconds: the hosts send no heartbeats, and creating 100,000 of them takes minutes."""
TARGETS_MS = {1000: 10, 10000: 25}
COLUMNS = (
    "hosts", "kind", "p50 ms", "p95 ms", "CPU ms", "CPU ratio", "target", "batch /s", "batch CPU /s",
    "stages of one (ms)",
)  # fmt: skip


def measure(env: Region, kind: RequestKind, decisions: int) -> dict[str, Any]:
    """Measure scheduling decisions for one kind of request, after a first request that loads all hosts.

    Claims are not released, as in a real cloud.
    """
    traces, settings = RecentTraces(), SchedulerSettings(service_down_time=DOWN_AFTER, **kind.options)
    scheduler = Scheduler(env.cloud, env.client, settings, traces=traces)

    def decide(servers: int) -> tuple[float, float]:
        request = SelectDestinations(kind.spec(env.cloud), tuple(ids.new_uuid() for _ in range(servers)))
        gc.collect()
        wall, cpu = time.perf_counter(), time.process_time()
        scheduler.select_destinations(Context(overwrite=False), request)
        return (time.perf_counter() - wall) * 1000, (time.process_time() - cpu) * 1000

    first = decide(1)[0]
    decide(1)
    single = [decide(1) for _ in range(decisions)]
    walls = sorted(wall for wall, _ in single)
    seconds = traces.list_newest_first()[0].seconds
    result = {
        "first_ms": round(first, 1),
        "p50_ms": round(median(walls), 2),
        "p95_ms": round(walls[int(len(walls) * 0.95)], 2),
        "cpu_ms": round(median(cpu for _, cpu in single), 2),
        "stages": {name: round(spent * 1000, 2) for name, spent in seconds.items()},
    }
    if not kind.spec(env.cloud).group:  # an anti-affinity group of a hundred servers is a different workload
        rounds = [decide(BATCH) for _ in range(max(3, decisions // 10))]
        result["batch_per_s"] = round(BATCH * 1000 / median(wall for wall, _ in rounds))
        result["batch_cpu_per_s"] = round(BATCH * 1000 / median(cpu for _, cpu in rounds))
        seconds = traces.list_newest_first()[0].seconds
        result["batch_stages"] = {name: round(spent * 1000, 2) for name, spent in seconds.items()}
    return result


def measure_bytes_per_host(env: Region, hosts: int) -> int:
    """Return the memory per host, in bytes, of the scheduler's snapshot of all hosts."""
    store = HostCache(env.cloud)
    gc.collect()
    tracemalloc.start()
    before = tracemalloc.get_traced_memory()[0]
    snapshot = store.get_snapshot()
    gc.collect()
    taken = tracemalloc.get_traced_memory()[0] - before
    tracemalloc.stop()
    assert len(snapshot.hosts) == hosts
    return taken // hosts


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--hosts", type=int, nargs="+", default=[1000, 10000])
    kinds = tuple(build_request_kinds())
    parser.add_argument("--kinds", choices=(*kinds, "groups"), nargs="+", default=kinds)
    parser.add_argument("--decisions", type=int, default=50)
    parser.add_argument("--json", action="store_true")
    args = parser.parse_args()
    figures: dict[str, Any] = {}
    for hosts in args.hosts:
        with tempfile.TemporaryDirectory() as directory:
            env = create_region(Path(directory), hosts)
            requests = build_request_kinds()
            requests["groups"] = requests["anti-affinity"]
            figures[str(hosts)] = {name: measure(env, requests[name], args.decisions) for name in args.kinds}
            figures[str(hosts)]["bytes_per_host"] = measure_bytes_per_host(env, hosts)
            env.close()
        for name in args.kinds:
            row = figures[str(hosts)][name]
            row["cpu_ratio"] = round(row["cpu_ms"] / figures[str(args.hosts[0])][name]["cpu_ms"], 2)
    sys.stdout.write((json.dumps(figures) if args.json else format_table(figures)) + "\n")


def _format_target(target: int | None, measured: float) -> str:
    return "" if target is None else f"≤ {target} ms" + (", missed" if measured > target else "")


def format_table(figures: dict[str, Any]) -> str:
    """Format the scheduler benchmark's results as a Markdown table."""
    rows: list[tuple[str, ...]] = [COLUMNS, ("---",) * len(COLUMNS)]
    for hosts, by_kind in figures.items():
        for kind, row in by_kind.items():
            if kind == "bytes_per_host":
                rows.append((hosts, "memory", f"{row} bytes a host", "", "", "", "≤ 2048", "", "", ""))
                continue
            stages = ", ".join(f"{name} {spent}" for name, spent in row["stages"].items())
            rows.append(
                (
                    hosts,
                    kind,
                    str(row["p50_ms"]),
                    str(row["p95_ms"]),
                    str(row["cpu_ms"]),
                    str(row["cpu_ratio"]),
                    _format_target(TARGETS_MS.get(int(hosts)), row["p50_ms"]),
                    str(row.get("batch_per_s", "")),
                    str(row.get("batch_cpu_per_s", "")),
                    stages,
                )
            )
    return "\n".join("| " + " | ".join(row) + " |" for row in rows)


if __name__ == "__main__":
    main()
