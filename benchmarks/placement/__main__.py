"""Benchmarks Kilonova's Placement (with token validation) against OpenStack's (without), over HTTP.

`python -m benchmarks.placement --shape flat --providers 1000 --database sqlite` measures one case; each option takes
several values. Each figure is measured for Kilonova and then for the peer, so that background load affects both alike.
PostgreSQL and MariaDB are the servers of KILONOVA_TEST_POSTGRESQL and KILONOVA_TEST_MARIADB. The peer is installed by
`make peers`; without it, and above `--peer-most` providers, only Kilonova is measured.
"""

from __future__ import annotations

import argparse
import json
import random
import re
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from benchmarks.cloud import Figures
from benchmarks.placement import http_measurements, queries, services
from benchmarks.placement.datasets import SHAPES, Dataset
from benchmarks.placement.in_process import measure_internals
from benchmarks.placement.load_dataset import fill_kilonova, fill_peer
from benchmarks.placement.results_table import format_table
from benchmarks.placement.services import Service
from benchmarks.target import RequestFailed
from tests.deploy.temporary_databases import databases

DATABASES = ("sqlite", "postgresql", "mariadb")
CLIENTS = 8

Measure = Callable[[Service], Figures]
Case = dict[str, dict[str, Figures]]
"""Results by service and by measurement name."""


def list_measurements(world: Dataset, args: argparse.Namespace) -> Iterator[tuple[str, Measure]]:
    """Yield the name and function of each measurement for a data set: first the reads, then the writes."""
    seconds: float = args.seconds
    candidate_queries = queries.build_candidate_queries(world)
    for name, path in candidate_queries.items():
        least = 1 if world.shape == "wide" else 3
        yield (
            f"candidates: {name}",
            partial(http_measurements.measure_get, paths=[path], seconds=seconds, min_requests=least),
        )
    if world.shape == "wide":
        return
    sample = random.Random(1).sample(range(world.hosts), min(50, world.hosts))
    read = queries.build_read_queries(world, sample)
    for name, paths in read.items():
        yield f"get: {name}", partial(http_measurements.measure_get, paths=paths, seconds=seconds, min_requests=3)
    for name, paths in (
        ("provider", read["provider"]),
        ("candidates, limit 10", [candidate_queries["simple, limit 10"]]),
    ):
        yield (
            f"8 clients: {name}",
            partial(http_measurements.measure_throughput, paths=paths, clients=CLIENTS, seconds=seconds),
        )
    claims = partial(http_measurements.measure_claims, dataset=world, seconds=seconds)
    yield "claims: 1 client", partial(claims, clients=1)
    yield "claims: 8 clients", partial(claims, clients=CLIENTS)
    yield "claims: 8 clients, 10 hosts", partial(claims, clients=CLIENTS, hot=10)
    yield "claims: until 10 hosts are full", partial(http_measurements.check_overcommit, dataset=world, clients=CLIENTS)
    beside = partial(
        http_measurements.measure_reads_during_writes,
        dataset=world,
        path=candidate_queries["simple, limit 1000"],
        seconds=seconds,
    )
    yield "candidates beside inventories that change", beside


def run_case(world: Dataset, kind: str, args: argparse.Namespace) -> Case:
    """Run all measurements for one data set on one kind of database."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if kind == "sqlite":
            urls = {name: f"sqlite:///{directory}/{name}.db" for name in ("ours", "peer")}
        else:
            get_url = stack.enter_context(databases(kind, ("ours", "peer")))
            urls = {name: get_url(name) for name in ("ours", "peer")}
        count = fill_kilonova(urls["ours"], world)
        figures: Case = {"kilonova": {}, "peer": {}, "inside": {}}
        if args.inside:
            figures["inside"] = {
                name: result
                for name, result in measure_internals(urls["ours"], world).items()
                if _is_selected(f"inside: {name}", args)
            }
        both = [stack.enter_context(services.run_kilonova(directory / "kilonova", urls["ours"], args.workers))]
        if (args.peer / "bin").exists() and count <= args.peer_most:
            fill = partial(fill_peer, urls["peer"], world)
            both.append(stack.enter_context(services.run_peer(args.peer, directory / "peer", urls["peer"], fill)))
        for service in both:
            figures[service.name]["memory"] = _measure_memory(service, world, count)
        for name, measure in list_measurements(world, args):
            if _is_selected(name, args):
                for service in both:
                    figures[service.name][name] = _run_measurement(service, name, measure)
        for service in both:
            figures[service.name]["memory after"] = {"rss_mb": round(service.rss())}
        return figures


def _is_selected(name: str, args: argparse.Namespace) -> bool:
    return not args.only or re.search(args.only, name) is not None


def _run_measurement(service: Service, name: str, measure: Measure) -> Figures:
    try:
        figures = measure(service)
    except (OSError, RuntimeError, RequestFailed) as error:  # go on with the other measurements
        figures = {"failed": str(error)[:200]}
    _log(f"  {service.name:9} {name}: {figures}")
    return figures


def _measure_memory(service: Service, world: Dataset, count: int) -> Figures:
    """Measure resident memory after the first allocation candidates query, and its growth per provider."""
    api = service.api()
    api.call("GET", "/resource_providers?name=none")
    before = service.rss()
    path = next(path for name, path in queries.build_candidate_queries(world).items() if "limit 1" not in name)
    if world.shape != "wide":
        api.call("GET", path)
    after = service.rss()
    return {"rss_mb": round(after), "kb_per_provider": round((after - before) * 1024 / count, 2)}


def _log(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def parse_arguments(arguments: list[str] | None = None) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.placement", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--providers", type=int, nargs="+", default=[1000, 10_000], metavar="N", help="numbers of root providers")
    add("--shape", choices=SHAPES, nargs="+", default=["flat"], help="nested: five providers a root (default flat)")
    add("--database", choices=DATABASES, nargs="+", default=["sqlite"], help="(default sqlite)")
    add("--only", default="", metavar="REGEX", help="measure what matches, such as 'claims' or 'limit 1000'")
    add("--seconds", type=float, default=3.0, help="seconds per measurement (default %(default)s)")
    add("--quick", action="store_true", help="half a second per measurement")
    add("--workers", type=int, default=0, help="gunicorn workers for Kilonova (default: kilonova placement)")
    add("--peer", type=Path, default=services.PEER, metavar="DIRECTORY", help="the peer's virtualenv (.venv-peers)")
    add("--peer-most", type=int, default=20_000, metavar="N", help="skip the peer above N providers (default 20000)")
    add("--no-inside", dest="inside", action="store_false", help="skip the in-process measurements")
    add("--json", type=Path, metavar="FILE", help="also write the results to this JSON file")
    args = parser.parse_args(arguments)
    if args.quick:
        args.seconds = 0.5
    return args


def main() -> None:
    """Measure every case and print a table of each."""
    args = parse_arguments()
    figures: dict[str, Case] = {}
    for shape in args.shape:
        for hosts in args.providers if shape != "wide" else [1]:
            for kind in args.database:
                case = f"{shape} {hosts} {kind}"
                _log(case)
                figures[case] = run_case(Dataset(shape, hosts), kind, args)
                print(f"\n{case}\n\n{format_table(case, figures[case])}", flush=True)
    if args.json:
        args.json.write_text(json.dumps(figures, indent=1) + "\n")


if __name__ == "__main__":
    main()
