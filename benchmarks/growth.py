"""CPU of each request in clouds of different sizes: the same answer must cost the same.

`python -m benchmarks.growth` creates some hundred servers through the API, copies the cloud once for each size, fills
the copies by copying rows (`server_copies`), starts them all and asks each the same things in turns. Other clouds have
as many servers as the smallest, but also rows of deleted servers (`--deleted`) or more hosts (`--hosts`).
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
from benchmarks.cloud import until_it_rests
from benchmarks.growth_requests import PROBE, READS, Subject, create, delete, path_of
from benchmarks.process import running
from benchmarks.target import Api, Target, log_in

WORK = ("create → ACTIVE", "delete")
REQUESTS = (*READS, *WORK)
READING_S = 0.3
"""Seconds for which one request is repeated in a turn."""
BURST = 40
"""Servers that are created and deleted in a turn."""
REPETITIONS = 5
"""How often a request is measured again that seems too expensive."""
Costs = dict[str, list[float]]
"""CPU of a request in milliseconds, in each cloud."""

_HOSTS = """[simulated]
vcpus = 1000000
memory_mb = 1000000000
"""


@dataclass(frozen=True, slots=True)
class Size:
    """A cloud's living servers, deleted servers, and hosts."""

    servers: int
    deleted: int
    hosts: int


@dataclass(frozen=True, slots=True)
class Template:
    """A stopped cloud with servers to copy. before: its totals without them."""

    state: Path
    living: list[str]
    deleted: list[str]
    before: server_copies.Totals


# -- clouds ---------------------------------------------------------------------------------------------------------


def make_template(directory: Path, living: int, deleted: int, hosts: int) -> Template:
    """Create a cloud with so many servers, and so many deleted ones."""
    state = directory / "template"
    (directory / "kilonova.conf").write_text(_HOSTS)
    ranges = ("--private-cidr", server_copies.NETWORK, "--public-cidr", "127.64.0.0/16")
    with _cloud(state, hosts, ranges) as target:
        network = Api(target.urls["network"], target.token)
        network.call("PUT", f"/v2.0/quotas/{target.project}", {"quota": {"port": -1}})
        gone = create(target, "gone-{:04d}", deleted, "grown") if deleted else []
        if gone:
            delete(target, gone)
        before = server_copies.totals(state)
        made = create(target, server_copies.NAME, living, "grown")
        until_it_rests(target)
    return Template(state, made, gone, before)


def fill(template: Template, size: Size, state: Path) -> None:
    """Copy the cloud and its servers, until there are as many as the size says."""
    shutil.copytree(template.state, state)
    if size.deleted:
        server_copies.add_copies(state, template.deleted, -(-size.deleted // len(template.deleted)) - 1)
    if size.servers > len(template.living):
        copies = -(-size.servers // len(template.living)) - 1
        server_copies.add_copies(state, template.living, copies, template.before)


@contextmanager
def _cloud(state: Path, hosts: int, options: Sequence[str] = ()) -> Iterator[Target]:
    options = ("--config-file", str(state.parent / "kilonova.conf"), *options)
    with running(state, hosts, options=options) as cloud:
        target = log_in(state.name, cloud.login, [cloud.pid])
        until_it_rests(target)
        yield target


def _subject(target: Target, page: int) -> Subject:
    """Create the server that requests name, and find what else they name."""
    (server,) = create(target, PROBE, 1, PROBE)
    api = target.compute()
    found = api.call("GET", f"/servers/{server}")["server"]
    oldest = api.call("GET", "/servers?sort_key=created_at&sort_dir=asc&limit=21")["servers"]
    address = found["addresses"]["private"][0]["addr"]
    return Subject(target, page, server, address, "sim-0001", oldest[-1]["id"])


# -- costs ----------------------------------------------------------------------------------------------------------


def cpu_of(target: Target) -> float:
    """Seconds of CPU that the cloud's one process has used, to the microsecond."""
    (pid,) = target.roots
    return time.clock_gettime(~pid << 3 | 2)  # the id that clock_getcpuclockid(3) gives


def _read(subject: Subject, name: str) -> list[float]:
    """CPU of each of several requests, in milliseconds."""
    api, path = path_of(name, subject)
    api.call("GET", path)
    costs: list[float] = []
    started = time.perf_counter()
    while len(costs) < 3 or (time.perf_counter() - started < READING_S and len(costs) < 50):
        before = cpu_of(subject.target)
        api.call("GET", path)
        costs.append((cpu_of(subject.target) - before) * 1000)
    return costs


def _create_and_delete(target: Target) -> list[float]:
    """CPU of creating and of deleting a server, in milliseconds."""
    before = cpu_of(target)
    servers = create(target, "burst-{}", BURST, "burst")
    created = cpu_of(target)
    delete(target, servers)
    return [(created - before) / BURST * 1000, (cpu_of(target) - created) / BURST * 1000]


def measure(subjects: Sequence[Subject], requests: Sequence[str], rounds: int) -> Costs:
    """Return the least cost of each request in each cloud. Clouds take turns, since a machine's speed changes.

    Other work on the machine, and the periodic work of a cloud, only add to a cost: the least is nearest to the truth.
    """
    found: dict[tuple[str, int], list[float]] = defaultdict(list)
    for _ in range(rounds):
        for name in requests:
            for number, subject in enumerate(subjects):
                if name in READS:
                    found[name, number] += _read(subject, name)
        for number, subject in enumerate(subjects):
            if set(WORK) & set(requests):
                for name, cost in zip(WORK, _create_and_delete(subject.target), strict=True):
                    found[name, number].append(cost)
    return {name: [min(found[name, number]) for number in range(len(subjects))] for name in requests}


def too_expensive(costs: Costs, ceiling: float) -> list[str]:
    """Return the requests that cost more than so many times as much as in the first cloud."""
    return [name for name, values in costs.items() if max(values) > ceiling * values[0]]


def doubted(subjects: Sequence[Subject], costs: Costs, ceiling: float, rounds: int) -> Costs:
    """The same costs, after more measurements of those above the ceiling: the least cost in each cloud counts."""
    found = dict(costs)
    for _ in range(REPETITIONS):
        above = too_expensive(found, ceiling)
        if not above:
            break
        _say(f"measuring again: {', '.join(above)}")
        for name, values in measure(subjects, above, rounds).items():
            found[name] = [min(both) for both in zip(found[name], values, strict=True)]
    return found


def costs_by_size(
    sizes: Sequence[Size], requests: Sequence[str], template: int, rounds: int, ceiling: float | None = None
) -> Costs:
    """Make a cloud of each size, measure the requests in all of them, and remove them. ceiling: see `doubted`."""
    with tempfile.TemporaryDirectory() as name, ExitStack() as clouds:
        directory = Path(name)
        most = max(size.deleted for size in sizes)
        source = make_template(directory, template, min(template, most), min(size.hosts for size in sizes))
        subjects = []
        for number, size in enumerate(sizes):
            _say(f"making {size}")
            fill(source, size, directory / f"cloud{number}")
            target = clouds.enter_context(_cloud(directory / f"cloud{number}", size.hosts))
            subjects.append(_subject(target, min(1000, *(one.servers for one in sizes))))
        _say("measuring")
        costs = measure(subjects, requests, rounds)
        return doubted(subjects, costs, ceiling, rounds) if ceiling else costs


# -- the command ----------------------------------------------------------------------------------------------------


def table(sizes: Sequence[Size], costs: Costs) -> str:
    """Return a Markdown table: milliseconds of CPU, and how many times those of the first cloud."""
    heads = [_title(sizes[0], sizes[0]), *(_title(size, sizes[0]) for size in sizes[1:])]
    lines = ["| request | " + " | ".join(heads) + " |", "| --- " * (len(sizes) + 1) + "|"]
    for name, values in costs.items():
        cells = [f"{values[0]:.3g}", *(f"{value:.3g} ({value / values[0]:.1f})" for value in values[1:])]
        lines.append("| " + " | ".join([name, *cells]) + " |")
    return "\n".join(lines)


def _title(size: Size, first: Size) -> str:
    if size.deleted:
        return f"{size.deleted:,} deleted"
    return f"{size.hosts:,} hosts" if size.hosts != first.hosts else f"{size.servers:,} servers"


def _say(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--sizes", type=int, nargs="+", default=[1000, 10000, 100000], metavar="SERVERS", help="default: %(default)s")
    add("--deleted", type=int, nargs="*", default=[], metavar="SERVERS", help="also a cloud with so many deleted ones")
    add("--hosts", type=int, nargs="+", default=[100], help="the first for all clouds, each other for one more")
    add("--requests", default=".", metavar="REGEX", help=f"of {', '.join(REQUESTS)}")
    add(
        "--ceiling",
        type=float,
        metavar="RATIO",
        help="measure a request again that costs more than this times the first cloud's, and fail if it still does",
    )
    add("--rounds", type=int, default=3, help="turns of all clouds (default %(default)s)")
    chosen = parser.parse_args()
    least, hosts = chosen.sizes[0], chosen.hosts[0]
    sizes = [
        *(Size(servers, 0, hosts) for servers in chosen.sizes),
        *(Size(least, deleted, hosts) for deleted in chosen.deleted),
        *(Size(least, 0, more) for more in chosen.hosts[1:]),
    ]
    requests = [name for name in REQUESTS if re.search(chosen.requests, name)]
    costs = costs_by_size(sizes, requests, min(500, least), chosen.rounds, chosen.ceiling)
    print(table(sizes, costs))
    if chosen.ceiling:
        above = too_expensive(costs, chosen.ceiling)
        sys.exit(f"too expensive in a larger cloud: {', '.join(above)}" if above else 0)


if __name__ == "__main__":
    main()
