"""Routers, floating IPs and security groups."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.http.network.conftest import OTHER_PROJECT, get_error

pytestmark = pytest.mark.slow(sample=2)
SERVER = "5d1dd49e-5b6c-4d7b-9ad4-5d1dd49e5b6c"


def _interface(client: Any, verb: str, router: str, **what: str) -> tuple[int, Any]:
    return client.call("PUT", f"/routers/{router}/{verb}_router_interface", what)


@pytest.fixture
def public(demo: Any) -> str:
    return demo.get("/networks?name=public")["networks"][0]["id"]


@pytest.fixture
def subnet(other: Any) -> dict[str, Any]:
    network = other.make("network")["id"]
    return other.make("subnet", network_id=network, ip_version=4, cidr="10.5.0.0/24")


def test_a_router_joins_subnets_and_stays_while_it_does(other: Any, subnet: dict[str, Any], public: str) -> None:
    router = other.make("router", external_gateway_info={"network_id": public})
    info = router["external_gateway_info"]
    assert (info["network_id"], len(info["external_fixed_ips"])) == (public, 1)
    status, added = _interface(other, "add", router["id"], subnet_id=subnet["id"])
    assert (status, added["subnet_ids"]) == (200, [subnet["id"]])
    port = other.get(f"/ports/{added['port_id']}")["port"]
    assert (port["device_owner"], port["device_id"]) == ("network:router_interface", router["id"])
    assert port["fixed_ips"][0]["ip_address"] == "10.5.0.1"
    assert _interface(other, "add", router["id"], subnet_id=subnet["id"])[0] == 400
    assert get_error(other.call("DELETE", f"/routers/{router['id']}")) == (409, "RouterInUse")
    assert get_error(other.call("DELETE", f"/ports/{port['id']}")) == (409, "ServicePortInUse")
    assert _interface(other, "remove", router["id"], subnet_id=subnet["id"])[0] == 200
    assert _interface(other, "remove", router["id"], subnet_id=subnet["id"])[0] == 404
    assert other.call("DELETE", f"/routers/{router['id']}")[0] == 204


def test_a_port_can_be_an_interface_and_invalid_requests_are_rejected(other: Any, subnet: dict[str, Any]) -> None:
    router = other.make("router")["id"]
    port = other.make("port", network_id=subnet["network_id"])["id"]
    assert _interface(other, "add", router, port_id=port)[1]["port_id"] == port
    assert get_error(_interface(other, "add", router, port_id=port)) == (409, "PortInUse")
    for wish in ({}, {"subnet_id": subnet["id"], "port_id": port}, {"bogus": "x"}):
        assert _interface(other, "add", router, **wish)[0] == 400
    assert _interface(other, "add", router, subnet_id=SERVER)[0] == 404
    same = other.make("subnet", network_id=other.make("network")["id"], ip_version=4, cidr="10.5.0.128/25")["id"]
    assert _interface(other, "add", router, subnet_id=same)[0] == 400


def test_a_gateway_must_be_external_and_can_be_set_and_cleared(other: Any, subnet: dict[str, Any], public: str) -> None:
    router = other.make("router")["id"]
    body = {"network_id": subnet["network_id"]}
    assert other.put("router", router, external_gateway_info=body)[0] == 400
    changed = other.put("router", router, external_gateway_info={"network_id": public})[1]["router"]
    assert changed["external_gateway_info"]["network_id"] == public
    assert other.put("router", router, external_gateway_info=None)[1]["router"]["external_gateway_info"] is None


def test_a_floating_ip_needs_a_router_and_follows_its_port(
    demo: Any, other: Any, subnet: dict[str, Any], public: str
) -> None:
    port = other.make("port", network_id=subnet["network_id"])
    free = other.make("floatingip", floating_network_id=public)
    assert (free["status"], free["port_id"]) == ("DOWN", None)
    assert get_error(other.put("floatingip", free["id"], port_id=port["id"])) == (
        404,
        "ExternalGatewayForFloatingIPNotFound",
    )
    router = other.make("router", external_gateway_info={"network_id": public})["id"]
    _interface(other, "add", router, subnet_id=subnet["id"])
    bound = other.put("floatingip", free["id"], port_id=port["id"])[1]["floatingip"]
    assert (bound["status"], bound["fixed_ip_address"], bound["router_id"]) == (
        "ACTIVE",
        port["fixed_ips"][0]["ip_address"],
        router,
    )
    assert get_error(_interface(other, "remove", router, subnet_id=subnet["id"])) == (
        409,
        "RouterInterfaceInUseByFloatingIP",
    )
    assert other.put("router", router, external_gateway_info=None)[0] == 409
    second = other.make("floatingip", floating_network_id=public)["id"]
    assert get_error(other.put("floatingip", second, port_id=port["id"])) == (409, "FloatingIPPortAlreadyAssociated")
    assert [row["id"] for row in other.get(f"/floatingips?port_id={port['id']}")["floatingips"]] == [free["id"]]
    assert demo.call("GET", f"/floatingips/{free['id']}")[0] == 404
    assert other.put("floatingip", free["id"], port_id=None)[1]["floatingip"]["status"] == "DOWN"
    other.put("floatingip", free["id"], port_id=port["id"])
    assert other.call("DELETE", f"/ports/{port['id']}")[0] == 204
    assert other.get(f"/floatingips/{free['id']}")["floatingip"]["port_id"] is None
    assert other.call("DELETE", f"/floatingips/{free['id']}")[0] == 204


def test_a_floating_ip_association_sends_an_event_for_the_server(
    app: Any, notifier: Any, demo: Any, public: str
) -> None:
    private = demo.get("/networks?name=private")["networks"][0]["id"]
    port = demo.make("port", network_id=private, device_id=SERVER, device_owner="compute:nova")["id"]
    made = demo.make("floatingip", floating_network_id=public, port_id=port)
    demo.call("DELETE", f"/floatingips/{made['id']}")
    app.start()
    app.stop()
    assert notifier.names == ["network-changed", "network-changed"]


def test_floating_ips_come_from_external_networks_only(demo: Any) -> None:
    private = demo.get("/networks?name=private")["networks"][0]["id"]
    assert demo.call("POST", "/floatingips", {"floatingip": {"floating_network_id": private}})[0] == 400
    assert demo.call("POST", "/floatingips", {"floatingip": {"floating_network_id": SERVER}})[0] == 404
    assert demo.call("POST", "/floatingips", {"floatingip": {}})[0] == 400


# -- security groups -----------------------------------------------------------------------------------------------


def test_the_first_use_makes_the_default_group_with_four_rules(other: Any, admin: Any) -> None:
    groups = other.get("/security-groups")["security_groups"]
    assert [(group["name"], len(group["security_group_rules"])) for group in groups] == [("default", 4)]
    assert len(other.get("/security-groups")["security_groups"]) == 1
    key = groups[0]["id"]
    assert get_error(other.call("DELETE", f"/security-groups/{key}")) == (409, "SecurityGroupCannotRemoveDefault")
    assert other.put("security_group", key, name="x")[0] == 409
    assert other.call("POST", "/security-groups", {"security_group": {"name": "default"}})[0] == 409
    assert admin.call("DELETE", f"/security-groups/{key}")[0] == 204
    assert other.get("/security-groups")["security_groups"][0]["id"] != key


def test_an_administrator_who_asks_for_a_projects_groups_finds_its_default(admin: Any, other: Any) -> None:
    found = admin.get(f"/security-groups?tenant_id={OTHER_PROJECT}&name=default")["security_groups"]
    assert [group["project_id"] for group in found] == [OTHER_PROJECT]
    assert other.get("/security-groups?project_id=pdemo")["security_groups"] == []


def test_a_new_group_lets_everything_out_and_stays_while_a_port_has_it(other: Any) -> None:
    group = other.make("security_group", name="web")
    assert [rule["direction"] for rule in group["security_group_rules"]] == ["egress", "egress"]
    port = other.make("port", network_id=other.make("network")["id"], security_groups=[group["id"]])["id"]
    assert get_error(other.call("DELETE", f"/security-groups/{group['id']}")) == (409, "SecurityGroupInUse")
    other.call("DELETE", f"/ports/{port}")
    assert other.call("DELETE", f"/security-groups/{group['id']}")[0] == 204


def test_an_equal_rule_is_a_conflict(other: Any, admin: Any) -> None:
    group = other.make("security_group", name="web")["id"]
    body = {
        "security_group_id": group,
        "direction": "ingress",
        "protocol": "tcp",
        "port_range_min": 22,
        "port_range_max": 22,
        "remote_ip_prefix": "0.0.0.0/0",
    }
    rule = other.make("security_group_rule", **body)
    assert (rule["ethertype"], rule["project_id"], rule["remote_ip_prefix"]) == ("IPv4", OTHER_PROJECT, "0.0.0.0/0")
    same = body | {"protocol": "6", "remote_ip_prefix": None}
    assert get_error(other.call("POST", "/security-group-rules", {"security_group_rule": same})) == (
        409,
        "SecurityGroupRuleExists",
    )
    found = other.get(f"/security-group-rules?security_group_id={group}&direction=ingress")
    assert found["security_group_rules"] == [rule]
    assert other.call("DELETE", f"/security-group-rules/{rule['id']}")[0] == 204
    assert admin.make("security_group_rule", **body)["project_id"] == OTHER_PROJECT


def test_a_range_is_shown_as_it_was_given_and_without_the_bits_of_a_host(other: Any) -> None:
    group = other.make("security_group", name="web")["id"]
    body = {"security_group_id": group, "direction": "ingress"}
    rule = other.make("security_group_rule", **body, remote_ip_prefix="192.0.2.7/24")
    assert (rule["remote_ip_prefix"], rule["normalized_cidr"]) == ("192.0.2.7/24", "192.0.2.0/24")
    same = {"security_group_rule": body | {"remote_ip_prefix": "192.0.2.7/24"}}
    assert get_error(other.call("POST", "/security-group-rules", same)) == (409, "SecurityGroupRuleExists")


@pytest.mark.parametrize(
    "rule",
    [
        {"direction": "sideways"},
        {"protocol": "bogus"},
        {"protocol": "tcp", "port_range_min": 5},
        {"protocol": "tcp", "port_range_min": 9, "port_range_max": 5},
        {"port_range_min": 1, "port_range_max": 2},
        {"protocol": "tcp", "port_range_min": 1, "port_range_max": 70000},
        {"remote_ip_prefix": "fd00::/8"},
        {"protocol": "icmp", "port_range_min": 300},
        {"protocol": "icmpv6", "ethertype": "IPv4"},
        {"protocol": "icmp", "port_range_max": 3},
    ],
)
def test_a_rule_that_means_nothing_is_a_400(other: Any, rule: dict[str, Any]) -> None:
    group = other.make("security_group", name="web")["id"]
    body = {"security_group_id": group, "direction": "ingress"} | rule
    assert other.call("POST", "/security-group-rules", {"security_group_rule": body})[0] == 400


def test_the_error_for_a_rule_with_ports_and_no_protocol_says_what_to_set(other: Any) -> None:
    group = other.make("security_group", name="web")["id"]
    body = {"security_group_id": group, "direction": "ingress", "port_range_min": 22, "port_range_max": 22}
    document = other.call("POST", "/security-group-rules", {"security_group_rule": body})[1]
    assert document["NeutronError"]["message"].startswith("Set protocol to tcp, udp or another with ports")


def test_rules_need_a_group_of_the_callers(other: Any, demo: Any) -> None:
    group = demo.make("security_group", name="web")["id"]
    body = {"security_group_rule": {"security_group_id": group, "direction": "ingress"}}
    assert other.call("POST", "/security-group-rules", body)[0] == 404
    assert replace(demo, roles=("reader",)).call("POST", "/security-group-rules", body)[0] == 403
