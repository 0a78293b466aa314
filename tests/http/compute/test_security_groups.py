"""Security groups of a server: they are those of its ports."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.core import ids
from tests.support.api_client import Response
from tests.support.compute_client import ComputeClient
from tests.support.resources import NETWORK, boot_bare, delete, network


@pytest.fixture(scope="module")
def connected(demo: ComputeClient) -> Iterator[str]:
    """A server with a port on the private network."""
    server = boot_bare(demo, networks=[{"uuid": network(demo)}])["id"]
    yield server
    delete(demo, server)


@pytest.fixture
def web(demo: ComputeClient) -> Iterator[dict[str, Any]]:
    """A security group that lets HTTP in, from everywhere and from its own members."""
    group: dict[str, Any] = demo.ok("POST", "/security-groups", {"security_group": {"name": "web"}}, service=NETWORK)
    group = group["security_group"]
    rule = {"security_group_id": group["id"], "direction": "ingress", "protocol": "tcp"}
    port = {"port_range_min": 80, "port_range_max": 80}
    for more in (port, {"remote_group_id": group["id"]}):
        demo.ok("POST", "/security-group-rules", {"security_group_rule": rule | more}, service=NETWORK)
    yield group
    demo.ok("DELETE", f"/security-groups/{group['id']}", service=NETWORK)


def act(client: ComputeClient, server: str, name: str, group: str) -> Response:
    return client.request("POST", f"/servers/{server}/action", {name: {"name": group}})


def names(client: ComputeClient, server: str) -> list[str]:
    return [group["name"] for group in client.get(f"/servers/{server}/os-security-groups")["security_groups"]]


def test_a_group_is_added_and_removed_by_name_and_by_id(
    demo: ComputeClient, connected: str, web: dict[str, Any]
) -> None:
    assert names(demo, connected) == ["default"]
    for key in ("web", web["id"]):
        assert act(demo, connected, "addSecurityGroup", key).status == 202
        assert act(demo, connected, "addSecurityGroup", key).status == 400
        assert names(demo, connected) == ["default", "web"]
        assert {"name": "web"} in demo.get(f"/servers/{connected}")["server"]["security_groups"]
        assert act(demo, connected, "removeSecurityGroup", key).status == 202
        assert names(demo, connected) == ["default"]
        assert act(demo, connected, "removeSecurityGroup", key).status == 404


def test_groups_are_shown_with_their_rules_for_incoming_traffic(
    demo: ComputeClient, connected: str, web: dict[str, Any]
) -> None:
    act(demo, connected, "addSecurityGroup", "web")
    default, shown = demo.get(f"/servers/{connected}/os-security-groups")["security_groups"]
    act(demo, connected, "removeSecurityGroup", "web")
    assert [rule["group"] for rule in default["rules"]] == [{"name": "default", "tenant_id": demo.project}] * 2
    assert (shown["id"], shown["tenant_id"], shown["description"]) == (web["id"], demo.project, "")
    rules = {(rule["from_port"], rule["to_port"]): rule for rule in shown["rules"]}
    assert rules.keys() == {(80, 80), (1, 65535)}
    assert (rules[80, 80]["ip_range"], rules[80, 80]["group"]) == ({"cidr": "0.0.0.0/0"}, {})
    members = rules[1, 65535]
    assert (members["ip_range"], members["group"]) == ({}, {"name": "web", "tenant_id": demo.project})
    assert (members["ip_protocol"], members["parent_group_id"]) == ("tcp", web["id"])


def test_what_cannot_be_added_is_refused(
    demo: ComputeClient, connected: str, web: dict[str, Any], server: dict[str, Any]
) -> None:
    path, unknown = f"/servers/{connected}/action", ids.new_uuid()
    for name in ("nothing", unknown):
        assert f"Security group {name} not found" in demo.refused(
            404, "POST", path, {"addSecurityGroup": {"name": name}}
        )
    twin = demo.ok("POST", "/security-groups", {"security_group": {"name": "web"}}, service=NETWORK)["security_group"]
    assert "Multiple security groups" in demo.refused(409, "POST", path, {"addSecurityGroup": {"name": "web"}})
    demo.ok("DELETE", f"/security-groups/{twin['id']}", service=NETWORK)
    demo.refused(400, "POST", path, {"addSecurityGroup": {"name": ""}})
    assert "has no port" in demo.refused(
        404, "POST", f"/servers/{server['id']}/action", {"addSecurityGroup": {"name": "web"}}
    )
    assert names(demo, server["id"]) == []


def test_queries_are_refused_from_2_102(demo: ComputeClient, connected: str) -> None:
    demo.at("2.101").get(f"/servers/{connected}/os-security-groups?x=1")
    demo.at("2.102").refused(400, "GET", f"/servers/{connected}/os-security-groups?x=1")
