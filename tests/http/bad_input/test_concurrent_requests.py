"""A hundred concurrent requests compete for few resources: nothing is counted twice, lost or half created."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from tests.support.api_client import Response
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import build_server_body, create_user
from tests.support.waiting import wait_until

pytestmark = pytest.mark.integration
REQUEST_COUNT = 100


def send_concurrently(ask: Callable[[int], Response]) -> list[Response]:
    """Send a hundred requests from sixteen threads and return the responses."""
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(ask, range(REQUEST_COUNT)))


def count_statuses(answers: list[Response]) -> dict[int, int]:
    return dict(Counter(answer.status for answer in answers))


@pytest.fixture(scope="module")
def crowd(admin: ComputeClient) -> ComputeClient:
    """A member of a dedicated project, whose quotas the tests of this module exhaust."""
    create_user(admin, "crowd")
    return login(admin.transport, "crowd", "crowd").at("2.60")


@pytest.fixture
def quota(crowd: ComputeClient, admin: ComputeClient) -> Iterator[Callable[..., None]]:
    def change(**values: int) -> None:
        admin.ok("PUT", f"/os-quota-sets/{crowd.project}", {"quota_set": values})

    yield change
    admin.ok("DELETE", f"/os-quota-sets/{crowd.project}", status=202)


@pytest.fixture
def nothing_left(crowd: ComputeClient, admin: ComputeClient) -> Iterator[None]:
    """Delete all servers after the test, and check that no allocation, port or quota usage remains."""
    yield
    for server in crowd.get("/servers")["servers"]:
        crowd.ok("DELETE", f"/servers/{server['id']}", status=204)
    wait_until(lambda: not crowd.get("/servers")["servers"])
    wait_until(lambda: usage(admin, crowd.project) == {})
    used = crowd.get("/limits")["limits"]["absolute"]
    assert [used[f"total{what}Used"] for what in ("Instances", "Cores", "RAM")] == [0, 0, 0]
    ports = admin.get(f"/v2.0/ports?project_id={crowd.project}", service="/networking")["ports"]
    assert [port for port in ports if port["device_owner"].startswith("compute:")] == []


def usage(admin: ComputeClient, project: str) -> dict[str, int]:
    """Return a project's non-zero resource usage in Placement."""
    answer = admin.get(f"/usages?project_id={project}", service="/placement", OpenStack_API_Version="placement 1.37")
    return {name: amount for name, amount in answer["usages"].items() if amount}


def new_server(client: ComputeClient, **values: Any) -> dict[str, Any]:
    return build_server_body(client, **{"networks": "none"} | values)


def wait_for_builds(client: ComputeClient) -> Counter[str]:
    """Wait until no server is building, then return the number of servers in each status."""

    def look() -> Counter[str] | None:
        found = Counter(server["status"] for server in client.get("/servers/detail")["servers"])
        return None if found["BUILD"] else found

    return wait_until(look)


@pytest.mark.usefixtures("nothing_left")
def test_concurrent_creates_never_exceed_a_quota(
    crowd: ComputeClient, admin: ComputeClient, quota: Callable[..., None]
) -> None:
    quota(instances=10, cores=10, ram=100_000)
    body = new_server(crowd)
    answers = send_concurrently(lambda _: crowd.request("POST", "/servers", body))
    assert count_statuses(answers) == {202: 10, 403: REQUEST_COUNT - 10}
    refused = next(answer.body["forbidden"] for answer in answers if answer.status == 403)
    assert refused["code"] == 403
    assert "instances" in refused["message"] or "cores" in refused["message"]
    assert wait_for_builds(crowd) == {"ACTIVE": 10}
    assert crowd.get("/limits")["limits"]["absolute"]["totalInstancesUsed"] == 10


@pytest.mark.usefixtures("nothing_left")
def test_several_servers_in_one_request_are_all_within_the_quota_or_as_many_as_fit(
    crowd: ComputeClient, quota: Callable[..., None]
) -> None:
    quota(instances=10, cores=100, ram=100_000)
    crowd.refused(403, "POST", "/servers", new_server(crowd, min_count=11, max_count=20))
    assert crowd.get("/servers")["servers"] == []
    answers = send_concurrently(lambda _: crowd.request("POST", "/servers", new_server(crowd, max_count=4)))
    assert set(count_statuses(answers)) == {202, 403}
    assert wait_for_builds(crowd) == {"ACTIVE": 10}


@pytest.fixture
def large(admin: ComputeClient) -> Iterator[str]:
    """A flavor of which four servers fit on a host, and so twenty into the cloud."""
    hosts = admin.at("2.60").get("/os-hypervisors/detail")["hypervisors"]
    flavor = {"name": "large", "ram": int(hosts[0]["memory_mb"] * 1.0) // 5, "vcpus": 1, "disk": 1}
    made = admin.ok("POST", "/flavors", {"flavor": flavor})["flavor"]["id"]
    yield str(made)
    admin.ok("DELETE", f"/flavors/{made}", status=202)


@pytest.mark.usefixtures("nothing_left")
def test_concurrent_creates_never_exceed_the_capacity(
    crowd: ComputeClient, admin: ComputeClient, large: str, quota: Callable[..., None]
) -> None:
    quota(instances=REQUEST_COUNT, cores=REQUEST_COUNT, ram=-1)
    body = new_server(crowd, flavorRef=large)
    assert count_statuses(send_concurrently(lambda _: crowd.request("POST", "/servers", body))) == {202: REQUEST_COUNT}
    found = wait_for_builds(crowd)
    assert found["ACTIVE"] + found["ERROR"] == REQUEST_COUNT
    assert found["ACTIVE"] > 0
    assert found["ERROR"] > 0
    assert usage(admin, crowd.project)["VCPU"] == found["ACTIVE"], "a server that did not fit holds nothing"
    for server in crowd.get("/servers/detail")["servers"]:
        if server["status"] == "ERROR":
            assert server["fault"]["message"].startswith("No valid host was found."), server["fault"]
    providers = admin.get("/resource_providers", service="/placement")["resource_providers"]
    for provider in providers:
        path = f"/resource_providers/{provider['uuid']}"
        stock = admin.get(f"{path}/inventories", service="/placement")["inventories"]["MEMORY_MB"]
        used = admin.get(f"{path}/usages", service="/placement")["usages"]["MEMORY_MB"]
        assert used <= (stock["total"] - stock["reserved"]) * stock["allocation_ratio"]


@pytest.mark.usefixtures("nothing_left")
def test_only_one_concurrent_request_gets_a_fixed_ip(crowd: ComputeClient, quota: Callable[..., None]) -> None:
    quota(instances=REQUEST_COUNT, cores=REQUEST_COUNT, ram=-1)
    narrow = crowd.ok("POST", "/v2.0/networks", {"network": {"name": "narrow"}}, service="/networking")
    network = narrow["network"]["id"]
    subnet = {"network_id": network, "ip_version": 4, "cidr": "127.120.0.0/24"}
    crowd.ok("POST", "/v2.0/subnets", {"subnet": subnet}, service="/networking")
    body = new_server(crowd, networks=[{"uuid": network, "fixed_ip": "127.120.0.77"}])
    answers = send_concurrently(lambda _: crowd.request("POST", "/servers", body))
    assert set(count_statuses(answers)) <= {202, 400, 409}
    found = wait_for_builds(crowd)
    assert found["ACTIVE"] == 1, found


def test_one_name_is_given_to_one_key_pair(crowd: ComputeClient) -> None:
    body = {"keypair": {"name": "k", "public_key": KEY}}
    assert count_statuses(send_concurrently(lambda _: crowd.request("POST", "/os-keypairs", body))) == {
        201: 1,
        409: REQUEST_COUNT - 1,
    }
    crowd.ok("DELETE", "/os-keypairs/k", status=204)


KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ3bPrgTrUYzN9bBPYcnJQ5gEpLxXdBdgMpr3RZBdzGp me"


def test_one_name_is_given_to_one_flavor_and_one_aggregate(admin: ComputeClient) -> None:
    flavor = {"flavor": {"name": "only", "id": "only", "ram": 64, "vcpus": 1, "disk": 1}}
    assert count_statuses(send_concurrently(lambda _: admin.request("POST", "/flavors", flavor))) == {
        200: 1,
        409: REQUEST_COUNT - 1,
    }
    admin.ok("DELETE", "/flavors/only", status=202)
    aggregate = {"aggregate": {"name": "only"}}
    answers = send_concurrently(lambda _: admin.request("POST", "/os-aggregates", aggregate))
    assert count_statuses(answers) == {200: 1, 409: REQUEST_COUNT - 1}
    (made,) = admin.get("/os-aggregates")["aggregates"]
    admin.ok("DELETE", f"/os-aggregates/{made['id']}")


def test_a_flavor_that_is_deleted_and_changed_at_once_breaks_nothing(admin: ComputeClient) -> None:
    flavor = {"flavor": {"name": "brief", "id": "brief", "ram": 64, "vcpus": 1, "disk": 1}}
    asked: list[tuple[str, str, Any]] = [
        ("POST", "/flavors", flavor),
        ("POST", "/flavors/brief/os-extra_specs", {"extra_specs": {"a": "1"}}),
        ("POST", "/flavors/brief/action", {"addTenantAccess": {"tenant": admin.project}}),
        ("DELETE", "/flavors/brief", None),
    ]
    answers = send_concurrently(lambda number: admin.request(*asked[number % 4]))
    assert set(count_statuses(answers)) <= {200, 202, 404, 409}
    assert admin.status("DELETE", "/flavors/brief") in (202, 404)


def test_one_name_is_given_to_one_project_and_one_user(admin: ComputeClient) -> None:
    values = {"name": "only", "domain_id": "default"}
    projects = send_concurrently(
        lambda _: admin.request("POST", "/v3/projects", {"project": values}, service="/identity")
    )
    users = send_concurrently(lambda _: admin.request("POST", "/v3/users", {"user": values}, service="/identity"))
    assert count_statuses(projects) == count_statuses(users) == {201: 1, 409: REQUEST_COUNT - 1}


def test_concurrent_deletes_delete_a_server_once(crowd: ComputeClient) -> None:
    made = crowd.ok("POST", "/servers", new_server(crowd), status=202)["server"]["id"]
    answers = send_concurrently(lambda _: crowd.request("DELETE", f"/servers/{made}"))
    assert set(count_statuses(answers)) <= {204, 404}
    assert count_statuses(answers)[204] >= 1
    wait_until(lambda: crowd.status("GET", f"/servers/{made}") == 404)


def test_one_volume_is_attached_to_one_of_the_servers_that_want_it(crowd: ComputeClient) -> None:
    servers = [crowd.ok("POST", "/servers", new_server(crowd), status=202)["server"]["id"] for _ in range(4)]
    assert wait_for_builds(crowd) == {"ACTIVE": 4}
    volume = crowd.ok("POST", "/v3/volumes", {"volume": {"size": 1}}, service="/volume")["volume"]["id"]
    body = {"volumeAttachment": {"volumeId": volume}}
    answers = send_concurrently(
        lambda n: crowd.request("POST", f"/servers/{servers[n % 4]}/os-volume_attachments", body)
    )
    assert count_statuses(answers)[200] == 1
    assert set(count_statuses(answers)) <= {200, 400, 409}
    held = [crowd.get(f"/servers/{server}/os-volume_attachments")["volumeAttachments"] for server in servers]
    assert sum(map(len, held)) == 1
    for server in servers:
        crowd.ok("DELETE", f"/servers/{server}", status=204)
    wait_until(lambda: not crowd.get("/servers")["servers"])
    wait_until(lambda: crowd.get(f"/v3/volumes/{volume}", service="/volume")["volume"]["status"] == "available")
