"""Compares a distributed Kilonova with Nova beside the same Keystone, Glance and Neutron. Each server has a port."""

from __future__ import annotations

import argparse
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from benchmarks import cloud, region, servers
from benchmarks.goals.report import Round, compare, compare_cost, format_figures, format_table, log, run_in_turns
from benchmarks.neighbours import Neighbours
from benchmarks.nova.deployment import run_nova
from benchmarks.target import Api, Target

T = TypeVar("T")
DRIVERS = {"pymysql": "PyMySQL", "mysqldb": "mysqlclient"}
CLIENTS, SERVERS, BATCH, LISTS = 8, 24, 50, 16
_OPERATIONS = {
    "create": "Create",
    "delete": "Delete",
    "batch": f"Create {BATCH} in one request, for each",
    "show": "Show",
    "list": f"List {SERVERS}",
    "show_group": "Show, with a security group of its own",
    "list_group": f"List {SERVERS}, with a security group of their own",
}
_GOALS = {"show": 4, "list": 10, "show_group": 4, "list_group": 10}
_CEILINGS = {"create": 1.2, "delete": 1.2, "batch": 1.3}
"""The most that an operation should cost, as a multiple of what Neutron needs for the ports."""


@dataclass(frozen=True, slots=True)
class Workload:
    """The operations of one cloud. network, group: the ids of a network and of a security group."""

    target: Target
    neighbours: Neighbours
    network: str
    group: str

    def measure_servers(self, count: int = SERVERS, batch: int = BATCH) -> Round:
        """Create servers from concurrent clients, read and delete them, and create `batch` servers in one request."""
        figures = self._measure("create", count, partial(self._create, count, 1))
        ids = cloud.list_server_ids(self.target.compute(), "status=ACTIVE")
        if len(ids) != count:
            raise RuntimeError(f"{len(ids)} of {count} servers of {self.target.name} are ACTIVE")
        figures |= self._measure_reads(ids, "")
        for port in self._connect().call("GET", "/ports?fields=id&device_id=" + "&device_id=".join(ids))["ports"]:
            self._connect().call("PUT", f"/ports/{port['id']}", {"port": {"security_groups": [self.group]}})
        figures |= self._measure_reads(ids, "_group")
        figures |= self._measure("delete", count, partial(self._delete, ids))
        figures |= self._measure("batch", batch, partial(self._create, 1, batch))
        ids = cloud.list_server_ids(self.target.compute(), "status=ACTIVE")
        if len(ids) != batch:
            raise RuntimeError(f"{len(ids)} of a batch of {batch} servers of {self.target.name} are ACTIVE")
        self._delete(ids)
        return figures

    def measure_ports(self) -> Round:
        """Create and delete the ports of `measure_servers` without a compute service."""

        def build_body() -> dict[str, Any]:
            device = {"device_id": str(uuid.uuid4()), "device_owner": "compute:nova", "binding:host_id": "host"}
            return {"network_id": self.network, **device}

        def create() -> None:
            _distribute(range(SERVERS), lambda _: self._connect().call("POST", "/ports", {"port": build_body()}))

        def list_ids() -> list[str]:
            return [port["id"] for port in self._connect().call("GET", "/ports?fields=id")["ports"]]

        def delete(ids: Sequence[str]) -> None:
            _distribute(ids, lambda port: self._connect().call("DELETE", f"/ports/{port}"))

        figures = self._measure("create", SERVERS, create)
        figures |= self._measure("delete", SERVERS, partial(delete, list_ids()))
        bodies = {"ports": [build_body() for _ in range(BATCH)]}
        figures |= self._measure("batch", BATCH, partial(self._connect().call, "POST", "/ports", bodies))
        delete(list_ids())
        return figures

    def _connect(self) -> Api:
        return connect_to_neutron(self.target)

    def _measure(self, name: str, count: int, work: Callable[[], object]) -> Round:
        """Do the work of `count` operations, and return the figures of one."""
        requests, shared = self.neighbours.count_requests(), self.neighbours.cpu()
        with cloud.measure_usage(self.target) as usage:
            work()
        shared, requests = self.neighbours.cpu() - shared, self.neighbours.count_requests() - requests
        own, total = usage["cpu"] / count * 1000, (usage["cpu"] + shared) / count * 1000
        sent = "; ".join(f"{number / count:.2f} {request}" for request, number in requests.most_common())
        log(
            f"{self.target.name}, {name}: {total:.0f} ms of CPU, {own:.0f} of its own, {usage['seconds']:.1f} s; {sent}"
        )
        figures = {"own": own, "cpu": total, "requests": requests.total() / count, "per_s": count / usage["seconds"]}
        return {f"{name}_{key}": value for key, value in figures.items()}

    def _measure_reads(self, ids: Sequence[str], suffix: str) -> Round:
        figures, api = {}, self.target.compute()  # each client makes its own connection
        for name, paths in (("show", [f"/servers/{one}" for one in ids] * 3), ("list", ["/servers/detail"] * LISTS)):
            figures |= self._measure(name + suffix, len(paths), partial(_distribute, paths, partial(api.call, "GET")))
        return figures

    def _create(self, requests: int, count: int) -> None:
        def boot(number: int) -> None:
            cloud.boot(self.target.compute(), self.target, f"server-{number}", count, [{"uuid": self.network}])

        _distribute(range(requests), boot)
        self._wait_for_none("status=BUILD")

    def _delete(self, ids: Sequence[str]) -> None:
        _distribute(ids, lambda server: self.target.compute().call("DELETE", f"/servers/{server}"))
        self._wait_for_none("")

    def _wait_for_none(self, query: str) -> None:
        api = self.target.compute()
        cloud.wait_until(lambda: not api.call("GET", f"/servers?limit=1&{query}")["servers"], shortest=0.25)


def _distribute(items: Sequence[T], work: Callable[[T], object]) -> None:
    """Do the work for each item, from `CLIENTS` concurrent clients."""
    clients = min(CLIENTS, len(items))
    cloud.run_concurrently(clients, lambda number: [bool(work(item)) for item in items[number::clients]])


def connect_to_neutron(target: Target) -> Api:
    """Return a new connection to the network service of a cloud."""
    return Api(target.urls["network"] + "/v2.0", target.token)


def prepare(target: Target, neighbours: Neighbours) -> Workload:
    """Create the network and the security group that all clouds use."""
    neutron = connect_to_neutron(target)
    network = neutron.call("POST", "/networks", {"network": {"name": "bench"}})["network"]["id"]
    subnet = {"network_id": network, "ip_version": 4, "cidr": "127.100.0.0/20", "enable_dhcp": False}
    neutron.call("POST", "/subnets", {"subnet": subnet})
    group = neutron.call("POST", "/security-groups", {"security_group": {"name": "bench"}})["security_group"]["id"]
    return Workload(target, neighbours, network, group)


def _measure_memory(target: Target) -> Round:
    time.sleep(3)
    return {"rss": target.rss(), "pss": target.pss()}


def compare_with_nova(directory: Path, args: argparse.Namespace, foreign: list[float]) -> Iterator[str]:
    """Yield the tables of Kilonova beside Nova and beside Neutron alone. foreign: gets the cores of other work."""
    with ExitStack() as stack:
        stack.enter_context(servers.more_connections())
        log("Installing Nova")
        nova = prepare(*stack.enter_context(run_nova(directory / "nova", args.driver)))
        started = stack.enter_context(region.run_region(directory / "region", args.driver, neighbours=nova.neighbours))
        kilonova = replace(nova, target=started)
        neutron = replace(nova, target=replace(started, name="Neutron alone", roots=()))
        for workload in (kilonova, nova):
            workload.measure_servers(2 * CLIENTS, CLIENTS)  # warms each process up
        with servers.watch_other_work(foreign):
            mine, theirs, ports = run_in_turns(
                args.rounds, kilonova.measure_servers, nova.measure_servers, neutron.measure_ports
            )
        memory = run_in_turns(1, *(partial(_measure_memory, workload.target) for workload in (kilonova, nova)))
    names = f"Kilonova, {DRIVERS[args.driver]}", f"Nova, {DRIVERS[args.driver]}"
    rows = [compare(label, f"{key}_cpu", mine, theirs, _GOALS.get(key)) for key, label in _OPERATIONS.items()]
    yield format_table("CPU with the neighbours, ms", *names, rows)
    rows = [compare_cost(_OPERATIONS[key], f"{key}_cpu", mine, ports, most) for key, most in _CEILINGS.items()]
    yield format_table("CPU with the neighbours, ms", names[0], "Neutron alone", rows)
    rows = [compare(_OPERATIONS[key], f"{key}_per_s", mine, theirs) for key in _CEILINGS]
    yield format_table("Servers per second", *names, rows)
    rows = [compare("Resident", "rss", *memory, 3), compare("Proportional set size", "pss", *memory)]
    yield format_table("Idle memory without the neighbours, MB", *names, rows)
    columns = {
        f"{name}: {label}": (figures, key)
        for name, figures in (("Kilonova", mine), ("Nova", theirs))
        for label, key in (("own CPU, ms", "_own"), ("requests", "_requests"))
    }
    yield format_figures("Without the neighbours", _OPERATIONS, columns)
