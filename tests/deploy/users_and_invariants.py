"""API clients of a deployment's users, and checks for leaked or missing resources of servers."""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Callable, Collection
from contextlib import closing
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import sqlalchemy as sa

from kilonova.db.queries.workflows.journal_statements import LIVE
from kilonova.sql.engine import Database
from tests.deploy.deployment import Deployment
from tests.support.api_client import Response
from tests.support.compute_client import COMPUTE, ComputeClient
from tests.support.resources import NETWORK, PLACEMENT, VOLUME
from tests.support.waiting import wait_until

FLAVOR = {"name": "m1.nano", "id": "42", "ram": 192, "disk": 1, "vcpus": 1}
LARGER = FLAVOR | {"name": "m1.tiny", "id": "1", "ram": 512}
_OTHER_RAM = {192: 512, 512: 192}
KNOWN_WITHIN = 60.0  # seconds from the start of an agent until servers go to its hosts
STABLE_WITHIN = 90.0  # seconds: a dead conductor's lease is 15
RUNNING = ("ACTIVE", "SHUTOFF", "PAUSED", "SUSPENDED", "RESCUE", "VERIFY_RESIZE")
"""States of a server that has all it needs on its host."""
OFFLOADED = "SHELVED_OFFLOADED"
_PLACEMENT = {"service": PLACEMENT, "OpenStack_API_Version": "placement 1.36"}


@dataclass(frozen=True)
class Account(ComputeClient):
    """A client that logs in again when its token has expired, because a leak test can take hours."""

    log_in: Callable[[], ComputeClient] | None = None

    def request(self, method: str, path: str, body: Any = None, *, service: str = COMPUTE, **headers: str) -> Response:
        answer = super().request(method, path, body, service=service, **headers)
        if answer.status != 401 or self.log_in is None:
            return answer
        object.__setattr__(self, "token", self.log_in().token)
        return super().request(method, path, body, service=service, **headers)


@dataclass(frozen=True)
class DeploymentUsers:
    """The clients `admin` and `demo` (a member with unlimited quota), and queries for existing resources."""

    made: Deployment

    @cached_property
    def admin(self) -> ComputeClient:
        """An administrator."""
        return self._account("admin")

    @cached_property
    def demo(self) -> ComputeClient:
        """A user."""
        return self._account("demo")

    def _account(self, name: str) -> ComputeClient:
        def log_in() -> ComputeClient:
            return self.made.login(name, name)

        one = log_in()
        return Account(one.transport, one.token, one.project, one.user, "2.96", log_in)

    def settle_in(self, hosts: int) -> None:
        """Wait for so many hosts; make the flavor and lift the quota."""
        wait_until(lambda: len(self._providers()) == hosts and self._hosts() == hosts, KNOWN_WITHIN)
        if not self.admin.get("/flavors")["flavors"]:
            self.admin.ok("POST", "/flavors", {"flavor": FLAVOR}, status=200)
            self.admin.ok("POST", "/flavors", {"flavor": LARGER})
        lifted = {"quota_set": {"instances": -1, "cores": -1, "ram": -1}}
        self.admin.ok("PUT", f"/os-quota-sets/{self.demo.project}", lifted)
        lifted = {"quota_set": {"volumes": -1, "gigabytes": -1}}
        self.admin.ok("PUT", f"/os-quota-sets/{self.demo.project}", lifted, service=VOLUME)

    def servers(self) -> list[dict[str, Any]]:
        """All servers, in full."""
        return self.admin.get("/servers/detail?all_tenants=1&limit=1000")["servers"]

    def migrations(self, server: str) -> list[dict[str, Any]]:
        """The migrations of a server, newest first. A deleted server has none."""
        return self.admin.get(f"/os-migrations?instance_uuid={server}")["migrations"]

    def _hosts(self) -> int:
        rows = self.admin.get("/os-services?binary=nova-compute")["services"]
        return sum(row["state"] == "up" for row in rows)

    def _providers(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = self.admin.get("/resource_providers", **_PLACEMENT)["resource_providers"]
        return [row for row in found if self._inventory(row["uuid"])]

    def _inventory(self, provider: str) -> Any:
        return self.admin.get(f"/resource_providers/{provider}/inventories", **_PLACEMENT)["inventories"]

    # -- what there is -------------------------------------------------------------------------------------------------

    def allocated(self) -> dict[str, dict[str, dict[str, int]]]:
        """Resources by consumer and host."""
        found: dict[str, dict[str, dict[str, int]]] = {}
        for provider in self._providers():
            path = f"/resource_providers/{provider['uuid']}/allocations"
            for consumer, row in self.admin.get(path, **_PLACEMENT)["allocations"].items():
                found.setdefault(consumer, {})[provider["name"]] = row["resources"]
        return found

    def ports(self) -> list[str]:
        """The server of each port that is a server's."""
        found = self.admin.get("/ports", service=NETWORK)["ports"]
        return sorted(row["device_id"] for row in found if row["device_owner"].startswith("compute:"))

    def attached(self) -> list[tuple[str, str]]:
        """Server and volume of each attachment; volumes without one have no server."""
        found = self.admin.get("/volumes/detail?all_tenants=1", service=VOLUME)["volumes"]
        pairs = [(one["server_id"], row["id"]) for row in found for one in row["attachments"]]
        return sorted(pairs + [("", row["id"]) for row in found if not row["attachments"]])

    def guests(self) -> list[tuple[str, str]]:
        """Server and host of each guest on the simulated hypervisors."""
        found: list[tuple[str, str]] = []
        for file in self.made.guest_files:
            with closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as database:
                found += database.execute("SELECT server, host FROM guests").fetchall()
        return sorted(found)

    def unfinished(self) -> list[Any]:
        """Return the workflows that are live or held."""
        found: list[Any] = []
        for name in (one for one in self.made.databases if one.startswith(("api", "cell"))):
            database = Database(self.made.url(name))
            with database.read() as connection:
                states = sa.text("SELECT name, subject, state, step, owner, log FROM workflows WHERE state IN :live")
                live = [*LIVE, "held"]
                found += connection.execute(states.bindparams(sa.bindparam("live", live, expanding=True))).all()
            database.dispose()
        return found


def find_inconsistencies(users: DeploymentUsers, spare: Collection[str] = ()) -> dict[str, Any]:
    """Return the differences between the existing resources and the resources that the servers need.

    A server in ERROR may keep its resources on its own host until it is deleted, but none elsewhere. spare: volumes
    that may exist without a server. The resources are read one after the other, so a workflow that is still running
    can cause a difference that the next call does not find.
    """
    servers = users.servers()
    unstable = [row["id"] for row in servers if not is_stable(row)]
    failed = {row["id"]: row for row in servers if row["status"] == "ERROR"}
    resized = [row["id"] for row in servers if row["status"] == "VERIFY_RESIZE"]
    moves = {id_: row for id_ in resized for row in users.migrations(id_)[:1]}
    needs = _expected_resources(servers, moves)
    # Volumes of an offloaded server are reserved, or in use if they were attached after it left its host.
    offloaded = {(row["id"], one["id"]) for row in servers if row["status"] == OFFLOADED for one in _volumes(row)}
    there: dict[str, Any] = {
        "allocations": {id_: row for id_, row in users.allocated().items() if not _kept(failed, id_, row)},
        "ports": [id_ for id_ in users.ports() if id_ not in failed],
        "attachments": [
            (server, volume)
            for server, volume in users.attached()
            if server not in failed and (server or volume not in spare) and (server, volume) not in offloaded
        ],
        "guests": [pair for pair in users.guests() if pair[0] not in failed],
    }
    wrong = {name: (needs[name], there[name]) for name in needs if needs[name] != there[name]}
    found: dict[str, Any] = {name: _difference(*pair) for name, pair in wrong.items()}
    if unstable:
        found["unstable"] = unstable
    if missing := [id_ for id_ in resized if id_ not in moves]:
        found["migrations"] = {"missing": missing}
    if left := users.unfinished():
        found["workflows"] = left
    return found


def _expected_resources(servers: list[dict[str, Any]], moves: dict[str, Any]) -> dict[str, Any]:
    """Return the resources that servers need. moves: by server, the unconfirmed resize, which needs its source host."""
    active = {row["id"]: row for row in servers if row["status"] in RUNNING}
    allocations, guests = {}, []
    for id_, row in active.items():
        room = {"VCPU": 1, "MEMORY_MB": row["flavor"]["ram"]} | _disk(row)
        allocations[id_] = {row["OS-EXT-SRV-ATTR:hypervisor_hostname"]: room}
        guests.append((id_, row["OS-EXT-SRV-ATTR:host"]))
        if move := moves.get(id_):
            before = {"MEMORY_MB": _OTHER_RAM[room["MEMORY_MB"]]} if move["migration_type"] == "resize" else {}
            allocations[move["uuid"]] = {move["source_node"]: room | before}
            guests.append((id_, move["source_compute"]))
    return {
        "allocations": allocations,
        "ports": sorted([*active, *(row["id"] for row in servers if row["status"] == OFFLOADED)]),
        "attachments": sorted((id_, one["id"]) for id_, row in active.items() for one in _volumes(row)),
        "guests": sorted(set(guests)),
    }


def is_stable(server: dict[str, Any]) -> bool:
    """Return whether a server has no task in progress, and has a fault message if it is in ERROR."""
    if server["OS-EXT-STS:task_state"] is not None:
        return False
    status = server["status"]
    return status in (*RUNNING, OFFLOADED) or (status == "ERROR" and bool(server["fault"]["message"]))


def wait_until_consistent(users: DeploymentUsers, seconds: float = STABLE_WITHIN) -> float:
    """Wait until no resource is leaked or missing, and return the elapsed seconds."""
    began = time.monotonic()
    while found := find_inconsistencies(users):
        assert time.monotonic() - began < seconds, found
        time.sleep(0.5)
    return time.monotonic() - began


def clear(users: DeploymentUsers) -> None:
    """Delete every server, and see that nothing is left."""
    for server in users.servers():
        assert users.demo.status("DELETE", f"/servers/{server['id']}") in (204, 404)
    wait_until(lambda: not users.servers(), STABLE_WITHIN)
    wait_until_consistent(users)
    assert users.allocated() == {}
    assert users.attached() == []


def _kept(failed: dict[str, dict[str, Any]], consumer: str, row: dict[str, Any]) -> bool:
    return consumer in failed and set(row) == {failed[consumer]["OS-EXT-SRV-ATTR:hypervisor_hostname"]}


def _disk(server: dict[str, Any]) -> dict[str, int]:
    return {"DISK_GB": 1} if server["image"] else {}  # else its root disk is a volume


def _volumes(server: dict[str, Any]) -> list[dict[str, Any]]:
    return server["os-extended-volumes:volumes_attached"]


def _difference(needed: Any, there: Any) -> dict[str, Any]:
    if isinstance(needed, dict):
        missing = {key: value for key, value in needed.items() if there.get(key) != value}
        return {"missing": missing, "too much": {key: row for key, row in there.items() if needed.get(key) != row}}
    return {"missing": [one for one in needed if one not in there], "too much": _surplus(needed, there)}


def _surplus(needed: list[Any], there: list[Any]) -> list[Any]:
    left = list(needed)
    more = []
    for one in there:
        if one in left:
            left.remove(one)
        else:
            more.append(one)
    return more
