"""Compares the start of `kilonova up`, and `kilonova status`, with those of an earlier release."""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path

from benchmarks import cloud, process, region, servers
from benchmarks.goals.report import Round, compare, format_table, run_in_turns
from benchmarks.target import Api, issue_token, log_in
from tools import released

RELEASE, HOSTS, MANY_HOSTS = "9cb1806", 4, 10_000
_ROWS = (
    ("First start, s", "first", 3),
    ("Restart, s", "restart", 3),
    ("First start until a server with a port is ACTIVE, s", "active", 1),
    ("`kilonova status`, s", "status", 3),
)


def boot_first_server(login: Mapping[str, str]) -> None:
    """Log in, find a flavor, an image and the private network, create a server, and wait until it is ACTIVE."""
    url = login["OS_AUTH_URL"].removesuffix("/identity")
    api = Api(url, issue_token(f"{url}/identity/v3", dict(login))[0])
    server = {
        "name": "first",
        "flavorRef": api.call("GET", "/compute/v2.1/flavors?minRam=512")["flavors"][0]["id"],
        "imageRef": api.call("GET", "/image/v2/images")["images"][0]["id"],
        "networks": [{"uuid": api.call("GET", "/networking/v2.0/networks?name=private")["networks"][0]["id"]}],
    }
    path = f"/compute/v2.1/servers/{api.call('POST', '/compute/v2.1/servers', {'server': server})['server']['id']}"
    deadline = time.perf_counter() + cloud.TIMEOUT
    while (status := api.call("GET", path)["server"]["status"]) == "BUILD" and time.perf_counter() < deadline:
        time.sleep(0.02)
    if status != "ACTIVE":
        raise RuntimeError(f"the first server is in {status}")


def time_status(state_dir: Path, environment: Mapping[str, str]) -> float:
    """Return the seconds that `kilonova status` takes. Raises RuntimeError unless it finds the cloud healthy."""
    command = [sys.executable, "-m", "kilonova.cmd.main", "status", "--state-dir", str(state_dir)]
    started = time.perf_counter()
    output = subprocess.check_output(command, env={**os.environ, **environment}, text=True)
    seconds = time.perf_counter() - started
    if output.split()[-2:] != ["problems", "none"]:
        raise RuntimeError(f"the cloud has problems: {output}")
    return seconds


def measure_start(environment: Mapping[str, str]) -> Round:
    """Start a new cloud and its first server, ask the idle cloud for its status, and start it again.

    environment: selects the release.
    """
    with tempfile.TemporaryDirectory() as name:
        with process.run_cloud(Path(name), HOSTS, environment=environment) as started:
            boot_first_server(started.login)
            figures = {"first": started.ready_s, "active": time.perf_counter() - started.started_at}
            cloud.wait_until_idle(log_in("Kilonova", started.login, [started.pid]))
            figures["status"] = statistics.median(time_status(Path(name), environment) for _ in range(3))
        with process.run_cloud(Path(name), HOSTS, environment=environment) as started:
            return figures | {"restart": started.ready_s}


def measure_registration(environment: Mapping[str, str], hosts: int) -> Round:
    """Start a new all-in-one cloud, until Placement has all hosts. Raises RuntimeError if some are missing."""
    with (
        tempfile.TemporaryDirectory() as name,
        process.run_cloud(Path(name), hosts, environment=environment) as started,
    ):
        target = log_in("Kilonova", started.login, [started.pid])
        seconds = cloud.wait_until_idle(target, started.started_at)
        if (found := region.count_usable_hosts(target)) != hosts:
            raise RuntimeError(f"the cloud is idle with {found} of {hosts} hosts")
        return {"seconds": seconds}


def compare_with_release(directory: Path, args: argparse.Namespace, foreign: list[float]) -> Iterator[str]:
    """Yield the table of the start of `kilonova up` beside that of an earlier release."""
    both = [released.environment_of(code) for code in (released.ROOT, released.export(RELEASE, directory / RELEASE))]
    starts = [partial(measure_start, environment) for environment in both]
    run_in_turns(1, *starts)  # compiles the modules
    with servers.watch_other_work(foreign):
        started = run_in_turns(2 * args.rounds + 1, *starts)
        registered = run_in_turns(args.rounds, *(partial(measure_registration, env, MANY_HOSTS) for env in both))
    rows = [compare(label, key, *started, goal) for label, key, goal in _ROWS]
    rows.append(compare(f"First start until {MANY_HOSTS:,} hosts are registered, s", "seconds", *registered, 1))
    yield format_table("`kilonova up`", "Now", f"Release {RELEASE}", rows)
