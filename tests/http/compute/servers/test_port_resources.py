"""Servers with ports to which a QoS policy guarantees bandwidth: their hosts reserve it in Placement."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.http.compute.interfaces import NET, PLACEMENT, attach, create_bandwidth_policy, detach
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)
BANDWIDTH = "NET_BW_EGR_KILOBIT_PER_SEC"
ALL = 10_000_000
"""Total bandwidth of a host, in kbit/s."""

MakePort = Callable[[int], str]


@pytest.fixture(scope="module", autouse=True)
def network(admin: ComputeClient) -> Iterator[str]:
    """A network that every project may use, on a physical network of its own."""
    flat = {"provider:network_type": "flat", "provider:physical_network": "data", "shared": True}
    made = admin.ok("POST", "/networks", {"network": flat}, service=NET)["network"]["id"]
    subnet = {"network_id": made, "ip_version": 4, "cidr": "127.101.0.0/24"}
    admin.ok("POST", "/subnets", {"subnet": subnet}, service=NET)
    yield made
    admin.ok("DELETE", f"/networks/{made}", service=NET)


@pytest.fixture
def make_port(admin: ComputeClient, demo: ComputeClient, network: str) -> Iterator[MakePort]:
    """A factory for ports in the project demo with a given guaranteed bandwidth."""
    made: list[tuple[str, str]] = []

    def make(rate: int) -> str:
        policy = create_bandwidth_policy(admin, rate)
        port = {"network_id": network, "qos_policy_id": policy}
        made.append((demo.ok("POST", "/ports", {"port": port}, service=NET)["port"]["id"], policy))
        return made[-1][0]

    yield make
    for port, policy in made:
        assert demo.status("DELETE", f"/ports/{port}", service=NET) in (204, 404)
        admin.ok("DELETE", f"/qos/policies/{policy}", service=NET)


def reserved(admin: ComputeClient, server: dict[str, Any]) -> int:
    """The bandwidth that Placement has reserved for a server."""
    found = admin.get(f"/allocations/{server['id']}", service=PLACEMENT)["allocations"].values()
    return sum(row["resources"].get(BANDWIDTH, 0) for row in found)


def test_a_server_is_created_with_the_bandwidth_of_its_port(
    admin: ComputeClient, demo: ComputeClient, make_port: MakePort
) -> None:
    port = make_port(4000)
    body = {"server": {"name": "s", "flavorRef": "42", "imageRef": "", "networks": [{"port": port}]}}
    body["server"]["imageRef"] = demo.get("/v2/images?status=active", service="/image")["images"][0]["id"]
    assert "2.72" in demo.at("2.71").refused(400, "POST", "/servers", body)
    server = boot_bare(demo.at("2.72"), networks=[{"port": port}])
    assert (server["status"], reserved(admin, server)) == ("ACTIVE", 4000)
    profile = admin.get(f"/ports/{port}", service=NET)["port"]["binding:profile"]
    assert len(profile["allocation"]) == 1
    delete(demo, server["id"])
    assert reserved(admin, server) == 0
    assert "allocation" not in admin.get(f"/ports/{port}", service=NET)["port"]["binding:profile"]


def test_ports_bring_their_bandwidth_to_a_server_and_take_it_away(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any], make_port: MakePort
) -> None:
    first, second = make_port(1000), make_port(500)
    attach(demo, server, port_id=first)
    attach(demo, server, port_id=second)
    assert reserved(admin, server) == 1500
    detach(demo, server, first)
    assert reserved(admin, server) == 500
    attach(demo, server, port_id=first)
    delete(demo, server["id"])
    assert reserved(admin, server) == 0


def test_a_port_that_is_deleted_reserves_nothing_for_a_server_that_cannot_detach_it(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any], make_port: MakePort
) -> None:
    port, path = make_port(1000), f"/servers/{server['id']}"
    attach(demo, server, port_id=port)
    wait_until(lambda: demo.get(path)["server"]["addresses"])
    demo.ok("POST", f"{path}/action", {"suspend": None}, status=202)
    wait_until(lambda: demo.get(path)["server"]["status"] == "SUSPENDED")
    admin.ok("DELETE", f"/ports/{port}", service=NET)
    wait_until(lambda: reserved(admin, server) == 0)


def test_a_port_is_refused_that_needs_more_than_the_host_has_left(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any], make_port: MakePort
) -> None:
    most, more = make_port(ALL), make_port(1)
    attach(demo, server, port_id=most)
    assert f"1 {BANDWIDTH}" in attach(demo, server, 400, port_id=more)
    assert reserved(admin, server) == ALL
    assert demo.get(f"/ports/{more}", service=NET)["port"]["device_id"] == ""
    detach(demo, server, most)
    assert reserved(admin, server) == 0


def test_a_port_cannot_be_made_for_a_server_on_a_network_with_guarantees(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any]
) -> None:
    policy = create_bandwidth_policy(admin, 5)
    network = demo.ok("POST", "/networks", {"network": {"qos_policy_id": policy}}, service=NET)["network"]["id"]
    subnet = {"network_id": network, "ip_version": 4, "cidr": "127.102.0.0/24"}
    demo.ok("POST", "/subnets", {"subnet": subnet}, service=NET)
    assert network in attach(demo, server, 400, net_id=network)
    failed = boot_bare(demo.at("2.72"), networks=[{"uuid": network}])
    assert (failed["status"], network in failed["fault"]["message"]) == ("ERROR", True)
    delete(demo, failed["id"])
    assert demo.get(f"/ports?network_id={network}", service=NET)["ports"] == []
    demo.ok("DELETE", f"/networks/{network}", service=NET)
    admin.ok("DELETE", f"/qos/policies/{policy}", service=NET)


def test_a_guarantee_does_not_change_while_a_host_reserves_it(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any], make_port: MakePort
) -> None:
    port = make_port(1000)
    attach(demo, server, port_id=port)
    answer = demo.request("PUT", f"/ports/{port}", {"port": {"qos_policy_id": None}}, service=NET)
    assert answer.status == 409
    assert f"The host of server {server['id']} has reserved" in answer.body["NeutronError"]["message"]
    detach(demo, server, port)
