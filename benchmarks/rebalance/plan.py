"""Measures `GET /rebalance-plan` of an all-in-one cloud, over HTTP, from the request to the decoded response.

`python -m benchmarks.rebalance.plan` creates one server for each host through the API, each with a port, of one of four
flavors and on a random host. It copies the rows of these servers until the cloud has its size (`server_copies`), which
leaves a third of the hosts empty and others nearly full.
"""

from __future__ import annotations

import argparse
import random
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from benchmarks import server_copies
from benchmarks.cloud import wait_until_active, wait_until_idle
from benchmarks.process import run_cloud
from benchmarks.region import count_usable_hosts
from benchmarks.target import Api, Target, log_in
from kilonova.conf.groups.rebalance import MAX_MOVES

FLAVORS = ((1, 1024), (1, 2048), (2, 4096), (4, 8192))
"""vCPUs and MiB."""
_MEMORY_PER_COPY = 9216  # MiB of a host for the servers that are copied


@contextmanager
def _run_cloud(folder: Path, hosts: int, options: Sequence[str] = ()) -> Iterator[Target]:
    with run_cloud(
        folder / "state", hosts, options=("--config-file", str(folder / "kilonova.conf"), *options)
    ) as cloud:
        target = log_in("rebalance", cloud.login, [cloud.pid])
        while count_usable_hosts(target) < hosts:
            time.sleep(1)
        wait_until_idle(target)
        yield target


def _create_servers(target: Target, hosts: int) -> list[str]:
    api, draw, used = Api(target.compute_url, target.token, "compute 2.74"), random.Random(0), Counter[int]()
    for vcpus, ram in FLAVORS:
        flavor = {"id": f"m{ram}", "name": f"m{ram}", "vcpus": vcpus, "ram": ram, "disk": 10}
        api.call("POST", "/flavors", {"flavor": flavor})
    servers: list[str] = []
    while len(servers) < hosts:
        ram = FLAVORS[len(servers) % len(FLAVORS)][1]
        if used[host := draw.randint(1, hosts)] + ram <= _MEMORY_PER_COPY:
            used[host] += ram
            server = {"name": server_copies.NAME.format(len(servers)), "networks": "auto", "host": f"sim-{host:04d}"}
            server |= {"flavorRef": f"m{ram}", "imageRef": target.image}
            servers.append(api.call("POST", "/servers", {"server": server})["server"]["id"])
    wait_until_active(api, "grown", hosts)
    return servers


def fill(folder: Path, hosts: int, per_host: int) -> None:
    """Create a stopped cloud with `per_host` servers for each host."""
    memory_mb = _MEMORY_PER_COPY * per_host + 1024
    (folder / "kilonova.conf").write_text(f"[simulated]\nvcpus = {3 * per_host}\nmemory_mb = {memory_mb}\n")
    with _run_cloud(
        folder, hosts, ("--private-cidr", server_copies.NETWORK, "--public-cidr", "127.64.0.0/16")
    ) as target:
        network = Api(target.urls["network"], target.token)
        network.call("PUT", f"/v2.0/quotas/{target.project}", {"quota": {"port": -1}})
        before = server_copies.read_totals(folder / "state")
        servers = _create_servers(target, hosts)
        wait_until_idle(target)
    server_copies.add_copies(folder / "state", servers, per_host - 1, before)


def measure(target: Target, goal: str, max_moves: int, runs: int) -> str:
    """Request a plan several times, and return a row of the table with the median and the longest time."""
    api, walls, cpus = Api(target.compute_url.partition("/compute")[0] + "/scheduler", target.token, ""), [], []
    for _ in range(runs):
        wall, cpu = time.perf_counter(), target.cpu()
        plan = api.call("GET", f"/rebalance-plan?goal={goal}&max_moves={max_moves}")["plan"]
        walls.append(time.perf_counter() - wall)
        cpus.append(target.cpu() - cpu)
    statuses = Counter(server["status"] for server in plan["servers"])
    loads = ([host[when] for host in plan["hosts"]] for when in ("before", "after"))
    effect = " → ".join(f"{min(row):.0%} to {max(row):.0%}, {row.count(0)} empty" for row in loads)
    times = f"{median(walls):.1f} | {max(walls):.1f} | {median(cpus):.1f}"
    return f"| {goal} | {max_moves} | {statuses['waiting']} | {statuses['stays']} | {effect} | {times} |"


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--hosts", type=int, choices=range(2, 1001), metavar="2..1000", default=1000)
    parser.add_argument("--servers-per-host", type=int, choices=range(2, 101), metavar="2..100", default=20)
    parser.add_argument("--runs", type=int, choices=range(1, 101), metavar="1..100", default=5)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        fill(Path(directory), args.hosts, args.servers_per_host)
        with _run_cloud(Path(directory), args.hosts) as target:
            print(
                "| goal | max moves | moves | cannot move | loads | median s | longest s | CPU s |\n"
                + "| --- " * 8
                + "|"
            )
            for max_moves in (100, MAX_MOVES):
                for goal in ("spread", "pack"):
                    print(measure(target, goal, max_moves, args.runs), flush=True)


if __name__ == "__main__":
    main()
