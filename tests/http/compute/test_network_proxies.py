"""The Compute API's proxies for networks, security groups and floating IPs, checked at the network service."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.core import ids
from tests.support.compute_client import ComputeClient
from tests.support.resources import NETWORK


@pytest.fixture
def old(demo: ComputeClient) -> ComputeClient:
    """The member, at the last version that has these operations."""
    return demo.at("2.35")


@pytest.fixture
def group(old: ComputeClient) -> Iterator[dict[str, Any]]:
    """A security group that was created through the Compute API."""
    body = {"security_group": {"name": "proxied", "description": "old"}}
    made: dict[str, Any] = old.ok("POST", "/os-security-groups", body)["security_group"]
    yield made
    old.request("DELETE", f"/os-security-groups/{made['id']}")


def test_networks_are_those_that_the_caller_may_see(
    old: ComputeClient, admin: ComputeClient, alt: ComputeClient
) -> None:
    own = {"network": {"name": "mine", "shared": False}}
    mine = old.ok("POST", "/networks", own, service=NETWORK)["network"]["id"]
    try:
        listed = {row["id"]: row["label"] for row in old.get("/os-networks")["networks"]}
        assert listed == {row["id"]: row["name"] for row in old.get("/networks", service=NETWORK)["networks"]}
        assert (listed[mine], sorted(listed.values())) == ("mine", ["mine", "private", "public"])
        assert mine not in [row["id"] for row in alt.get("/os-networks")["networks"]]
        assert mine in [row["id"] for row in admin.get("/os-networks")["networks"]]
        shown = old.get(f"/os-networks/{mine}")["network"]
        assert (shown["id"], shown["label"], shown["cidr"], "mtu" in shown) == (mine, "mine", None, False)
        assert "mtu" in admin.get(f"/os-networks/{mine}")["network"]
        brief = {"id": mine, "label": "mine", "cidr": "None"}
        assert old.get(f"/os-tenant-networks/{mine}") == {"network": brief}
        assert brief in old.get("/os-tenant-networks")["networks"]
    finally:
        old.ok("DELETE", f"/networks/{mine}", service=NETWORK)
    for path in ("/os-networks", "/os-tenant-networks"):
        old.refused(404, "GET", f"{path}/{mine}")


def test_a_security_group_is_created_changed_and_deleted(
    old: ComputeClient, group: dict[str, Any], alt: ComputeClient
) -> None:
    path = f"/os-security-groups/{group['id']}"
    assert group == {
        "id": group["id"],
        "name": "proxied",
        "description": "old",
        "tenant_id": old.project,
        "rules": [],
    }
    assert group in old.get("/os-security-groups")["security_groups"]
    body = {"security_group": {"name": "renamed", "description": ""}}
    assert old.ok("PUT", path, body)["security_group"]["name"] == "renamed"
    assert old.get(f"/security-groups/{group['id']}", service=NETWORK)["security_group"]["name"] == "renamed"
    alt.refused(404, "GET", path)
    alt.refused(404, "DELETE", path)
    old.ok("DELETE", path, status=202)
    assert old.status("GET", f"/security-groups/{group['id']}", service=NETWORK) == 404
    for method, sent in (("GET", None), ("PUT", body), ("DELETE", None)):
        old.refused(404, method, path, sent)
        old.refused(400, method, "/os-security-groups/7", sent)


def test_the_default_group_stays_as_it_is(old: ComputeClient) -> None:
    groups = {row["name"]: row["id"] for row in old.get("/os-security-groups")["security_groups"]}
    path = f"/os-security-groups/{groups['default']}"
    old.refused(400, "DELETE", path)
    old.refused(400, "PUT", path, {"security_group": {"name": "x", "description": ""}})
    old.refused(400, "POST", "/os-security-groups", {"security_group": {"name": "default", "description": ""}})


def test_security_groups_come_in_pages_and_for_administrators_from_all_projects(
    old: ComputeClient, group: dict[str, Any], admin: ComputeClient
) -> None:
    every = old.get("/os-security-groups")["security_groups"]
    assert old.get("/os-security-groups?offset=1&limit=1")["security_groups"] == every[1:2]
    old.refused(400, "GET", "/os-security-groups?limit=-1")
    assert group not in admin.get("/os-security-groups")["security_groups"]
    assert group in admin.get("/os-security-groups?all_tenants=1")["security_groups"]
    assert old.get("/os-security-groups?all_tenants=1")["security_groups"] == every


def test_rules_for_addresses_and_for_members_are_created_and_deleted(old: ComputeClient, group: dict[str, Any]) -> None:
    path, parent = "/os-security-group-rules", {"parent_group_id": group["id"]}
    web = {"ip_protocol": "TCP", "from_port": "80", "to_port": 81, "cidr": "192.0.2.7/24"}
    made = old.ok("POST", path, {"security_group_rule": parent | web})["security_group_rule"]
    assert made == {
        "id": made["id"],
        **parent,
        "ip_protocol": "tcp",
        "from_port": 80,
        "to_port": 81,
        "ip_range": {"cidr": "192.0.2.7/24"},
        "group": {},
    }
    stored = old.get(f"/security-group-rules/{made['id']}", service=NETWORK)["security_group_rule"]
    assert (stored["direction"], stored["ethertype"], stored["port_range_max"]) == ("ingress", "IPv4", 81)
    refusal = old.refused(400, "POST", path, {"security_group_rule": parent | web})
    assert refusal.endswith(f"Security group rule already exists. Rule id is {made['id']}.")
    ping = {"ip_protocol": "icmp", "from_port": -1, "to_port": -1, "cidr": "2001:db8::/32"}
    members = {"group_id": group["id"], "ip_protocol": None, "from_port": None, "to_port": None, "cidr": None}
    for rule in (ping, members):
        old.ok("POST", path, {"security_group_rule": parent | rule})
    shown = old.get(f"/os-security-groups/{group['id']}")["security_group"]["rules"]
    found = {rule["ip_protocol"]: (rule["from_port"], rule["ip_range"], rule["group"]) for rule in shown}
    own = {"name": "proxied", "tenant_id": old.project}
    assert found == {
        "tcp": (80, {"cidr": "192.0.2.7/24"}, {}),
        "ipv6-icmp": (-1, {"cidr": "2001:db8::/32"}, {}),
        None: (None, {}, own),
    }
    for rule in shown:
        old.ok("DELETE", f"{path}/{rule['id']}", status=202)
        old.refused(404, "DELETE", f"{path}/{rule['id']}")
    assert old.get(f"/os-security-groups/{group['id']}")["security_group"]["rules"] == []


@pytest.mark.parametrize(
    ("wrong", "said"),
    [
        ({"from_port": None}, "Not enough parameters"),
        ({"ip_protocol": "gre"}, "Invalid ip_protocol gre"),
        ({"from_port": 90}, "Invalid port range 90:80"),
        ({"from_port": 0}, "1:65535"),
        ({"cidr": "192.0.2.0/40"}, "Invalid cidr"),
        ({"cidr": "192.0.2.0/0"}, "Invalid cidr"),
        ({"cidr": "nowhere"}, "Invalid cidr"),
        ({"parent_group_id": "7"}, "parent_group_id"),
    ],
)
def test_an_invalid_rule_is_rejected(old: ComputeClient, wrong: dict[str, Any], said: str) -> None:
    rule = {"parent_group_id": ids.new_uuid(), "ip_protocol": "tcp", "from_port": 80, "to_port": 80}
    assert said in old.refused(400, "POST", "/os-security-group-rules", {"security_group_rule": rule | wrong})


def test_a_rule_needs_groups_that_exist(old: ComputeClient, group: dict[str, Any]) -> None:
    for wrong in ({"parent_group_id": ids.new_uuid()}, {"group_id": ids.new_uuid()}):
        rule = {"parent_group_id": group["id"], "group_id": group["id"]} | wrong
        old.refused(404, "POST", "/os-security-group-rules", {"security_group_rule": rule})
    old.refused(400, "DELETE", "/os-security-group-rules/7")


def test_a_floating_ip_is_allocated_from_a_pool_and_released(old: ComputeClient, alt: ComputeClient) -> None:
    path = "/os-floating-ips"
    assert old.get("/os-floating-ip-pools") == {"floating_ip_pools": [{"name": "public"}]}
    for body in (None, {"pool": None}, {"pool": "public"}):
        made = old.ok("POST", path, body)["floating_ip"]
        stored = old.get(f"/floatingips/{made['id']}", service=NETWORK)["floatingip"]
        assert made == {
            "id": stored["id"],
            "ip": stored["floating_ip_address"],
            "fixed_ip": None,
            "instance_id": None,
            "pool": "public",
        }
        assert old.get(f"{path}/{made['id']}") == {"floating_ip": made}
        assert made in old.get(path)["floating_ips"]
        assert alt.get(path) == {"floating_ips": []}
        alt.refused(404, "DELETE", f"{path}/{made['id']}")
        old.ok("DELETE", f"{path}/{made['id']}", status=202)
        assert old.status("GET", f"/floatingips/{made['id']}", service=NETWORK) == 404
        for method in ("GET", "DELETE"):
            old.refused(404, method, f"{path}/{made['id']}")
    assert "These exist: public" in old.refused(404, "POST", path, {"pool": "private"})


def test_the_quotas_of_the_network_service_hold(old: ComputeClient, admin: ComputeClient) -> None:
    quotas, limits = f"/quotas/{old.project}", {"quota": {"security_group": 0, "floatingip": 0, "force": True}}
    admin.ok("PUT", quotas, limits, service=NETWORK)
    try:
        body = {"security_group": {"name": "more", "description": ""}}
        for path, sent in {"/os-security-groups": body, "/os-floating-ips": {}}.items():
            assert "quota" in old.refused(403, "POST", path, sent)
    finally:
        admin.ok("DELETE", quotas, service=NETWORK)
