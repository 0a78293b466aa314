"""Network interfaces of a server: listed, attached and detached."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.core import ids
from tests.http.compute.interfaces import attach, detach, listed
from tests.support.compute_client import ComputeClient
from tests.support.resources import NETWORK, boot_bare, delete
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)


@pytest.fixture(scope="module")
def private(demo: ComputeClient) -> str:
    """The id of the private network."""
    return str(demo.get("/networks?name=private", service=NETWORK)["networks"][0]["id"])


@pytest.fixture
def port(demo: ComputeClient, private: str) -> Iterator[dict[str, Any]]:
    """A port of demo's."""
    made = demo.ok("POST", "/ports", {"port": {"network_id": private}}, service=NETWORK)["port"]
    yield made
    demo.ok("DELETE", f"/ports/{made['id']}", service=NETWORK)


def macs(admin: ComputeClient, server: dict[str, Any]) -> set[str]:
    """The interfaces that the guest has."""
    found = admin.at("2.48").get(f"/servers/{server['id']}/diagnostics")["nic_details"]
    return {nic["mac_address"] for nic in found}


@pytest.mark.also_with_threads
def test_a_port_is_made_on_a_network_and_deleted_with_the_interface(
    demo: ComputeClient, admin: ComputeClient, server: dict[str, Any], private: str
) -> None:
    made = attach(demo, server, net_id=private)
    assert made.keys() == {"port_id", "net_id", "mac_addr", "port_state", "fixed_ips"}
    assert (made["net_id"], made["port_state"]) == (private, "ACTIVE")
    path = f"/servers/{server['id']}"
    assert demo.get(f"{path}/os-interface/{made['port_id']}") == {"interfaceAttachment": made}
    assert demo.get(f"{path}/os-interface") == {"interfaceAttachments": [made]}
    (address,) = demo.get(path)["server"]["addresses"]["private"]
    assert [address["addr"]] == [fixed["ip_address"] for fixed in made["fixed_ips"]]
    assert macs(admin, server) == {made["mac_addr"]}
    detach(demo, server, made["port_id"])
    assert macs(admin, server) == set()
    wait_until(lambda: demo.get(path)["server"]["addresses"] == {})
    assert demo.status("GET", f"/ports/{made['port_id']}", service=NETWORK) == 404
    history = [action["action"] for action in demo.get(f"{path}/os-instance-actions")["instanceActions"]]
    assert history[:2] == ["detach_interface", "attach_interface"]


def test_a_users_own_port_stays_when_it_is_detached(
    demo: ComputeClient, server: dict[str, Any], port: dict[str, Any]
) -> None:
    for _ in range(2):
        assert attach(demo, server, port_id=port["id"])["mac_addr"] == port["mac_address"]
        assert "is in use by" in attach(demo, server, 409, port_id=port["id"])
        detach(demo, server, port["id"])
        shown = demo.get(f"/ports/{port['id']}", service=NETWORK)["port"]
        assert (shown["device_id"], shown["device_owner"]) == ("", "")


def test_an_interface_can_be_detached_at_once(demo: ComputeClient, server: dict[str, Any], private: str) -> None:
    for _ in range(5):
        detach(demo, server, attach(demo, server, net_id=private)["port_id"])
    assert demo.get(f"/servers/{server['id']}")["server"]["OS-EXT-STS:task_state"] is None


def test_a_server_that_is_off_gets_a_requested_address(
    demo: ComputeClient, server: dict[str, Any], private: str
) -> None:
    path = f"/servers/{server['id']}"
    demo.ok("POST", f"{path}/action", {"os-stop": None})
    wait_until(lambda: demo.get(path)["server"]["status"] == "SHUTOFF")
    address = "127.100.77.7"
    made = attach(demo, server, net_id=private, fixed_ips=[{"ip_address": address}])
    assert [fixed["ip_address"] for fixed in made["fixed_ips"]] == [address]
    assert "is in use" in attach(demo, server, 409, net_id=private, fixed_ips=[{"ip_address": address}])


def test_tags_are_taken_from_2_49_on_and_shown_from_2_70_on(
    demo: ComputeClient, server: dict[str, Any], private: str
) -> None:
    assert "tag" in attach(demo.at("2.48"), server, 400, net_id=private, tag="front")
    made = attach(demo.at("2.49"), server, net_id=private, tag="front")
    assert "tag" not in made
    path = f"/servers/{server['id']}/os-interface"
    assert "tag" not in demo.at("2.69").get(f"{path}/{made['port_id']}")["interfaceAttachment"]
    assert demo.at("2.70").get(f"{path}/{made['port_id']}")["interfaceAttachment"]["tag"] == "front"
    assert demo.at("2.70").get(path)["interfaceAttachments"][0]["tag"] == "front"
    assert attach(demo.at("2.70"), server, net_id=private)["tag"] is None
    assert demo.at("2.101").status("GET", f"{path}?colour=red") == 200
    assert demo.at("2.102").status("GET", f"{path}?colour=red") == 400


def test_what_cannot_be_attached_is_refused_and_leaves_nothing(
    demo: ComputeClient, alt: ComputeClient, server: dict[str, Any], private: str, port: dict[str, Any]
) -> None:
    unknown = ids.new_uuid()
    public = demo.get("/networks?name=public", service=NETWORK)["networks"][0]["id"]
    network = alt.ok("POST", "/networks", {"network": {"name": "alt's"}}, service=NETWORK)["network"]["id"]
    foreign = alt.ok("POST", "/ports", {"port": {"network_id": network}}, service=NETWORK)["port"]["id"]
    for status, wanted in (
        (400, {"net_id": private, "port_id": port["id"]}),
        (400, {"fixed_ips": [{"ip_address": "127.100.7.7"}]}),
        (400, {"net_id": private, "fixed_ips": [{"ip_address": "10.9.9.9"}]}),
        (400, {"net_id": private, "fixed_ips": []}),
        (400, {"net_id": "private"}),
        (403, {"net_id": public}),
        (404, {"net_id": unknown}),
        (404, {"net_id": network}),
        (404, {"port_id": unknown}),
        (404, {"port_id": foreign}),
    ):
        assert attach(demo, server, status, **wanted)
    alt.ok("DELETE", f"/ports/{foreign}", service=NETWORK)
    alt.ok("DELETE", f"/networks/{network}", service=NETWORK)
    assert listed(demo, server) == []
    assert demo.get(f"/ports?device_id={server['id']}", service=NETWORK)["ports"] == []
    path = f"/servers/{server['id']}"
    for method in ("GET", "DELETE"):
        assert port["id"] in demo.refused(404, method, f"{path}/os-interface/{port['id']}")
    demo.ok("POST", f"{path}/action", {"lock": None})
    assert "is locked" in attach(demo, server, 409, net_id=private)
    demo.ok("POST", f"{path}/action", {"unlock": None})
    demo.ok("POST", f"{path}/action", {"suspend": None}, status=202)
    wait_until(lambda: demo.get(path)["server"]["status"] == "SUSPENDED")
    assert "vm_state suspended" in attach(demo, server, 409, net_id=private)
    assert demo.get(f"{path}/os-instance-actions")["instanceActions"][0]["action"] == "suspend"


def test_the_port_quota_counts(demo: ComputeClient, admin: ComputeClient, server: dict[str, Any], private: str) -> None:
    quota = f"/quotas/{demo.project}"
    admin.ok("PUT", quota, {"quota": {"port": 0, "force": True}}, service=NETWORK)
    try:
        assert "uota" in attach(demo, server, 403, net_id=private)
    finally:
        admin.ok("DELETE", quota, service=NETWORK)
    assert listed(demo, server) == []


def test_without_a_network_the_only_one_of_the_project_is_meant(demo: ComputeClient, private: str) -> None:
    server = boot_bare(demo)
    path = f"/servers/{server['id']}/os-interface"
    assert demo.ok("POST", path, {})["interfaceAttachment"]["net_id"] == private
    delete(demo, server["id"])
