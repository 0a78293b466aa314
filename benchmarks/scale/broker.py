"""Hosts that each have their own agent and broker connections, as real hosts do, while the broker restarts.

Before the restart, it measures what an idle host and a server cost, for the sizing table.
"""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from benchmarks import cloud, region, servers
from benchmarks.scale import control_plane, sizing
from benchmarks.target import Target, list_process_tree
from tests.deploy.deployment import Deployment
from tests.rabbitmq import KillableBroker
from tests.support.processes import Process

_AGENTS_PER_PROCESS = 125
_IDLE_SECONDS = 60  # the period of the reconcilers
_SERVERS = 100
_FEW_HOSTS = 8  # while operations are measured, because the heartbeats of all hosts would hide their cost
_RECOVERY_TIMEOUT = 600.0  # seconds


def run(directory: Path, hosts: int) -> list[str]:
    """Run the scenario with this many hosts, print its figures, and return the failed checks."""
    with ExitStack() as stack:
        broker = KillableBroker()
        stack.callback(broker.remove)
        broker.start()
        deployment = stack.enter_context(control_plane.create(directory, broker.url, {"cell1": broker.url}))
        control_plane.start(deployment.processes.values())
        target = region.log_in_to(deployment, deployment.processes.values())
        empty = _count_objects(broker)
        few = min(hosts, _FEW_HOSTS)
        _start_agents(deployment, target, 0, few)
        created, deleted = _measure_operations(target, broker)
        _start_agents(deployment, target, few, hosts)
        idle = _measure_rates(target, broker, _IDLE_SECONDS)
        costs = sizing.Costs({name: rate * 60 / hosts for name, rate in idle.items()}, created, deleted)
        objects = {name: (count - empty[name]) / hosts for name, count in _count_objects(broker).items()}
        print(sizing.format_tables(objects, costs), end="\n\n")
        print(f"The five processes of the control plane have {servers.count_connections()} database connections.\n")
        return _restart(target, broker, hosts)


def _start_agents(deployment: Deployment, target: Target, start: int, end: int) -> None:
    """Start the agents with the numbers from `start` to before `end`, and wait until their hosts are usable."""
    control_plane.log(f"Starting {end - start} agents")
    command = [sys.executable, "-m", "benchmarks.scale.agents", str(deployment.config)]
    counts = {first: min(_AGENTS_PER_PROCESS, end - first) for first in range(start, end, _AGENTS_PER_PROCESS)}
    processes = [
        Process(f"agents-{first}", [str(first), str(count)], deployment.directory, command)
        for first, count in counts.items()
    ]
    deployment.processes |= {process.name: process for process in processes}
    control_plane.start(processes, within=end + 60)
    cloud.wait_until(lambda: region.count_usable_hosts(target) == end, shortest=1.0)


def _count_objects(broker: KillableBroker) -> dict[str, float]:
    lengths = "{length(rabbit_networking:connections()), rabbit_amqqueue:count()}."
    connections, queues = map(int, re.findall(r"\d+", broker.control("eval", lengths)))
    memory = sum(process.rss for process in list_process_tree([broker.pid]))
    return {"Broker connections": connections, "Queues": queues, "Broker memory, MB": memory}


def _read_counters(target: Target, broker: KillableBroker) -> dict[str, float]:
    published = re.findall(
        r"messages_received_total => (\d+)", broker.control("eval", "rabbit_global_counters:overview().")
    )
    database = servers.count_statements()
    return {
        "Statements": database["statements"],
        "Commits": database["commits"],
        "Messages": sum(map(int, published)),
        "Control plane CPU, ms": target.cpu() * 1000,
        "Broker CPU, ms": sum(process.cpu for process in list_process_tree([broker.pid])) * 1000,
        "Database CPU, ms": sum(process.cpu for process in list_process_tree(servers.find_processes("mariadbd")))
        * 1000,
        "seconds": time.perf_counter(),
    }


def _measure(target: Target, broker: KillableBroker, work: Callable[[], object]) -> dict[str, float]:
    before = _read_counters(target, broker)
    work()
    return {name: value - before[name] for name, value in _read_counters(target, broker).items()}


def _measure_rates(target: Target, broker: KillableBroker, seconds: float) -> dict[str, float]:
    """Measure the costs per second while no user sends requests."""
    idle = _measure(target, broker, lambda: time.sleep(seconds))
    return {name: value / idle["seconds"] for name, value in idle.items() if name != "seconds"}


def _measure_operations(target: Target, broker: KillableBroker) -> list[dict[str, float]]:
    """Measure the costs of creating and of deleting a server, without the idle cost."""

    def create() -> None:
        api = target.compute()
        for number in range(_SERVERS):
            cloud.boot(api, target, f"sizing-{number}")
        cloud.wait_until_active(api, "sizing", _SERVERS)

    cloud.measure_burst(target, 16, 1, "none")
    rates = _measure_rates(target, broker, 10)
    totals = [_measure(target, broker, work) for work in (create, lambda: cloud.delete_servers(target, "sizing", 1))]
    return [{name: (used[name] - rate * used["seconds"]) / _SERVERS for name, rate in rates.items()} for used in totals]


def _restart(target: Target, broker: KillableBroker, hosts: int) -> list[str]:
    """Kill and start the broker, and watch the hosts until each has sent a heartbeat and consumes its queue again."""
    control_plane.log("Restarting the broker")
    broker.kill()
    killed_at = time.perf_counter()

    def start() -> tuple[float, datetime]:
        broker.start()
        return time.perf_counter() - killed_at, datetime.now(UTC).replace(tzinfo=None)

    down: set[str] = set()
    reporting, longest = 0, 0.0
    with ThreadPoolExecutor(1) as pool:
        started = pool.submit(start)
        while reporting < hosts and time.perf_counter() - killed_at < _RECOVERY_TIMEOUT:
            time.sleep(2)
            services, now = control_plane.list_compute_services(target), datetime.now(UTC).replace(tzinfo=None)
            seen = [datetime.fromisoformat(service["updated_at"]) for service in services]
            down |= {service["host"] for service in services if service["state"] != "up"}
            longest = max(longest, (now - min(seen)).total_seconds())
            reporting = sum(moment > started.result()[1] for moment in seen) if started.done() else 0
    recovered = time.perf_counter() - killed_at
    cloud.wait_until(lambda: _count_consuming(broker) == hosts, shortest=1.0)
    cloud.measure_burst(target, 16, 1, "none")
    print(
        f"The broker accepted connections {started.result()[0]:.0f} s after it was killed. After {recovered:.0f} s,"
        f" {reporting:,} of {hosts:,} hosts had sent a heartbeat. The oldest heartbeat was {longest:.0f} s old, and"
        f" {len(down)} hosts were shown as down. All consume their queues again, and new servers become ACTIVE.\n"
    )
    checks = ((len(down), "were shown as down"), (hosts - reporting, "have not sent a heartbeat"))
    return [f"{count} hosts {what}" for count, what in checks if count]


def _count_consuming(broker: KillableBroker) -> int:
    queues = broker.control("list_consumers", "--no-table-headers", "queue_name").split()
    return len({queue for queue in queues if queue.startswith("agent.")})
