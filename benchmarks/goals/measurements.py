"""The measurements of `benchmarks.goals`, each of one cloud for one round."""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from benchmarks import cloud, process, region
from benchmarks.goals.report import Round
from benchmarks.target import MICROVERSION, Target, log_in

CLIENTS, FLAVORS, READ_SECONDS = 8, 10, 3


def prepare(target: Target) -> str:
    """Give a cloud `FLAVORS` flavors and a server to show, and return the server's path."""
    api = target.compute()
    for number in range(len(api.call("GET", "/flavors")["flavors"]), FLAVORS):
        api.call("POST", "/flavors", {"flavor": {"name": f"bench-{number}", "vcpus": 1, "ram": 64, "disk": 0}})
    server = cloud.boot(api, target, "shown")
    cloud.wait_until_active(api, "shown", 1)
    return f"/servers/{server}"


def measure_burst(target: Target, servers: int) -> Round:
    """Create servers without a port from `CLIENTS` clients, and delete them."""
    figures = cloud.measure_burst(target, servers, CLIENTS, "none")
    return {name: figures[name] for name in ("per_s", "cpu_ms", "delete_per_s", "post_p99_ms")}


def measure_rate(target: Target, path: str, clients: int = CLIENTS) -> float:
    """Return the responses per second to GET requests. Raises RuntimeError if any fails."""
    headers = ["-H", f"X-Auth-Token: {target.token}", "-H", f"OpenStack-API-Version: compute {MICROVERSION}"]
    options = ["--threads=1", f"--connections={clients}", f"--duration={READ_SECONDS}s", "--timeout=60s"]
    text = subprocess.check_output(["wrk", *options, *headers, target.compute_url + path], text=True)
    rate = re.search(r"Requests/sec:\s+(\S+)", text)
    if rate is None or "Non-2xx" in text:
        raise RuntimeError(f"GET {path} has failed in {target.name}: {text}")
    return float(rate[1])


def measure_reads(target: Target, server: str) -> Round:
    """Show a server, and list the flavors."""
    return {"show_per_s": measure_rate(target, server), "flavors_per_s": measure_rate(target, "/flavors/detail")}


def restrict_cores(target: Target, cores: Collection[int]) -> None:
    """Let all threads of a cloud's one process, and those that they start, run only on these cores."""
    for thread in Path(f"/proc/{target.roots[0]}/task").iterdir():
        with suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), cores)


def measure_start(environment: Mapping[str, str]) -> Round:
    """Start a new all-in-one cloud, until it is ready. environment: selects the release."""
    with tempfile.TemporaryDirectory() as name, process.run_cloud(Path(name), 4, environment=environment) as started:
        return {"seconds": started.ready_s}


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
