"""Checks that the CPU cost of each API request does not grow with the size of the cloud.

`python -m benchmarks.growth` creates a few hundred servers through the API, copies the cloud once for each size, fills
the copies by duplicating rows (`server_copies`), starts them all and sends each the same requests in turn. Further
clouds have as many servers as the smallest, but also rows of deleted servers (`--deleted`) or more hosts (`--hosts`).

Reconcilers read the whole cloud, so their cost grows with it. The requests are measured after the first run of all
reconcilers, whose CPU has its own row.
"""

from __future__ import annotations

import argparse
import re
import shutil
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks import server_copies
from benchmarks.cloud import wait_until_idle
from benchmarks.growth_requests import PROBE, READS, RequestParameters, build_request, create, delete
from benchmarks.process import run_cloud
from benchmarks.target import Api, Target, log_in
from kilonova.conductor.reconciler_loop import INITIAL_DELAY_S, RECONCILERS

WORK = ("create → ACTIVE", "delete")
REQUESTS = (*READS, *WORK)
BACKGROUND = "background, until all reconcilers have run"
READING_S = 0.3
"""Seconds for which each read request is repeated in a round."""
BURST = 40
"""Number of servers that are created and deleted in a round."""
REPETITIONS = 5
"""How many times a request that seems too expensive is measured again."""
Costs = dict[str, list[float]]
"""CPU of a request in milliseconds, in each cloud."""

_HOSTS = """[simulated]
vcpus = 1000000
memory_mb = 1000000000
"""


@dataclass(frozen=True, slots=True)
class Size:
    """The size of a benchmark cloud: its numbers of servers, deleted servers and hosts."""

    servers: int
    deleted: int
    hosts: int


@dataclass(frozen=True, slots=True)
class Template:
    """A stopped cloud whose servers are copied to fill larger clouds. before: its usage totals without the servers."""

    state: Path
    living: list[str]
    deleted: list[str]
    before: server_copies.Totals


# -- clouds ---------------------------------------------------------------------------------------------------------


def make_template(directory: Path, living: int, deleted: int, hosts: int) -> Template:
    """Create the template cloud with `living` servers and `deleted` deleted servers."""
    state = directory / "template"
    (directory / "kilonova.conf").write_text(_HOSTS)
    ranges = ("--private-cidr", server_copies.NETWORK, "--public-cidr", "127.64.0.0/16")
    with _run_cloud(state, hosts, ranges) as target:
        wait_until_idle(target)
        network = Api(target.urls["network"], target.token)
        network.call("PUT", f"/v2.0/quotas/{target.project}", {"quota": {"port": -1}})
        gone = create(target, "gone-{:04d}", deleted, "grown") if deleted else []
        if gone:
            delete(target, gone)
        before = server_copies.read_totals(state)
        servers = create(target, server_copies.NAME, living, "grown")
        wait_until_idle(target)
    return Template(state, servers, gone, before)


def fill(template: Template, size: Size, state: Path) -> None:
    """Copy the template cloud to `state`, and duplicate its servers until it has the given size."""
    shutil.copytree(template.state, state)
    if size.deleted:
        server_copies.add_copies(state, template.deleted, -(-size.deleted // len(template.deleted)) - 1)
    if size.servers > len(template.living):
        copies = -(-size.servers // len(template.living)) - 1
        server_copies.add_copies(state, template.living, copies, template.before)


@contextmanager
def _run_cloud(state: Path, hosts: int, options: Sequence[str] = ()) -> Iterator[Target]:
    options = ("--config-file", str(state.parent / "kilonova.conf"), *options)
    with run_cloud(state, hosts, options=options) as cloud:
        yield log_in(state.name, cloud.login, [cloud.pid])


def _prepare_request_context(target: Target, page: int) -> RequestParameters:
    """Create the probe server, and collect the ids and addresses that the requests' paths need."""
    (server,) = create(target, PROBE, 1, PROBE)
    api = target.compute()
    detail = api.call("GET", f"/servers/{server}")["server"]
    oldest = api.call("GET", "/servers?sort_key=created_at&sort_dir=asc&limit=21")["servers"]
    address = detail["addresses"]["private"][0]["addr"]
    return RequestParameters(target, page, server, address, "sim-0001", oldest[-1]["id"])


# -- costs ----------------------------------------------------------------------------------------------------------


def get_cpu_seconds(target: Target) -> float:
    """Return the CPU seconds that the cloud's single process has used, with microsecond precision."""
    (pid,) = target.roots
    return time.clock_gettime(~pid << 3 | 2)  # the id that clock_getcpuclockid(3) gives


def _measure_first_reconciliation(targets: Sequence[Target], ready_cpu: Sequence[float]) -> list[float]:
    """Wait until each reconciler of newly started clouds has run, and return the CPU milliseconds since `ready_cpu`."""
    time.sleep(INITIAL_DELAY_S + len(RECONCILERS))
    for target in targets:
        wait_until_idle(target)
    return [(get_cpu_seconds(target) - before) * 1000 for target, before in zip(targets, ready_cpu, strict=True)]


def _measure_read(subject: RequestParameters, name: str) -> list[float]:
    """Repeat a read request, and return the cloud's CPU milliseconds for each repetition."""
    api, path = build_request(name, subject)
    api.call("GET", path)
    costs: list[float] = []
    started = time.perf_counter()
    while len(costs) < 3 or (time.perf_counter() - started < READING_S and len(costs) < 50):
        before = get_cpu_seconds(subject.target)
        api.call("GET", path)
        costs.append((get_cpu_seconds(subject.target) - before) * 1000)
    return costs


def _measure_create_and_delete(target: Target) -> list[float]:
    """Return the cloud's CPU milliseconds for creating a server and for deleting a server."""
    before = get_cpu_seconds(target)
    servers = create(target, "burst-{}", BURST, "burst")
    created = get_cpu_seconds(target)
    delete(target, servers)
    return [(created - before) / BURST * 1000, (get_cpu_seconds(target) - created) / BURST * 1000]


def measure(subjects: Sequence[RequestParameters], requests: Sequence[str], rounds: int) -> Costs:
    """Return the minimum CPU cost of each request in each cloud.

    The clouds are measured alternately, because a machine's speed varies. Background load and a cloud's periodic tasks
    only add to a cost, so the minimum is the best estimate.
    """
    samples: dict[tuple[str, int], list[float]] = defaultdict(list)
    for _ in range(rounds):
        for name in requests:
            for number, subject in enumerate(subjects):
                if name in READS:
                    samples[name, number] += _measure_read(subject, name)
        for number, subject in enumerate(subjects):
            if set(WORK) & set(requests):
                for name, cost in zip(WORK, _measure_create_and_delete(subject.target), strict=True):
                    samples[name, number].append(cost)
    return {name: [min(samples[name, number]) for number in range(len(subjects))] for name in requests}


def find_too_expensive(costs: Costs, ceiling: float) -> list[str]:
    """Return the requests that cost more than `ceiling` times as much in some cloud as in the first cloud."""
    return [name for name, values in costs.items() if name in REQUESTS and max(values) > ceiling * values[0]]


def remeasure_outliers(subjects: Sequence[RequestParameters], costs: Costs, ceiling: float, rounds: int) -> Costs:
    """Measure the requests that exceed `ceiling` again, and return the costs with the minimum of all attempts."""
    best = dict(costs)
    for _ in range(REPETITIONS):
        above = find_too_expensive(best, ceiling)
        if not above:
            break
        _log(f"measuring again: {', '.join(above)}")
        for name, values in measure(subjects, above, rounds).items():
            best[name] = [min(both) for both in zip(best[name], values, strict=True)]
    return best


def measure_sizes(
    sizes: Sequence[Size], requests: Sequence[str], template: int, rounds: int, ceiling: float | None = None
) -> Costs:
    """Create a cloud of each size, measure the requests in each, and remove the clouds.

    ceiling: requests that cost more than this multiple of the first cloud's cost are measured again.
    """
    with tempfile.TemporaryDirectory() as name, ExitStack() as clouds:
        directory = Path(name)
        most = max(size.deleted for size in sizes)
        source = make_template(directory, template, min(template, most), min(size.hosts for size in sizes))
        for number, size in enumerate(sizes):
            _log(f"making {size}")
            fill(source, size, directory / f"cloud{number}")
        _log("starting the clouds, and waiting for their reconcilers")
        targets, ready_cpu = [], []
        for number, size in enumerate(sizes):
            targets.append(clouds.enter_context(_run_cloud(directory / f"cloud{number}", size.hosts)))
            ready_cpu.append(get_cpu_seconds(targets[-1]))
        background = _measure_first_reconciliation(targets, ready_cpu)
        page = min(1000, *(size.servers for size in sizes))
        subjects = [_prepare_request_context(target, page) for target in targets]
        _log("measuring")
        costs = measure(subjects, requests, rounds)
        return (remeasure_outliers(subjects, costs, ceiling, rounds) if ceiling else costs) | {BACKGROUND: background}


# -- the command ----------------------------------------------------------------------------------------------------


def format_table(sizes: Sequence[Size], costs: Costs) -> str:
    """Format the costs as a Markdown table: CPU milliseconds, and the ratio to the first cloud."""
    heads = [_format_title(sizes[0], sizes[0]), *(_format_title(size, sizes[0]) for size in sizes[1:])]
    lines = ["| request | " + " | ".join(heads) + " |", "| --- " * (len(sizes) + 1) + "|"]
    for name, values in costs.items():
        cells = [_format_cost(values[0]), *(f"{_format_cost(value)} ({value / values[0]:.2f})" for value in values[1:])]
        lines.append("| " + " | ".join([name, *cells]) + " |")
    return "\n".join(lines)


def _format_cost(milliseconds: float) -> str:
    return f"{milliseconds:.3g}" if milliseconds < 100 else f"{milliseconds:,.0f}"


def _format_title(size: Size, first: Size) -> str:
    if size.deleted:
        return f"{size.deleted:,} deleted"
    return f"{size.hosts:,} hosts" if size.hosts != first.hosts else f"{size.servers:,} servers"


def _log(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)


def main() -> None:
    """Run the benchmark and print the table of results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--sizes", type=int, nargs="+", default=[1000, 10000, 100000], metavar="SERVERS", help="default: %(default)s")
    add(
        "--deleted",
        type=int,
        nargs="*",
        default=[],
        metavar="SERVERS",
        help="add a cloud with this many deleted servers",
    )
    add("--hosts", type=int, nargs="+", default=[100], help="hosts of all clouds; each further number adds a cloud")
    add("--requests", default=".", metavar="REGEX", help=f"of {', '.join(REQUESTS)}")
    add(
        "--ceiling",
        type=float,
        metavar="RATIO",
        help="measure a request again that costs more than this times the first cloud's, and fail if it still does",
    )
    add("--rounds", type=int, default=3, help="measurement rounds over all clouds (default %(default)s)")
    args = parser.parse_args()
    least, hosts = args.sizes[0], args.hosts[0]
    sizes = [
        *(Size(servers, 0, hosts) for servers in args.sizes),
        *(Size(least, deleted, hosts) for deleted in args.deleted),
        *(Size(least, 0, more) for more in args.hosts[1:]),
    ]
    requests = [name for name in REQUESTS if re.search(args.requests, name)]
    costs = measure_sizes(sizes, requests, min(500, least), args.rounds, args.ceiling)
    print(format_table(sizes, costs))
    if args.ceiling:
        above = find_too_expensive(costs, args.ceiling)
        sys.exit(f"too expensive in a larger cloud: {', '.join(above)}" if above else 0)


if __name__ == "__main__":
    main()
