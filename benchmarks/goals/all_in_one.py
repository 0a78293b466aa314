"""Measures `kilonova up` alone, and compares it with itself on fewer cores and with more clients."""

from __future__ import annotations

import argparse
import os
import re
import subprocess
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from benchmarks import cloud, process, region, servers
from benchmarks.goals.report import Round, compare, format_figures, format_table, run_in_turns
from benchmarks.target import MICROVERSION, Target, log_in

CLIENTS, SERVERS, READ_SECONDS = 8, 100, 3
_FIGURES = {
    "create_per_s": "Creates per second",
    "create_ms": "CPU per create, ms",
    "delete_per_s": "Deletes per second",
    "show_per_s": "Show a server, per second",
    "flavors_per_s": "List flavors, per second",
    "rss": "Memory after this load, MB",
}


def compare_with_itself(directory: Path, args: argparse.Namespace, foreign: list[float]) -> Iterator[str]:
    """Yield the tables of an all-in-one cloud: alone, on two cores and on one, and with more clients and with one."""
    cores = sorted(os.sched_getaffinity(0))[:2]
    with process.run_cloud(directory / "itself", region.AGENTS * region.HOSTS) as started:
        target = log_in("All-in-one", started.login, [started.pid])
        server = "/servers/" + cloud.boot(target.compute(), target, "shown")
        cloud.wait_until_active(target.compute(), "shown", 1)
        _measure_on(target, server, cores)  # warms it up

        def run_with(clients: int) -> Round:
            return {"per_s": _measure_rate(target, server, clients)}

        with servers.watch_other_work(foreign):
            rounds = 2 * args.rounds + 1
            one, two = run_in_turns(
                rounds, *(partial(_measure_on, target, server, some) for some in (cores[:1], cores))
            )
            single, *several = run_in_turns(rounds, *(partial(run_with, count) for count in (1, 8, 64)))
    yield format_figures("All-in-one", _FIGURES, {"Kilonova, SQLite": (two, "")})
    rows = [compare(_FIGURES[key], key, two, one, 1) for key in ("show_per_s", "create_per_s")]
    yield format_table("All-in-one", "Two cores", "One core", rows)
    rows = [
        compare(f"{count} clients", "per_s", rates, single, 1) for count, rates in zip((8, 64), several, strict=True)
    ]
    yield format_table("All-in-one: show a server, per second", "These clients", "One client", rows)


def _measure_on(target: Target, server: str, cores: Sequence[int]) -> Round:
    """Create and delete servers without a port, show one, and list the flavors. server: its path."""
    _restrict_cores(target, cores)
    burst = cloud.measure_burst(target, SERVERS, CLIENTS, "none")
    figures = {"create_per_s": burst["per_s"], "create_ms": burst["cpu_ms"], "delete_per_s": burst["delete_per_s"]}
    rates = {"show_per_s": _measure_rate(target, server), "flavors_per_s": _measure_rate(target, "/flavors/detail")}
    return figures | rates | {"rss": target.rss()}


def _measure_rate(target: Target, path: str, clients: int = CLIENTS) -> float:
    """Return the responses per second to GET requests. Raises RuntimeError if any fails."""
    headers = ["-H", f"X-Auth-Token: {target.token}", "-H", f"OpenStack-API-Version: compute {MICROVERSION}"]
    options = ["--threads=1", f"--connections={clients}", f"--duration={READ_SECONDS}s", "--timeout=60s"]
    text = subprocess.check_output(["wrk", *options, *headers, target.compute_url + path], text=True)
    rate = re.search(r"Requests/sec:\s+(\S+)", text)
    if rate is None or "Non-2xx" in text:
        raise RuntimeError(f"GET {path} has failed in {target.name}: {text}")
    return float(rate[1])


def _restrict_cores(target: Target, cores: Collection[int]) -> None:
    """Let all threads of a cloud's one process, and those that they start, run only on these cores."""
    for thread in Path(f"/proc/{target.roots[0]}/task").iterdir():
        with suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), cores)
