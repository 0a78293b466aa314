"""Compares Kilonova with Nova, with itself and with an earlier release, and prints the ratios beside their goals.

Run it with `make bench`. The clouds of a comparison are warm, and are measured in turns, because the speed of a virtual
machine changes within minutes. The ratio is the median over the rounds.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from benchmarks import cloud, process, region, servers
from benchmarks.goals import measurements as measure
from benchmarks.goals.report import Round, compare, format_table
from benchmarks.nova import deployment as nova_deployment
from benchmarks.target import Target, log_in
from tools import released

RELEASE, MANY_HOSTS = "cd224b9", 10_000
NOVA_SERVERS, SERVERS = 40, 200  # in a burst
_DRIVERS = {"pymysql": "PyMySQL", "mysqldb": "mysqlclient"}
_BUSY_CORES = 0.2
_DISTRIBUTED = (
    ("Creates per second", "per_s", 15),
    ("Deletes per second", "delete_per_s", 15),
    ("CPU per create, ms", "cpu_ms", 25),
    ("Idle memory, MB", "rss", 4),
)
_ALL_IN_ONE = (
    ("CPU per create, ms", "cpu_ms", 120),
    ("Creates per second", "per_s", 50),
    ("Show a server, per second", "show_per_s", 40),
    ("List flavors, per second", "flavors_per_s", 12),
)


def run_in_turns(rounds: int, *measurements: Callable[[], Round]) -> list[list[Round]]:
    """Run the measurements one after the other, `rounds` times, and return the results of each."""
    results = [[measurement() for measurement in measurements] for _ in range(rounds)]
    return [list(own) for own in zip(*results, strict=True)]


def warm_up(target: Target, count: int) -> Callable[[], Round]:
    """Warm a cloud up, and return the function that measures one round of it. count: the servers in a burst."""
    cloud.wait_until_idle(target)
    server = measure.prepare(target)
    first = measure.measure_burst(target, count // 2)
    _log(f"{target.name}: the slowest POST of the first burst took {first['post_p99_ms']:.0f} ms")

    def run() -> Round:
        figures = measure.measure_burst(target, count) | measure.measure_reads(target, server) | {"rss": target.rss()}
        _log(f"{target.name}: {figures}")
        return figures

    return run


def compare_with_nova(directory: Path, args: argparse.Namespace, foreign: list[float]) -> Iterator[str]:
    """Yield the tables of both kinds of deployment beside Nova. foreign: gets the cores that other work used."""
    with ExitStack() as stack:
        stack.enter_context(servers.more_connections())
        _log("Installing Nova")
        nova = stack.enter_context(nova_deployment.install(directory / "nova"))
        distributed = stack.enter_context(region.run_region(directory / "region", args.driver))
        single = stack.enter_context(process.run_cloud(directory / "all-in-one", region.AGENTS * region.HOSTS))
        ours = [warm_up(target, SERVERS) for target in (distributed, log_in("All-in-one", single.login, [single.pid]))]
        for number, driver in enumerate(dict.fromkeys(("pymysql", args.driver))):
            with nova.run(driver) as target:
                run_nova = warm_up(target, NOVA_SERVERS)
                with servers.watch_other_work(foreign):
                    mine, theirs, *others = run_in_turns(args.rounds, ours[0], run_nova, *ours[1 : 2 - number])
                cloud.delete_servers(target, "shown", 1)
            name = f"Nova, {_DRIVERS[driver]}"
            rows = [compare(label, key, mine, theirs, goal) for label, key, goal in _DISTRIBUTED]
            yield format_table("Distributed", f"Kilonova, {_DRIVERS[args.driver]}", name, rows)
            for alone in others:
                rows = [compare(label, key, alone, theirs, goal) for label, key, goal in _ALL_IN_ONE]
                yield format_table("All-in-one", "Kilonova, SQLite", name, rows)


def compare_with_itself(directory: Path, args: argparse.Namespace, foreign: list[float]) -> Iterator[str]:
    """Yield the tables of an all-in-one cloud on two cores and on one, and with more clients and with one."""
    cores = sorted(os.sched_getaffinity(0))[:2]
    with process.run_cloud(directory / "itself", region.AGENTS * region.HOSTS) as started:
        target = log_in("All-in-one", started.login, [started.pid])
        server = measure.prepare(target)
        measure.measure_burst(target, SERVERS // 2)

        def run_on(allowed: Sequence[int]) -> Round:
            measure.restrict_cores(target, allowed)
            return measure.measure_burst(target, SERVERS // 2) | {"show_per_s": measure.measure_rate(target, server)}

        def run_with(clients: int) -> Round:
            return {"per_s": measure.measure_rate(target, server, clients)}

        with servers.watch_other_work(foreign):
            one, two = run_in_turns(2 * args.rounds + 1, partial(run_on, cores[:1]), partial(run_on, cores))
            single, *several = run_in_turns(2 * args.rounds + 1, *(partial(run_with, count) for count in (1, 8, 64)))
    figures = (("Show a server, per second", "show_per_s"), ("Creates per second", "per_s"))
    yield format_table("All-in-one", "Two cores", "One core", [compare(*figure, two, one, 1) for figure in figures])
    rows = [
        compare(f"{count} clients", "per_s", rates, single, 1) for count, rates in zip((8, 64), several, strict=True)
    ]
    yield format_table("All-in-one: show a server, per second", "These clients", "One client", rows)


def compare_with_release(directory: Path, args: argparse.Namespace, foreign: list[float]) -> Iterator[str]:
    """Yield the table of the start of `kilonova up` beside that of an earlier release."""
    both = ({}, released.environment_of(released.export(RELEASE, directory / RELEASE)))
    starts = [partial(measure.measure_start, environment) for environment in both]
    run_in_turns(1, *starts)  # compiles the modules
    with servers.watch_other_work(foreign):
        started = run_in_turns(2 * args.rounds + 1, *starts)
        registered = run_in_turns(
            args.rounds, *(partial(measure.measure_registration, env, MANY_HOSTS) for env in both)
        )
    rows = [
        compare("First start, s", "seconds", *started, 2),
        compare(f"First start until {MANY_HOSTS:,} hosts are registered, s", "seconds", *registered, 3),
    ]
    yield format_table("`kilonova up`", "Now", f"Release {RELEASE}", rows)


PARTS = {"nova": compare_with_nova, "itself": compare_with_itself, "release": compare_with_release}


def warn_if_busy(cores: float) -> None:
    """Print a warning if other work has kept this many cores busy."""
    if cores > _BUSY_CORES:
        print(f"WARNING: the machine is busy. Other work used {cores:.1f} cores, so the ratios are unreliable.\n")


def _log(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)


def main() -> None:
    """Run the comparisons, and print their tables."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--parts", nargs="+", choices=PARTS, default=list(PARTS), help="the comparisons to run (default: all)")
    add("--rounds", type=int, choices=range(1, 10), default=3, metavar="N", help="rounds (default %(default)s)")
    add("--driver", choices=_DRIVERS, default="mysqldb", help="Kilonova's MariaDB driver (default %(default)s)")
    args = parser.parse_args()
    foreign: list[float] = []
    with servers.watch_other_work(foreign):
        time.sleep(3)
    warn_if_busy(foreign.pop())
    with tempfile.TemporaryDirectory(prefix="kilonova-bench-") as name:
        for part in dict.fromkeys(args.parts):
            for table in PARTS[part](Path(name), args, foreign):
                print(table, end="\n\n", flush=True)
    warn_if_busy(max(foreign))


if __name__ == "__main__":
    main()
