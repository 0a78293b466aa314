"""QoS policies: their rules, authorization, and the resource requests that they add to ports."""

from __future__ import annotations

from typing import Any

import pytest

from tests.http.network.conftest import get_error


def policy(client: Any, **values: Any) -> str:
    """The id of a new policy."""
    status, document = client.call("POST", "/qos/policies", {"policy": {"name": "gold"} | values})
    assert status == 201, document
    return document["policy"]["id"]


def rule(client: Any, of: str, kind: str, **values: Any) -> tuple[int, Any]:
    """Create a QoS rule and return (status, document)."""
    return client.call("POST", f"/qos/policies/{of}/{kind}_rules", {f"{kind}_rule": values})


def test_a_policy_shows_its_rules_which_change_and_go(manager: Any) -> None:
    gold = policy(manager)
    limit = rule(manager, gold, "bandwidth_limit", max_kbps=5000)[1]["bandwidth_limit_rule"]
    assert limit | {"id": ""} == {"id": "", "max_kbps": 5000, "max_burst_kbps": 0, "direction": "egress"}
    assert rule(manager, gold, "dscp_marking", dscp_mark=26)[0] == 201
    assert rule(manager, gold, "minimum_packet_rate", min_kpps=3, direction="any")[0] == 201
    shown = manager.get(f"/qos/policies/{gold}")["policy"]["rules"]
    assert [row["type"] for row in shown] == ["bandwidth_limit", "dscp_marking", "minimum_packet_rate"]
    assert shown[0] == limit | {"type": "bandwidth_limit", "qos_policy_id": gold}
    path = f"/qos/policies/{gold}/bandwidth_limit_rules"
    assert manager.get(path) == {"bandwidth_limit_rules": [limit]}
    changed = manager.call("PUT", f"{path}/{limit['id']}", {"bandwidth_limit_rule": {"max_kbps": 7}})[1]
    assert changed == manager.get(f"{path}/{limit['id']}") == {"bandwidth_limit_rule": limit | {"max_kbps": 7}}
    assert manager.call("DELETE", f"{path}/{limit['id']}")[0] == 204
    assert get_error(manager.call("GET", f"{path}/{limit['id']}")) == (404, "QosRuleNotFound")


def test_administrators_see_what_rules_can_say(admin: Any) -> None:
    kinds = [row["type"] for row in admin.get("/qos/rule-types")["rule_types"]]
    assert kinds == ["bandwidth_limit", "dscp_marking", "minimum_bandwidth", "minimum_packet_rate"]
    (driver,) = admin.get("/qos/rule-types/minimum_bandwidth")["rule_type"]["drivers"]
    rate, direction = driver["supported_parameters"]
    assert (rate["parameter_name"], rate["parameter_values"]) == ("min_kbps", {"start": 0, "end": 2**31 - 1})
    assert (direction["parameter_type"], direction["parameter_values"]) == ("choices", ["egress", "ingress"])
    assert get_error(admin.call("GET", "/qos/rule-types/moon")) == (404, "QosRuleNotFound")


def test_a_rule_belongs_to_the_policy_and_type_of_its_path(manager: Any) -> None:
    gold, silver = policy(manager), policy(manager, name="silver")
    made = rule(manager, gold, "bandwidth_limit", max_kbps=1)[1]["bandwidth_limit_rule"]["id"]
    for path in (f"{silver}/bandwidth_limit_rules", f"{gold}/minimum_bandwidth_rules"):
        for method in ("GET", "DELETE"):
            assert get_error(manager.call(method, f"/qos/policies/{path}/{made}")) == (404, "QosRuleNotFound")


@pytest.mark.parametrize(
    ("kind", "values", "status", "error"),
    [
        ("minimum_bandwidth", {"min_kbps": 5}, 409, "QoSRulesConflict"),
        ("bandwidth_limit", {"max_kbps": 99}, 409, "QoSRuleParameterConflict"),
        ("minimum_packet_rate", {"min_kpps": 1, "direction": "any"}, 409, "QoSRuleParameterConflict"),
        ("minimum_bandwidth", {}, 400, "HTTPBadRequest"),
        ("minimum_bandwidth", {"min_kbps": -1, "direction": "ingress"}, 400, "InvalidInput"),
        ("minimum_bandwidth", {"min_kbps": 1, "direction": "any"}, 400, "InvalidInput"),
        ("dscp_marking", {"dscp_mark": 9}, 400, "InvalidInput"),
        ("dscp_marking", {"dscp_mark": 8, "direction": "egress"}, 400, "HTTPBadRequest"),
    ],
)
def test_invalid_rules_are_rejected(manager: Any, kind: str, values: dict[str, Any], status: int, error: str) -> None:
    gold = policy(manager)
    assert rule(manager, gold, "minimum_bandwidth", min_kbps=100)[0] == 201
    assert rule(manager, gold, "minimum_packet_rate", min_kpps=100)[0] == 201
    assert get_error(rule(manager, gold, kind, **values)) == (status, error)


def test_managers_make_policies_and_members_use_them(manager: Any, demo: Any, other: Any, admin: Any) -> None:
    assert get_error(demo.call("POST", "/qos/policies", {"policy": {"name": "x"}})) == (403, "PolicyNotAuthorized")
    own, shared = policy(manager), policy(admin, name="all", shared=True)
    assert get_error(rule(demo, own, "bandwidth_limit", max_kbps=1)) == (403, "PolicyNotAuthorized")
    assert {row["id"] for row in demo.get("/qos/policies")["policies"]} == {own, shared}
    assert [row["id"] for row in other.get("/qos/policies")["policies"]] == [shared]
    network = other.make("network", qos_policy_id=shared)
    assert network["qos_policy_id"] == shared
    assert get_error(other.put("network", network["id"], qos_policy_id=own)) == (404, "QosPolicyNotFound")
    assert get_error(rule(manager, shared, "bandwidth_limit", max_kbps=1)) == (403, "PolicyNotAuthorized")


def test_a_policy_that_is_used_stays(manager: Any, demo: Any) -> None:
    gold, network = policy(manager), demo.make("network")["id"]
    public = demo.get("/networks?name=public")["networks"][0]["id"]
    port = demo.make("port", network_id=network, qos_policy_id=gold)
    address = demo.make("floatingip", floating_network_id=public, qos_policy_id=gold)
    demo.put("network", network, qos_policy_id=gold)
    for noun, key in (("network", network), ("port", port["id"]), ("floatingip", address["id"])):
        assert get_error(manager.call("DELETE", f"/qos/policies/{gold}")) == (409, "QosPolicyInUse")
        assert demo.put(noun, key, qos_policy_id=None)[1][noun]["qos_policy_id"] is None
    assert manager.call("DELETE", f"/qos/policies/{gold}")[0] == 204


def test_new_networks_get_the_projects_default_policy(manager: Any, demo: Any, other: Any) -> None:
    gold, silver = policy(manager, is_default=True), policy(manager, name="silver")
    for word, found in (("True", gold), ("False", silver)):
        assert [row["id"] for row in manager.get(f"/qos/policies?is_default={word}")["policies"]] == [found]
    again = manager.call("PUT", f"/qos/policies/{silver}", {"policy": {"is_default": True}})
    assert get_error(again) == (409, "QoSPolicyDefaultAlreadyExists")
    assert demo.make("network")["qos_policy_id"] == gold
    assert other.make("network")["qos_policy_id"] is None
    assert manager.call("PUT", f"/qos/policies/{gold}", {"policy": {"is_default": False}})[0] == 200
    assert demo.make("network")["qos_policy_id"] is None


def test_a_port_demands_what_its_policy_or_that_of_its_network_guarantees(manager: Any, admin: Any) -> None:
    gold, silver = policy(admin, shared=True), policy(admin, shared=True)
    rule(admin, gold, "minimum_bandwidth", min_kbps=1000)
    rule(admin, gold, "minimum_bandwidth", min_kbps=2000, direction="ingress")
    rule(admin, gold, "minimum_packet_rate", min_kpps=7, direction="any")
    rule(admin, silver, "bandwidth_limit", max_kbps=7)
    rule(admin, silver, "minimum_bandwidth", min_kbps=0)
    where = {"provider__network_type": "flat", "provider__physical_network": "data-net"}
    network = admin.make("network", qos_policy_id=gold, **where)["id"]
    port = admin.make("port", network_id=network)
    assert (port["qos_policy_id"], port["qos_network_policy_id"]) == (None, gold)
    bandwidth, packets = port["resource_request"]["request_groups"]
    assert port["resource_request"]["same_subtree"] == [bandwidth["id"], packets["id"]]
    assert bandwidth["required"] == ["CUSTOM_PHYSNET_DATA_NET", "CUSTOM_VNIC_TYPE_NORMAL"]
    assert bandwidth["resources"] == {"NET_BW_EGR_KILOBIT_PER_SEC": 1000, "NET_BW_IGR_KILOBIT_PER_SEC": 2000}
    assert packets["required"] == ["CUSTOM_VNIC_TYPE_NORMAL"]
    assert packets["resources"] == {"NET_PACKET_RATE_KILOPACKET_PER_SEC": 7}
    assert "resource_request" not in manager.get(f"/ports?id={port['id']}")
    tunnelled = admin.make("port", network_id=admin.make("network")["id"], qos_policy_id=gold)
    assert "CUSTOM_NETWORK_TUNNEL_PROVIDER" in tunnelled["resource_request"]["request_groups"][0]["required"]
    assert admin.put("port", port["id"], qos_policy_id=silver)[1]["port"]["resource_request"] is None
