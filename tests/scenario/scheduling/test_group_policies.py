"""Anti-affinity holds when failed builds of group members are retried on alternate hosts."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Any

import pytest

from kilonova.core.errors import KilonovaError
from kilonova.virt.simulated.faults import FaultPlan
from tests.databases import CloudDatabases
from tests.scenario.scheduler_commands import wait_for_decision
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import delete, image, wait_for_status
from tests.support.waiting import TIMEOUT, wait_until

pytestmark = pytest.mark.locking

VERSION = "2.64"


def group(client: ComputeClient, policy: str) -> str:
    """A new server group's id."""
    body = {"server_group": {"name": "g", "policy": policy}}
    return str(client.ok("POST", "/os-server-groups", body)["server_group"]["id"])


def ask(client: ComputeClient, of: str, count: int = 1, **values: Any) -> list[str]:
    """Ask for servers of a group by one request; their ids."""
    wanted = {"name": "s", "flavorRef": "42", "imageRef": image(client), "networks": "none", "min_count": count}
    body = {"server": wanted | values, "os:scheduler_hints": {"group": of}}
    before = {row["id"] for row in client.get("/servers")["servers"]}
    client.ok("POST", "/servers", body, status=202)
    return [row["id"] for row in client.get("/servers")["servers"] if row["id"] not in before]


def settled(here: RunningCloud, servers: list[str]) -> dict[str, list[dict[str, Any]]]:
    """The servers by status, as an administrator sees them, once nothing is under way."""

    def found() -> dict[str, list[dict[str, Any]]] | None:
        by_status: dict[str, list[dict[str, Any]]] = {}
        for server in servers:
            row = here.admin.at(VERSION).get(f"/servers/{server}")["server"]
            by_status.setdefault(row["status"], []).append(row)
        return by_status if by_status.keys() <= {"ACTIVE", "ERROR"} else None

    return wait_until(found)


def host_of(server: dict[str, Any]) -> str:
    """Return the host of a server."""
    return str(server["OS-EXT-SRV-ATTR:host"])


@pytest.mark.integration
@pytest.mark.parametrize(("multiplier", "together"), [(0.01, False), (10, True)])
def test_an_outweighed_soft_policy_is_explained(tmp_path, cloud_databases, multiplier, together):
    config = f"[filter_scheduler]\nsoft_affinity_weight_multiplier = {multiplier}\n"
    with start_cloud(tmp_path / "state", cloud_databases, hosts=2, config=config) as here:
        demo = here.demo.at(VERSION)
        near = group(demo, "soft-affinity")
        first, second = (settled(here, ask(demo, near, flavorRef="3"))["ACTIVE"][0] for _ in range(2))
        assert (host_of(first) == host_of(second)) == together
        for server, outweighed in ((first, False), (second, not together)):
            summary = wait_for_decision(here, server["id"])["answer"]
            assert "prefers hosts with more members" in summary
            assert ("but the chosen host is not the best by this rule" in summary) == outweighed


@pytest.fixture
def builds_fail_together(monkeypatch):
    """Delay the first of two injected failures until the second, so that they cannot both hit one server."""
    both, check = threading.Barrier(2), FaultPlan.check

    def check_and_wait(plan, command, host):
        try:
            check(plan, command, host)
        except KilonovaError:
            both.wait(TIMEOUT)
            raise

    monkeypatch.setattr(FaultPlan, "check", check_and_wait)


@pytest.mark.integration
@pytest.mark.usefixtures("builds_fail_together")
def test_members_that_are_to_be_apart_do_not_meet_on_an_alternate_host(
    tmp_path: Path, cloud_databases: CloudDatabases
) -> None:
    config = "[simulated]\nfaults = spawn@1-2\n"
    with start_cloud(tmp_path / "state", cloud_databases, hosts=3, config=config) as here:
        demo, admin = here.demo.at(VERSION), here.admin.at(VERSION)
        apart = group(demo, "anti-affinity")
        found = settled(here, ask(demo, apart, 2))
        (there,), (lost,) = found["ACTIVE"], found["ERROR"]
        assert demo.get(f"/servers/{lost['id']}")["server"]["fault"]["message"] == (
            f"No valid host was found. The policy anti-affinity of server group {apart} forbids the hosts that were "
            "left."
        )
        assert f"forbids {host_of(there)}: it has 1 of at most 1 members of the group" in lost["fault"]["details"]
        wait_until(
            lambda: wait_for_decision(here, lost["id"])["outcome"] == "no_alternate"
        )  # a background thread writes decisions
        decision = wait_for_decision(here, lost["id"], f"?host={host_of(there)}")
        assert decision["explanation"] == lost["fault"]["details"]
        assert decision["fate"]["text"].startswith("server group policy anti-affinity dropped it")

        recording = wait_until(lambda: admin.get("/recording", service="/scheduler")["recording"]["requests"])
        assert [request["servers"] for request in recording] == [2]  # it was one request

        others = settled(here, ask(demo, apart, 2))["ACTIVE"]  # no build fails any more
        assert len({host_of(row) for row in (there, *others)}) == 3
        delete(demo, there["id"])
        assert host_of(wait_for_status(admin, ask(demo, apart)[0], "ACTIVE")) == host_of(there)

        forced = group(admin, "anti-affinity")
        assert "ACTIVE" in settled(here, ask(admin, forced, availability_zone="nova:sim-0001"))
        (refused,) = settled(here, ask(admin, forced, availability_zone="nova:sim-0001"))["ERROR"]
        assert refused["fault"]["details"].startswith("Filters: ServerGroupAntiAffinityFilter left none of 1 host.")
