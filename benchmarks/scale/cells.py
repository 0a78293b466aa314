"""Three cells under steady load, while the database and the broker of the first cell stop responding for a time.

The cut stalls all traffic without closing connections, as a network partition does.
"""

from __future__ import annotations

import statistics
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from benchmarks import cloud, region
from benchmarks.scale import control_plane
from benchmarks.target import RequestFailed, Target
from tests.deploy.balancer import Balancer
from tests.rabbitmq import free_ports, virtual_host

CELLS = ("cell1", "cell2", "cell3")
_HEALTHY_HOST = "node2-0001"
_MAX_SECONDS = 5.0  # for a create, once the cut has been detected
_ITERATIONS_PER_SECOND = 2
_PHASES = (("Before", 30), ("Cut off, first 30 s", 30), ("Cut off, next 60 s", 60), ("Afterwards", 45))
_CREATE, _SHOW, _LIST = "Create until ACTIVE", "Show a server of another cell", "List servers"


@dataclass
class Load:
    """Users who create a server, show and list servers, and delete the new one, at a steady rate.

    shown: a server in a cell that is not cut off.
    results: for each phase and operation, the seconds of each try; None if it failed.
    """

    target: Target
    shown: str
    results: dict[tuple[str, str], list[float | None]] = field(default_factory=lambda: defaultdict(list))

    def iterate(self, phase: str) -> None:
        """Do each operation once."""
        api = self.target.compute()
        self._measure(phase, _SHOW, lambda: api.call("GET", f"/servers/{self.shown}"))
        self._measure(phase, _LIST, lambda: api.call("GET", "/servers/detail?limit=20"))
        self._measure(phase, _CREATE, self._create)

    def _measure(self, phase: str, operation: str, work: Callable[[], object]) -> None:
        started, seconds = time.perf_counter(), None
        try:
            work()
            seconds = time.perf_counter() - started
        except (RequestFailed, OSError) as error:
            control_plane.log(f"{phase}: {operation}: {error}")
        self.results[phase, operation].append(seconds)

    def _create(self) -> None:
        api = self.target.compute()
        path = f"/servers/{cloud.boot(api, self.target, 'load')}"
        server: dict[str, Any] = {}

        def is_built() -> bool:
            status, _, _ = api.send("GET", path)
            server.update(api.call("GET", path)["server"] if status == 200 else {})
            return server.get("status") in ("ACTIVE", "ERROR")

        cloud.wait_until(is_built, shortest=0.1)
        api.send("DELETE", path)
        if server["status"] == "ERROR":
            raise RequestFailed(server["fault"]["message"])

    def format_table(self) -> str:
        """Format the median and the longest time of each operation, and the number of failures."""
        operations = (_CREATE, _SHOW, _LIST)
        lines = [f"| Phase | {' | '.join(operations)} |", "|---|---|---|---|"]
        for phase, _ in _PHASES:
            columns = [_summarize(self.results[phase, operation]) for operation in operations]
            lines.append(f"| {phase} | {' | '.join(columns)} |")
        return "\n".join(lines)


def _summarize(tries: list[float | None]) -> str:
    times = [seconds for seconds in tries if seconds is not None]
    text = f"{statistics.median(times):.2f} s; {max(times):.1f} s" if times else "none"
    return f"{text}; {len(tries) - len(times)} of {len(tries)} failed"


def run(directory: Path, hosts: int) -> list[str]:
    """Run the scenario with this many hosts per cell, print its table, and return the failed checks."""
    with ExitStack() as stack:
        proxies: list[Balancer] = []

        def through_proxy(url: str) -> str:
            port = urlsplit(url).port or 0
            if port not in ports:
                proxies.append(Balancer(ports.setdefault(port, free_ports(1)[0]), [port]))
                proxies[-1].start()
                stack.callback(proxies[-1].stop)
            return url.replace(f":{port}/", f":{ports[port]}/")

        ports: dict[int, int] = {}
        region_broker = stack.enter_context(virtual_host())
        brokers = {cell: stack.enter_context(virtual_host()) for cell in CELLS}
        brokers[CELLS[0]] = through_proxy(brokers[CELLS[0]])
        deployment = stack.enter_context(
            control_plane.create(
                directory, region_broker, brokers, lambda name, url: through_proxy(url) if name == CELLS[0] else url
            )
        )
        stack.callback(lambda: [proxy.mend(forget=False) for proxy in proxies])
        control_plane.start(deployment.processes.values())
        target = region.log_in_to(deployment, deployment.processes.values())
        for number, url in enumerate(brokers.values(), 1):  # so that Placement lists the first cell's hosts first
            control_plane.start([deployment.agent(number, url, hosts)])
            cloud.wait_until(lambda total=hosts * number: region.count_usable_hosts(target) == total, shortest=1.0)
        load = Load(target, _create_in_healthy_cell(target))
        _apply(load, proxies)
        print(f"{len(CELLS)} cells of {hosts:,} hosts. Median; maximum; failures:\n\n{load.format_table()}\n")
        return _check(load)


def _create_in_healthy_cell(target: Target) -> str:
    api = target.compute()
    body = {"name": "shown", "flavorRef": target.flavor, "imageRef": target.image, "networks": "none"}
    server = api.call("POST", "/servers", {"server": body | {"host": _HEALTHY_HOST}})["server"]["id"]
    cloud.wait_until_active(api, "shown", 1)
    return str(server)


def _apply(load: Load, proxies: list[Balancer]) -> None:
    """Start iterations at a steady rate through all phases, however long the earlier ones take."""
    with ThreadPoolExecutor(400) as pool:
        started = []
        for phase, seconds in _PHASES:
            control_plane.log(phase)
            for proxy in proxies:
                proxy.cut() if phase.startswith("Cut") else proxy.mend(forget=phase == _PHASES[-1][0])
            for _ in range(seconds * _ITERATIONS_PER_SECOND):
                started.append(pool.submit(load.iterate, phase))
                time.sleep(1 / _ITERATIONS_PER_SECOND)
    for future in started:
        future.result()


def _check(load: Load) -> list[str]:
    """Only creates that begin as the cell is cut off, or just before, may fail: they may be scheduled to that cell."""
    failures = [
        f"{phase}: {operation}: {tries.count(None)} failures"
        for (phase, operation), tries in load.results.items()
        if None in tries and (operation != _CREATE or phase not in (_PHASES[0][0], _PHASES[1][0]))
    ]
    if (slowest := max(filter(None, load.results[_PHASES[2][0], _CREATE]), default=0)) > _MAX_SECONDS:
        failures.append(f"a create took {slowest:.0f} s while the cell was cut off")
    if down := [row for row in control_plane.list_compute_services(load.target) if row["state"] != "up"]:
        failures.append(f"{len(down)} hosts are down at the end")
    return failures
