"""Benchmarks a whole cloud through its HTTP API: Kilonova and, optionally, a peer cloud for comparison.

`python -m benchmarks.cloud` starts Kilonova in a temporary directory; `--peer-openrc FILE` also measures a running
cloud in the same way and prints ratios. Clients are separate processes, so that the client's GIL is not the bottleneck.
`foreign` is the number of cores that were busy with other work: if it is not near 0, compare CPU time, not seconds.
"""

from __future__ import annotations

import argparse
import json
import multiprocessing
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Protocol, TypeVar

from benchmarks import process, report
from benchmarks.target import Api, RequestFailed, Target, log_in, read_machine_cpu, read_openrc, read_pids

Figures = dict[str, Any]
T = TypeVar("T")
TIMEOUT = 300.0  # seconds for a batch of servers to become ACTIVE or be deleted


# -- measuring ------------------------------------------------------------------------------------------------------


class Metered(Protocol):
    """A benchmark target that reports the CPU seconds used by its processes."""

    def cpu(self) -> float: ...


@contextmanager
def measure_usage(target: Metered) -> Iterator[Figures]:
    """Measure the block; the yielded dictionary is filled in when it ends.

    seconds: wall-clock time. cpu: the target's CPU seconds. foreign: cores busy with anything but the target and the
    benchmark.
    """
    figures: Figures = {}
    before, cpu, ours = read_machine_cpu()[0], target.cpu(), _get_own_cpu()
    started = time.perf_counter()
    yield figures
    figures["seconds"] = time.perf_counter() - started
    figures["cpu"] = target.cpu() - cpu
    rest = read_machine_cpu()[0] - before - figures["cpu"] - (_get_own_cpu() - ours)
    figures["foreign"] = round(max(0.0, rest) / figures["seconds"], 2)


def _get_own_cpu() -> float:
    times = os.times()
    return float(sum(times[:4]))


def run_concurrently(clients: int, work: Callable[[int], list[T]]) -> list[T]:
    """Run `work(number)` in `clients` concurrent processes, and return their concatenated results."""
    if clients == 1:
        return work(0)
    context = multiprocessing.get_context("fork")
    queue = context.SimpleQueue()

    def run(number: int) -> None:
        try:
            queue.put(work(number))
        except Exception as error:
            queue.put(repr(error))

    children = [context.Process(target=run, args=(number,), daemon=True) for number in range(clients)]
    for child in children:
        child.start()
    results = [queue.get() for _ in children]
    for child in children:
        child.join()
    for result in results:
        if isinstance(result, str):
            raise RuntimeError(result)
    return [item for result in results for item in result]


def percentile(values: list[float], percent: int, digits: int = 1) -> float:
    """Return a percentile of durations given in seconds, converted to milliseconds."""
    ordered = sorted(values)
    return round(ordered[min(len(ordered) - 1, len(ordered) * percent // 100)] * 1000, digits)


# -- servers --------------------------------------------------------------------------------------------------------


def boot(api: Api, target: Target, name: str, count: int = 1, networks: Any = "none") -> str:
    """Create `count` servers with one POST, and return the id of the first."""
    server: Figures = {"name": name, "flavorRef": target.flavor, "imageRef": target.image, "networks": networks}
    if count > 1:
        server |= {"min_count": count, "max_count": count}
    return str(api.call("POST", "/servers", {"server": server})["server"]["id"])


def list_server_ids(api: Api, query: str) -> list[str]:
    """Return the ids of up to 1,000 servers that match a query string."""
    return [server["id"] for server in api.call("GET", f"/servers?limit=1000&{query}")["servers"]]


def wait_until(condition: Callable[[], bool], shortest: float = 0.005) -> float:
    """Poll until a condition is true, and return the seconds that took. Raises TimeoutError after `TIMEOUT`.

    Each pause is nine times as long as the poll, within `shortest` and two seconds.
    """
    started = time.perf_counter()
    while True:
        polled_at = time.perf_counter()
        if condition():
            return time.perf_counter() - started
        if polled_at - started > TIMEOUT:
            raise TimeoutError("the servers are not as they should be")
        time.sleep(min(2.0, max(shortest, 9 * (time.perf_counter() - polled_at))))


def wait_until_active(api: Api, prefix: str, count: int) -> None:
    """Wait until `count` servers with this name prefix are ACTIVE. Raises RuntimeError if any is in ERROR."""

    def condition() -> bool:
        if len(list_server_ids(api, f"name={prefix}&status=ACTIVE")) >= count:
            return True
        if list_server_ids(api, f"name={prefix}&status=ERROR"):
            raise RuntimeError(f"a server of {prefix} is in ERROR")
        return False

    wait_until(condition)


def _is_active(api: Api, server: str) -> bool:
    return bool(api.call("GET", f"/servers/{server}")["server"]["status"] == "ACTIVE")


def _is_deleted(api: Api, server: str) -> bool:
    return api.send("GET", f"/servers/{server}")[0] == 404


def _are_all_deleted(api: Api, prefix: str, servers: frozenset[str]) -> bool:
    return not servers & set(list_server_ids(api, f"name={prefix}"))


def delete_servers(target: Target, prefix: str, clients: int) -> Figures:
    """Delete all servers with this name prefix from concurrent clients; return the rate and the CPU per delete."""
    api = target.compute()
    deleted = 0
    total: Figures = {"seconds": 0.0, "cpu": 0.0, "foreign": 0.0}
    while found := list_server_ids(api, f"name={prefix}"):
        deleted += len(found)

        def work(number: int, found: list[str] = found) -> list[float]:
            client, durations = target.compute(), []
            for server in found[number::clients]:
                started = time.perf_counter()
                status, _, body = client.send("DELETE", f"/servers/{server}")
                if status not in (204, 404):
                    raise RequestFailed(f"DELETE {server}: {status} {body[:300]!r}")
                durations.append(time.perf_counter() - started)
            return durations

        with measure_usage(target) as meter:
            run_concurrently(clients, work)
            wait_until(partial(_are_all_deleted, api, prefix, frozenset(found)))
        total = {key: total[key] + meter[key] for key in ("seconds", "cpu")} | {"foreign": meter["foreign"]}
    if not deleted:
        return {}
    return {
        "delete_per_s": round(deleted / total["seconds"], 2),
        "delete_cpu_ms": round(total["cpu"] / deleted * 1000, 1),
        "foreign": total["foreign"],
    }


# -- sections -------------------------------------------------------------------------------------------------------


def measure_idle(target: Target, seconds: float) -> Figures:
    """Measure the resident memory and CPU usage of an idle cloud."""
    with measure_usage(target) as meter:
        time.sleep(seconds)
    used = meter["cpu"] / meter["seconds"] * 100
    return {"idle_cpu_percent": round(used, 2), "rss_mb": round(target.rss()), "foreign": meter["foreign"]}


def measure_single(target: Target, count: int, networks: Any) -> Figures:
    """Measure the latency of creating, activating and deleting servers one at a time from a single client."""
    api = target.compute()
    post: list[float] = []
    active: list[float] = []
    gone: list[float] = []
    for number in range(count + 2):
        started = time.perf_counter()
        server = boot(api, target, f"single-{number}", networks=networks)
        answered = time.perf_counter()
        wait_until(partial(_is_active, api, server))
        running = time.perf_counter()
        api.send("DELETE", f"/servers/{server}")
        wait_until(partial(_is_deleted, api, server))
        if number >= 2:  # the first ones warm caches
            post.append(answered - started)
            active.append(running - started)
            gone.append(time.perf_counter() - running)
    return {
        "post_p50_ms": percentile(post, 50),
        "post_p99_ms": percentile(post, 99),
        "active_p50_ms": percentile(active, 50),
        "gone_p50_ms": percentile(gone, 50),
    }


def measure_burst(target: Target, count: int, clients: int, networks: Any) -> Figures:
    """Measure creating `count` servers from concurrent clients, one POST each, and then deleting them."""
    prefix = f"burst{clients}"

    def work(number: int) -> list[float]:
        api, durations = target.compute(), []
        for index in range(number, count, clients):
            started = time.perf_counter()
            boot(api, target, f"{prefix}-{index}", networks=networks)
            durations.append(time.perf_counter() - started)
        return durations

    with measure_usage(target) as meter:
        post = run_concurrently(clients, work)
        wait_until_active(target.compute(), prefix, count)
    figures = {
        "per_s": round(count / meter["seconds"], 2),
        "cpu_ms": round(meter["cpu"] / count * 1000, 1),
        "post_p50_ms": percentile(post, 50),
        "post_p99_ms": percentile(post, 99),
        "foreign": meter["foreign"],
    }
    deleted = delete_servers(target, prefix, clients)
    return deleted | figures


def measure_multi_create(target: Target, count: int, networks: Any) -> Figures:
    """Measure a single POST for `count` servers, until all are ACTIVE."""
    api = target.compute()
    with measure_usage(target) as meter:
        boot(api, target, "multi", count, networks)
        wait_until_active(api, "multi", count)
    delete_servers(target, "multi", 8)
    return {
        "active_s": round(meter["seconds"], 2),
        "cpu_ms": round(meter["cpu"] / count * 1000, 1),
        "foreign": meter["foreign"],
    }


def measure_reads(target: Target, servers: int, seconds: float, networks: Any) -> Figures:
    """Measure listing servers, showing a server and listing flavors, in a cloud with `servers` servers."""
    api = target.compute()
    while (have := len(list_server_ids(api, "name=fill"))) < servers:
        batch, count = f"fill{have}-", min(20, servers - have)
        boot(api, target, batch, count, networks)
        wait_until_active(api, batch, count)
    ids = list_server_ids(api, "name=fill")
    figures: Figures = {}
    for name, path in (
        ("detail", "/servers/detail?limit=1000"),
        ("list", "/servers?limit=1000"),
        ("show", f"/servers/{ids[0]}"),
        ("flavors", "/flavors/detail"),
    ):
        api.call("GET", path)
        durations: list[float] = []
        with measure_usage(target) as meter:
            while sum(durations) < seconds:
                started = time.perf_counter()
                api.call("GET", path)
                durations.append(time.perf_counter() - started)
        figures[f"{name}_p50_ms"] = percentile(durations, 50)
        figures[f"{name}_cpu_ms"] = round(meter["cpu"] / len(durations) * 1000, 1)
        figures["foreign"] = meter["foreign"]
    for name, paths in (("show8", [f"/servers/{server}" for server in ids]), ("flavors8", ["/flavors/detail"])):
        figures[f"{name}_per_s"] = _measure_request_rate(target, paths, 8, seconds)
    delete_servers(target, "fill", 8)
    return figures


def _measure_request_rate(target: Target, paths: list[str], clients: int, seconds: float) -> float:
    """Return the GET requests per second that concurrent clients achieve on these paths."""

    def work(number: int) -> list[float]:
        api = target.compute()
        durations: list[float] = []
        end = time.perf_counter() + seconds
        while (started := time.perf_counter()) < end:
            api.call("GET", paths[(number + clients * len(durations)) % len(paths)])
            durations.append(time.perf_counter() - started)
        return durations

    started = time.perf_counter()
    return round(len(run_concurrently(clients, work)) / (time.perf_counter() - started), 1)


SECTIONS: dict[str, Callable[[Target, argparse.Namespace], Figures]] = {
    "idle": lambda target, args: measure_idle(target, args.idle),
    "single": lambda target, args: measure_single(target, args.singles, args.networks),
    "burst1": lambda target, args: measure_burst(target, args.burst // 2, 1, args.networks),
    "burst8": lambda target, args: measure_burst(target, args.burst, 8, args.networks),
    "multi50": lambda target, args: measure_multi_create(target, 50, args.networks),
    "reading": lambda target, args: measure_reads(target, args.servers, args.seconds, args.networks),
}


def run_sections(target: Target, args: argparse.Namespace) -> Figures:
    """Run the selected benchmark sections against one cloud, and return the median figures of each."""
    figures: Figures = {}
    for name in args.sections:
        _log(f"{target.name}: {name}")
        times = 1 if name in ("idle", "reading") else args.runs
        try:
            runs = [SECTIONS[name](target, args) for _ in range(times)]
        except (OSError, RuntimeError, TimeoutError, RequestFailed) as error:  # go on with the other sections
            _log(f"  {target.name} failed: {error}")
            delete_servers(target, ".", 8)
            continue
        figures[name] = {key: round(statistics.median(run[key] for run in runs), 2) for key in runs[0]}
        _log(f"  {figures[name]}")
    figures["after"] = {"rss_mb": round(target.rss())}
    return figures


# -- Kilonova -------------------------------------------------------------------------------------------------------


def benchmark_kilonova(args: argparse.Namespace) -> Figures:
    """Start Kilonova and benchmark it, including its first start, a restart, and starts with many hosts."""
    figures: Figures = {}
    with tempfile.TemporaryDirectory() as directory:
        with process.run_cloud(Path(directory), args.hosts) as cloud:
            target = log_in("kilonova", cloud.login, [cloud.pid])
            api = target.compute()
            started = time.perf_counter()
            server = boot(api, target, "first")
            wait_until(partial(_is_active, api, server))
            first = time.perf_counter() - started
            figures["start"] = {"ready_s": cloud.ready_s, "first_active_s": round(cloud.ready_s + first, 2)}
            delete_servers(target, "first", 1)
            figures |= run_sections(target, args)
        with process.run_cloud(Path(directory), args.hosts) as cloud:
            figures["start"]["again_s"] = cloud.ready_s
    _log(f"kilonova: start {figures['start']}")
    for hosts in args.many:
        figures[f"hosts {hosts}"] = _measure_many_hosts(hosts, args.idle)
        _log(f"  {hosts} hosts: {figures[f'hosts {hosts}']}")
    return figures


def _measure_many_hosts(hosts: int, seconds: float) -> Figures:
    """Measure first start, restart and idle cost of a cloud with many hosts."""
    with tempfile.TemporaryDirectory() as directory:
        with process.run_cloud(Path(directory), hosts) as cloud:
            target = log_in("kilonova", cloud.login, [cloud.pid])
            first = {"ready_s": cloud.ready_s, "known_s": round(wait_until_idle(target, cloud.started_at), 1)}
        with process.run_cloud(Path(directory), hosts) as cloud:
            target = log_in("kilonova", cloud.login, [cloud.pid])
            wait_until_idle(target)
            return first | {"again_s": cloud.ready_s} | measure_idle(target, seconds)


def wait_until_idle(target: Target, since: float = 0.0) -> float:
    """Wait until the cloud uses under a fifth of a core for two seconds, as it does once its hosts are registered.

    Returns the seconds from `since`, a value of `time.perf_counter`, until it became idle.
    """
    busy_until = time.perf_counter()
    while time.perf_counter() - busy_until < 2:
        before = target.cpu()
        time.sleep(0.25)
        if target.cpu() - before >= 0.05:
            busy_until = time.perf_counter()
    return busy_until - since


def benchmark_running_cloud(name: str, login: Path, pids: Path | None, args: argparse.Namespace) -> Figures:
    """Benchmark a cloud that is already running, given its openrc file."""
    return run_sections(log_in(name, read_openrc(login), read_pids(pids or login.parent / "run")), args)


def _log(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)


def main() -> None:
    """Run the benchmark and print the table of results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--peer-openrc", type=Path, metavar="FILE", help="OS_* of an administrator of the cloud to compare with")
    add("--peer-pids", type=Path, metavar="DIR", help="the peer's *.pid files (default: run/ beside its openrc)")
    add("--openrc", type=Path, metavar="FILE", help="measure a Kilonova that runs already, with run/*.pid beside it")
    add("--hosts", type=int, default=40, help="simulated hypervisors (default %(default)s)")
    add("--many", type=int, nargs="*", default=[1000, 10000], help="host counts for start-up tests (%(default)s)")
    add("--sections", nargs="*", choices=list(SECTIONS), default=list(SECTIONS), help="sections to run (default: all)")
    add("--runs", type=int, default=3, help="runs of each section; medians are shown (default %(default)s)")
    add("--singles", type=int, default=20)
    add("--burst", type=int, default=100, help="servers created in a burst (default %(default)s)")
    add("--servers", type=int, default=1000, help="servers during the read benchmarks (default %(default)s)")
    add("--seconds", type=float, default=5.0, help="seconds for each read benchmark (default %(default)s)")
    add("--idle", type=float, default=10.0, help="seconds for the idle measurement (default %(default)s)")
    add("--networks", choices=("none", "auto"), default="none", help="networks of new servers (default %(default)s)")
    add("--json", type=Path, metavar="FILE", help="also write the results to this JSON file")
    args = parser.parse_args()
    figures = {
        "kilonova": benchmark_running_cloud("kilonova", args.openrc, None, args)
        if args.openrc
        else benchmark_kilonova(args)
    }
    if args.peer_openrc:
        figures["peer"] = benchmark_running_cloud("peer", args.peer_openrc, args.peer_pids, args)
    if args.json:
        args.json.write_text(json.dumps(figures, indent=1) + "\n")
    print(report.format_table(figures))


if __name__ == "__main__":
    main()
