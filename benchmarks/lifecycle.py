"""Benchmarks the CPU cost of snapshot, rebuild, shelve, resize and live migration, against a peer cloud.

Run it with `python -m benchmarks.lifecycle --peer-openrc FILE`. Each action is sent for each server. Nothing is polled
until the cloud is idle again, because a poll costs the two clouds different amounts. A cloud's idle CPU usage is
subtracted.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from benchmarks.process import run_cloud
from benchmarks.target import Api, RequestFailed, Target, log_in, read_openrc, read_pids

TARGET_RATIO: Final = 8
NAME: Final = "bench-lifecycle"
IDLE_LOAD: Final = 0.06
"""The share of a core below which a cloud has probably finished."""
Step = tuple[dict[str, Any], str]
"""An action, and the status to which it leads."""


def build_operations(image: str, flavor: str) -> dict[str, list[Step]]:
    """Return the measured operations by name, each as a list of (action, resulting status).

    flavor: the flavor to resize to, which the servers must not have yet.
    """
    return {
        "snapshot": [({"createImage": {"name": NAME}}, "ACTIVE")],
        "rebuild": [({"rebuild": {"imageRef": image}}, "ACTIVE")],
        "shelve + unshelve": [({"shelve": None}, "SHELVED_OFFLOADED"), ({"unshelve": None}, "ACTIVE")],
        "resize + confirm": [({"resize": {"flavorRef": flavor}}, "VERIFY_RESIZE"), ({"confirmResize": None}, "ACTIVE")],
        "live migration": [({"os-migrateLive": {"host": None, "block_migration": "auto"}}, "ACTIVE")],
    }


def _measure_load(target: Target, seconds: float = 1.0) -> float:
    before = target.cpu()
    time.sleep(seconds)
    return (target.cpu() - before) / seconds


def _wait_for_status(target: Target, status: str) -> float:
    """Wait until all servers have the status and no task state; return the CPU seconds that polling cost.

    Raises RequestFailed if a server goes to ERROR or the wait times out.
    """
    polling_cpu = 0.0
    for _ in range(600):
        if _measure_load(target) < IDLE_LOAD:
            before = target.cpu()
            servers = target.compute().call("GET", f"/servers/detail?name={NAME}")["servers"]
            polling_cpu += target.cpu() - before
            if faults := [server.get("fault") for server in servers if server["status"] == "ERROR"]:
                raise RequestFailed(f"{target.name}: {faults[0]}")
            if all((server["status"], server["OS-EXT-STS:task_state"]) == (status, None) for server in servers):
                return polling_cpu
    raise RequestFailed(f"{target.name}: the servers do not become {status}")


def _measure_action(target: Target, servers: Sequence[str], step: Step, idle: float) -> float:
    """Run an action on all servers, and return the CPU milliseconds per server. Raises RequestFailed if it fails."""
    (action, status), api = step, target.compute()
    before, started = target.cpu(), time.monotonic()
    for server in servers:
        api.call("POST", f"/servers/{server}/action", action)
    polling_cpu = _wait_for_status(target, status)
    used = target.cpu() - before - polling_cpu - idle * (time.monotonic() - started)
    for server in servers:
        if api.call("GET", f"/servers/{server}/os-instance-actions?limit=1")["instanceActions"][0]["message"]:
            raise RequestFailed(f"{target.name}: {action} has failed for server {server}")
    return 1000 * used / len(servers)


@contextmanager
def _create_servers(target: Target, count: int, network: bool) -> Iterator[list[str]]:
    """Create active servers and a second flavor for the block; delete them and their snapshots afterwards."""
    api, images = target.compute(), Api(target.urls["image"], target.token)
    private = Api(target.urls["network"], target.token).call("GET", "/v2.0/networks?name=private")["networks"][0]
    api.call("POST", "/flavors", {"flavor": {"id": NAME, "name": NAME, "vcpus": 1, "ram": 128, "disk": 0}})
    networks = [{"uuid": private["id"]}] if network else "none"
    body = {"server": {"name": NAME, "flavorRef": target.flavor, "imageRef": target.image, "networks": networks}}
    server_ids = [api.call("POST", "/servers", body)["server"]["id"] for _ in range(count)]
    try:
        _wait_for_status(target, "ACTIVE")
        yield server_ids
    finally:
        for path in (*(f"/servers/{server}" for server in server_ids), f"/flavors/{NAME}"):
            target.compute().call("DELETE", path)
        for image in images.call("GET", f"/v2/images?name={NAME}&limit=1000")["images"]:
            images.call("DELETE", f"/v2/images/{image['id']}")


def measure(target: Target, count: int, runs: int, network: bool) -> dict[str, float]:
    """Return the CPU milliseconds per server of each operation, as the median of the runs."""
    costs: dict[str, list[float]] = {}
    with _create_servers(target, count, network) as servers:
        idle = statistics.median(_measure_load(target, 3) for _ in range(3))
        for run in range(runs):
            for name, steps in build_operations(target.image, target.flavor if run % 2 else NAME).items():
                costs.setdefault(name, []).append(sum(_measure_action(target, servers, step, idle) for step in steps))
                print(f"{target.name}, {name}: {costs[name][-1]:.1f} ms", file=sys.stderr)
    return {name: statistics.median(samples) for name, samples in costs.items()}


def main() -> int:
    """Print the table of results. Return 1 if Kilonova is not at least `TARGET_RATIO` times cheaper than the peer."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.lifecycle", description=__doc__)
    parser.add_argument("--peer-openrc", type=Path, help="openrc of the peer cloud, with its run/*.pid beside it")
    parser.add_argument("--servers", type=int, default=10)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--network", action="store_true", help="give each server a port in the network private")
    args = parser.parse_args()
    size = args.servers, args.runs, args.network
    ranges = ("--private-cidr", "127.100.0.0/16", "--public-cidr", "127.101.0.0/24")
    with tempfile.TemporaryDirectory() as folder, run_cloud(Path(folder), hosts=4, options=ranges) as cloud:
        ours = measure(log_in("Kilonova", cloud.login, [cloud.pid]), *size)
    peer: dict[str, float] = {}
    if file := args.peer_openrc:
        peer = measure(log_in("peer", read_openrc(file), read_pids(file.parent / "run")), *size)
    print("| operation | Kilonova | peer | ratio |\n| --- | --- | --- | --- |")
    for name, cost in ours.items():
        beside = f"{peer[name]:,.0f} ms | {peer[name] / cost:.0f}" if peer else "– | –"
        print(f"| {name} | {cost:.0f} ms | {beside} |")
    return int(any(cost < TARGET_RATIO * ours[name] for name, cost in peer.items()))


if __name__ == "__main__":
    sys.exit(main())
