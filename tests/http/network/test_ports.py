"""Ports: IP and MAC addresses, binding, and the events sent to the compute service."""

from __future__ import annotations

import threading
from typing import Any

import pytest

from tests.http.network.conftest import get_error
from tests.support.concurrency import run_threads
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)
SERVER = "5d1dd49e-5b6c-4d7b-9ad4-5d1dd49e5b6c"
BOUND = {"project_id": "pdemo", "device_id": SERVER, "device_owner": "compute:nova", "binding__host_id": "h"}


@pytest.fixture
def network(demo: Any) -> str:
    return demo.make("network", name="n")["id"]


def _subnet(client: Any, network: str, cidr: str, **more: Any) -> str:
    version = 6 if ":" in cidr else 4
    return client.make("subnet", network_id=network, ip_version=version, cidr=cidr, **more)["id"]


def _ips(port: dict[str, Any]) -> list[str]:
    return [fixed["ip_address"] for fixed in port["fixed_ips"]]


def test_a_port_gets_one_address_of_each_family_and_a_mac(demo: Any, network: str) -> None:
    _subnet(demo, network, "10.1.0.0/24")
    _subnet(demo, network, "10.2.0.0/24")
    _subnet(demo, network, "fd00::/64")
    _subnet(demo, network, "fd01::/64", ipv6_address_mode="slaac", ipv6_ra_mode="slaac")
    port = demo.make("port", network_id=network, mac_address="fa:16:3e:00:00:01")
    assert _ips(port) == ["10.1.0.2", "fd00::1", "fd01::f816:3eff:fe00:1"]
    assert demo.make("port", network_id=network)["mac_address"].startswith("fa:16:3e:")
    assert get_error(
        demo.call("POST", "/ports", {"port": {"network_id": network, "mac_address": port["mac_address"]}})
    ) == (
        409,
        "MacAddressInUse",
    )


def test_addresses_are_chosen_by_address_by_subnet_or_none(demo: Any, network: str) -> None:
    first, second = _subnet(demo, network, "10.1.0.0/24"), _subnet(demo, network, "10.2.0.0/24")
    wish = [{"ip_address": "10.1.0.9"}, {"subnet_id": second}]
    port = demo.make("port", network_id=network, fixed_ips=wish)
    assert port["fixed_ips"] == [
        {"subnet_id": first, "ip_address": "10.1.0.9"},
        {"subnet_id": second, "ip_address": "10.2.0.2"},
    ]
    assert demo.make("port", network_id=network, fixed_ips=[])["fixed_ips"] == []
    found = demo.get("/ports?fixed_ips=ip_address=10.1.0.9")["ports"]
    assert [row["id"] for row in found] == [port["id"]]
    assert [row["id"] for row in demo.get(f"/ports?fixed_ips=subnet_id={second}")["ports"]] == [port["id"]]


@pytest.mark.parametrize(
    ("fixed", "status", "kind"),
    [
        ({"ip_address": "10.1.0.2"}, 409, "IpAddressAlreadyAllocated"),
        ({"ip_address": "192.0.2.1"}, 400, "InvalidIpForNetwork"),
        ({"ip_address": "10.1.0.255"}, 400, "InvalidIpForNetwork"),
        ({"ip_address": "nonsense"}, 400, "InvalidInput"),
        ({"subnet_id": SERVER}, 404, "SubnetNotFound"),
        ({}, 400, "InvalidInput"),
    ],
)
def test_addresses_that_cannot_be_had(demo: Any, network: str, fixed: dict[str, str], status: int, kind: str) -> None:
    _subnet(demo, network, "10.1.0.0/24")
    demo.make("port", network_id=network)
    assert get_error(demo.call("POST", "/ports", {"port": {"network_id": network, "fixed_ips": [fixed]}})) == (
        status,
        kind,
    )
    assert len(demo.get("/ports?network_id=" + network)["ports"]) == 1


def test_a_full_subnet_is_reported_and_a_freed_address_is_reused(demo: Any, network: str) -> None:
    _subnet(demo, network, "10.1.0.0/29")
    ports = [demo.make("port", network_id=network) for _ in range(5)]
    assert sorted(ip for port in ports for ip in _ips(port)) == [f"10.1.0.{last}" for last in range(2, 7)]
    assert get_error(demo.call("POST", "/ports", {"port": {"network_id": network}})) == (
        409,
        "IpAddressGenerationFailure",
    )
    demo.call("DELETE", f"/ports/{ports[2]['id']}")
    assert _ips(demo.make("port", network_id=network)) == _ips(ports[2])


@pytest.mark.integration
def test_concurrent_creates_get_different_addresses(demo: Any, network: str) -> None:
    _subnet(demo, network, "10.1.0.0/27")
    got: list[tuple[int, Any]] = []

    def work() -> None:
        got.extend(demo.call("POST", "/ports", {"port": {"network_id": network}}) for _ in range(5))

    run_threads([threading.Thread(target=work) for _ in range(8)])
    made = [ip for status, document in got if status == 201 for ip in _ips(document["port"])]
    assert len(made) == len(set(made)) == 29
    assert sorted(status for status, _ in got) == [201] * 29 + [409] * 11


def test_changing_addresses_keeps_what_is_asked_for_and_frees_the_rest(demo: Any, network: str) -> None:
    subnet = _subnet(demo, network, "10.1.0.0/24")
    port = demo.make("port", network_id=network)
    wish = [{"subnet_id": subnet, "ip_address": "10.1.0.2"}, {"ip_address": "10.1.0.50"}]
    assert _ips(demo.put("port", port["id"], fixed_ips=wish)[1]["port"]) == ["10.1.0.2", "10.1.0.50"]
    assert _ips(demo.put("port", port["id"], fixed_ips=[{"ip_address": "10.1.0.50"}])[1]["port"]) == ["10.1.0.50"]
    assert _ips(demo.make("port", network_id=network, fixed_ips=[{"ip_address": "10.1.0.2"}])) == ["10.1.0.2"]
    assert get_error(demo.put("port", port["id"], fixed_ips=[{"ip_address": "10.1.0.2"}])) == (
        409,
        "IpAddressAlreadyAllocated",
    )


def test_groups_and_port_security_go_together(demo: Any, network: str) -> None:
    port = demo.make("port", network_id=network)
    default = demo.get("/security-groups?name=default")["security_groups"][0]["id"]
    assert port["security_groups"] == [default]
    assert get_error(demo.put("port", port["id"], port_security_enabled=False)) == (
        409,
        "PortSecurityPortHasSecurityGroup",
    )
    status, document = demo.put("port", port["id"], port_security_enabled=False, security_groups=[])
    assert (status, document["port"]["security_groups"]) == (200, [])
    bare = demo.make("port", network_id=network, port_security_enabled=False)
    assert bare["security_groups"] == []
    assert demo.put("port", bare["id"], security_groups=[default])[0] == 400
    pairs = [{"ip_address": "10.9.0.0/24"}]
    assert get_error(demo.put("port", bare["id"], allowed_address_pairs=pairs)) == (
        409,
        "AddressPairAndPortSecurityRequired",
    )
    assert get_error(demo.call("POST", "/ports", {"port": {"network_id": network, "security_groups": [SERVER]}})) == (
        404,
        "SecurityGroupNotFound",
    )
    assert [row["id"] for row in demo.get(f"/ports?security_groups={default}")["ports"]] == []


def test_binding_is_for_services_and_hidden_from_users(demo: Any, service: Any, network: str) -> None:
    port = demo.make("port", network_id=network, binding__vnic_type="direct")
    assert [key for key in port if key.startswith("binding:")] == ["binding:vnic_type"]
    assert demo.put("port", port["id"], binding__host_id="h")[0] == 403
    assert service.get(f"/ports/{port['id']}")["port"]["binding:vif_type"] == "unbound"
    bound = service.put(
        "port",
        port["id"],
        binding__host_id="h",
        device_id=SERVER,
        device_owner="compute:nova",
        binding__profile={"a": 1},
    )[1]["port"]
    assert (bound["binding:vif_type"], bound["binding:host_id"], bound["status"]) == ("ovs", "h", "ACTIVE")
    assert bound["binding:profile"] == {"a": 1}
    found = demo.get(f"/ports?device_id={SERVER}&status=ACTIVE&device_owner=compute:nova")["ports"]
    assert [row["id"] for row in found] == [port["id"]]
    assert service.get("/ports?binding:host_id=h")["ports"][0]["id"] == port["id"]
    assert service.put("port", port["id"], mac_address="fa:16:3e:11:11:11")[0] == 409
    assert service.put("port", port["id"], binding__vnic_type="normal")[0] == 409


def test_lifecycle_events_of_a_servers_port_are_sent_to_compute(
    app: Any, notifier: Any, demo: Any, admin: Any, service: Any, network: str
) -> None:
    _subnet(demo, network, "10.1.0.0/24")
    port = demo.make("port", network_id=network)["id"]
    service.put("port", port, binding__host_id="h", device_id=SERVER, device_owner="compute:nova")
    service.put("port", port, binding__profile={"x": 1})
    service.put("port", port, binding__host_id="h2")
    demo.put("port", port, fixed_ips=[{"ip_address": "10.1.0.77"}])
    demo.put("port", port, device_id="")
    service.put("port", port, device_id=SERVER)
    admin.call("DELETE", f"/ports/{port}")
    assert notifier.batches == []
    app.start()
    app.stop()
    assert len(notifier.batches) == 1
    plugged, changed = ["network-vif-plugged", "network-changed"], ["network-changed"]
    assert notifier.names == [
        *plugged,
        *changed,
        *plugged,
        *changed,
        "network-vif-unplugged",
        *plugged,
        "network-vif-deleted",
    ]
    assert notifier.batches[0][0] == {
        "name": "network-vif-plugged",
        "server_uuid": SERVER,
        "tag": port,
        "status": "completed",
    }


def test_compute_is_notified_of_its_own_changes_too(app: Any, notifier: Any, service: Any, network: str) -> None:
    made = service.make("port", network_id=network, **BOUND)
    service.call("DELETE", f"/ports/{made['id']}")
    app.start()
    app.stop()
    assert notifier.names == ["network-vif-plugged", "network-vif-deleted"]


def test_events_that_compute_does_not_take_are_sent_again(app: Any, notifier: Any, service: Any, network: str) -> None:
    notifier.failures = 1
    app.start()
    service.make("port", network_id=network, **BOUND)
    wait_until(lambda: notifier.batches)
    app.stop()
    assert notifier.names == ["network-vif-plugged"]


def test_recent_plug_events_are_sent_again_after_a_restart(app: Any, notifier: Any, service: Any, network: str) -> None:
    service.make("port", network_id=network, **BOUND)
    app.start()
    app.stop()
    app.start()
    app.stop()
    assert notifier.names.count("network-vif-plugged") >= 2


def test_another_projects_ports_do_not_exist_but_a_networks_owner_sees_all(demo: Any, other: Any) -> None:
    private = demo.get("/networks?name=private")["networks"][0]["id"]
    mine, theirs = demo.make("port", network_id=private)["id"], other.make("port", network_id=private)["id"]
    assert other.call("GET", f"/ports/{mine}")[0] == 404
    assert other.put("port", mine, name="x")[0] == 404
    assert demo.get(f"/ports/{theirs}")["port"]["id"] == theirs


@pytest.mark.parametrize(
    "body",
    [
        {"network_id": "x"},
        {"device_id": 5},
        {"mac_address": "ff:ff:ff:ff:ff:ff"},
        {"binding:vnic_type": "x"},
        {"allowed_address_pairs": [{"mac_address": "x"}]},
        {"fixed_ips": "x"},
        {"security_groups": ["x"]},
        {"qos_policy_id": 1},
    ],
)
def test_a_wrong_attribute_is_a_400(demo: Any, network: str, body: dict[str, Any]) -> None:
    assert demo.call("POST", "/ports", {"port": {"network_id": network} | body})[0] == 400


def test_address_pairs_are_shown_as_they_were_sent(demo: Any) -> None:
    pairs = [{"ip_address": address} for address in ("192.0.2.7", "192.0.2.8/32", "192.0.2.9/24")]
    port = demo.make("port", network_id=demo.make("network")["id"], allowed_address_pairs=pairs)
    assert port["allowed_address_pairs"] == [pair | {"mac_address": port["mac_address"]} for pair in pairs]
