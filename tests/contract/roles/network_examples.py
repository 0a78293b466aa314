"""Requests to the network service, for the table of roles."""

from __future__ import annotations

from typing import Any

from tests.contract.roles.examples import Examples, ResourceRecipe

_PORTS, _NETWORKS, _ROUTERS = "/v2.0/ports", "/v2.0/networks", "/v2.0/routers"
_NETWORK = {"network": {"name": "<new>"}}
_PAIRS = [{"ip_address": "10.9.0.7"}]


def _subnet(network: str) -> dict[str, Any]:
    return {"subnet": {"network_id": network, "ip_version": 4, "cidr": "10.9.0.0/24"}}


def _port(network: str = "<network>", **values: Any) -> dict[str, Any]:
    return {"port": {"network_id": network} | {name.replace("__", ":"): value for name, value in values.items()}}


def _router(**gateway: Any) -> dict[str, Any]:
    return {"router": {"external_gateway_info": {"network_id": "<public>"} | gateway}}


def _grant(target: str) -> dict[str, Any]:
    policy = {"object_type": "security_group", "object_id": "<group>", "action": "access_as_shared"}
    return {"rbac_policy": policy | {"target_tenant": target}}


_ADDRESS = [{"ip_address": "10.9.0.9"}]
_RULE = {
    "security_group_rule": {
        "security_group_id": "<group>",
        "direction": "ingress",
        "protocol": "tcp",
        "port_range_min": "<new number>",
        "port_range_max": 65535,
    }
}
_BINDING = {"binding": {"host": "<new>"}}
_FLOATING = {"floatingip": {"floating_network_id": "<public>"}}

_POLICIES, _POLICY = "/v2.0/qos/policies", {"policy": {"name": "<new>"}}
_QOS_RULES = {
    "bandwidth_limit": {"bandwidth_limit_rule": {"max_kbps": 1000}},
    "dscp_marking": {"dscp_marking_rule": {"dscp_mark": 8}},
    "minimum_bandwidth": {"minimum_bandwidth_rule": {"min_kbps": 1000}},
    "minimum_packet_rate": {"minimum_packet_rate_rule": {"min_kpps": 1}},
}
_POOLS, _SCOPES, _ADDRESS_GROUPS = "/v2.0/subnetpools", "/v2.0/address-scopes", "/v2.0/address-groups"
_PREFIXES, _ADDRESSES = {"prefixes": ["10.64.0.0/16"]}, {"addresses": ["10.64.0.0/16"]}
_POOL, _SCOPE = {"subnetpool": {"name": "<new>"} | _PREFIXES}, {"address_scope": {"ip_version": 4}}
_TAGGED = {
    _NETWORKS: "network", "/v2.0/subnets": "subnet", _PORTS: "port", _ROUTERS: "router", _POLICIES: "qos policy",
    "/v2.0/floatingips": "floating ip", "/v2.0/security-groups": "group", _POOLS: "pool",
}  # fmt: skip
_TAGS = {"tags": ["<new>"]}


def _rule_name(kind: str) -> str:
    return f"{kind} rule".replace("_", " ")


THINGS = {
    "network": ResourceRecipe(_NETWORKS, _NETWORK, "network.id"),
    "lone network": ResourceRecipe(_NETWORKS, _NETWORK, "network.id", once=True),
    "shared network": ResourceRecipe(_NETWORKS, {"network": {"shared": True}}, "network.id", by="admin"),
    "shared subnet": ResourceRecipe("/v2.0/subnets", _subnet("<shared network>"), "subnet.network_id", by="admin"),
    "public": ResourceRecipe("/v2.0/networks?name=public", None, "networks.0.id", method="GET"),
    "subnet": ResourceRecipe("/v2.0/subnets", _subnet("<network>"), "subnet.id"),
    "lone subnet": ResourceRecipe("/v2.0/subnets", _subnet("<lone network>"), "subnet.id", once=True),
    "addressed network": ResourceRecipe("/v2.0/subnets", _subnet("<lone network>"), "subnet.network_id", once=True),
    "addressed port": ResourceRecipe(_PORTS, _port("<addressed network>"), "port.id", once=True),
    "port": ResourceRecipe(_PORTS, _port(), "port.id"),
    "shared port": ResourceRecipe(_PORTS, _port("<shared network>"), "port.id"),
    "server port": ResourceRecipe(_PORTS, _port(device_owner="compute:nova"), "port.id", once=True),
    "bound port": ResourceRecipe(_PORTS, _port(device_owner="compute:nova", binding__host_id="a",
       project_id="<project>"),
                        "port.id", by="service"),
    "binding": ResourceRecipe(f"{_PORTS}/<bound port>/bindings", _BINDING, "binding.host", by="service", once=True),
    "router": ResourceRecipe(_ROUTERS, {"router": {}}, "router.id"),
    "lone router": ResourceRecipe(_ROUTERS, {"router": {}}, "router.id", once=True),
    "interface": ResourceRecipe(f"{_ROUTERS}/<router>/add_router_interface", {"subnet_id": "<lone subnet>"}, "port_id",
                       method="PUT"),
    "floating ip": ResourceRecipe("/v2.0/floatingips", _FLOATING, "floatingip.id"),
    "group": ResourceRecipe("/v2.0/security-groups", {"security_group": {"name": "<new>"}}, "security_group.id"),
    "public subnet": ResourceRecipe("/v2.0/subnets?name=public-subnet", None, "subnets.0.id", method="GET"),
    "topology": ResourceRecipe("/v2.0/auto-allocated-topology/<project>", None, "auto_allocated_topology.project_id",
                      method="GET"),
    "rule": ResourceRecipe("/v2.0/security-group-rules", _RULE, "security_group_rule.id"),
    "limited": ResourceRecipe("/v2.0/quotas/nobody", {"quota": {"port": 7}}, "=nobody", by="admin", method="PUT",
                      once=True, private=False),
    "rbac policy": ResourceRecipe("/v2.0/rbac-policies", _grant("<new uuid>"), "rbac_policy.id"),
    "pool": ResourceRecipe(_POOLS, _POOL, "subnetpool.id"),
    "scope": ResourceRecipe(_SCOPES, _SCOPE, "address_scope.id"),
    "address group": ResourceRecipe(_ADDRESS_GROUPS, {"address_group": _ADDRESSES}, "address_group.id", once=True),
    "qos policy": ResourceRecipe(_POLICIES, _POLICY, "policy.id", by="manager"),
    "lone qos policy": ResourceRecipe(_POLICIES, _POLICY, "policy.id", by="manager", once=True),
    **{
        _rule_name(kind):
            ResourceRecipe(f"{_POLICIES}/<qos policy>/{kind}_rules", body, f"{kind}_rule.id", by="manager")
        for kind, body in _QOS_RULES.items()
    },
    **{
        f"{thing} tag": ResourceRecipe(f"{path}/<{thing}>/tags", _TAGS, "tags.0", by="manager", method="PUT", once=True)
        for path, thing in _TAGGED.items()
    },
}  # fmt: skip
PATHS = {
    **{f"{path}/{{id}}/tags/{{tag}}": f"{path}/<{thing}>/tags/<{thing} tag>" for path, thing in _TAGGED.items()},
    "/v2.0/extensions/{alias}": "/v2.0/extensions/router",
    f"{_NETWORKS}/{{id}}": f"{_NETWORKS}/<network>",
    f"DELETE {_NETWORKS}/{{id}}": f"{_NETWORKS}/<lone network>",
    "/v2.0/subnets/{id}": "/v2.0/subnets/<subnet>",
    "DELETE /v2.0/subnets/{id}": "/v2.0/subnets/<lone subnet>",
    "/v2.0/policies/{id}/tags": "/v2.0/policies/<qos policy>/tags",
    "/v2.0/policies/{id}/tags/{tag}": "/v2.0/policies/<qos policy>/tags/<qos policy tag>",
    "DELETE /v2.0/subnets/{id}/tags": "/v2.0/subnets/<lone subnet>/tags",
    f"{_PORTS}/{{id}}": f"{_PORTS}/<port>",
    f"PUT {_PORTS}/{{id}} (insecure on shared network)": f"{_PORTS}/<shared port>",
    f"DELETE {_PORTS}/{{id}} (of a server)": f"{_PORTS}/<server port>",
    f"{_PORTS}/{{id}}/bindings": f"{_PORTS}/<bound port>/bindings",
    f"{_PORTS}/{{id}}/bindings/{{host}}": f"{_PORTS}/<bound port>/bindings/<binding>",
    f"{_ROUTERS}/{{id}}": f"{_ROUTERS}/<router>",
    f"DELETE {_ROUTERS}/{{id}}": f"{_ROUTERS}/<lone router>",
    f"PUT {_ROUTERS}/{{id}}/add_router_interface": f"{_ROUTERS}/<lone router>/add_router_interface",
    "/v2.0/floatingips/{id}": "/v2.0/floatingips/<floating ip>",
    "/v2.0/security-groups/{id}": "/v2.0/security-groups/<group>",
    "/v2.0/security-group-rules/{id}": "/v2.0/security-group-rules/<rule>",
    "/v2.0/rbac-policies/{id}": "/v2.0/rbac-policies/<rbac policy>",
    f"{_POOLS}/{{id}}": f"{_POOLS}/<pool>",
    f"{_SCOPES}/{{id}}": f"{_SCOPES}/<scope>",
    f"{_ADDRESS_GROUPS}/{{id}}": f"{_ADDRESS_GROUPS}/<address group>",
    "/v2.0/qos/rule-types/{type}": "/v2.0/qos/rule-types/dscp_marking",
    f"{_POLICIES}/{{id}}": f"{_POLICIES}/<qos policy>",
    f"DELETE {_POLICIES}/{{id}}": f"{_POLICIES}/<lone qos policy>",
    **{f"{_POLICIES}/{{policy}}/{kind}_rules": f"{_POLICIES}/<qos policy>/{kind}_rules" for kind in _QOS_RULES},
    **{
        f"POST {_POLICIES}/{{policy}}/{kind}_rules": f"{_POLICIES}/<lone qos policy>/{kind}_rules"
        for kind in _QOS_RULES
    },
    **{
        f"{_POLICIES}/{{policy}}/{kind}_rules/{{id}}": f"{_POLICIES}/<qos policy>/{kind}_rules/<{_rule_name(kind)}>"
        for kind in _QOS_RULES
    },
    "/v2.0/quotas/{project}": "/v2.0/quotas/<project>",
    "PUT /v2.0/quotas/{project}": "/v2.0/quotas/nobody",
    "DELETE /v2.0/quotas/{project}": "/v2.0/quotas/<limited>",
    "/v2.0/auto-allocated-topology/{project}": "/v2.0/auto-allocated-topology/<topology>",
}
BODIES = {
    f"POST {_NETWORKS}": _NETWORK,
    f"POST {_NETWORKS} (shared)": {"network": {"shared": True}},
    f"POST {_NETWORKS} (provider)": {"network": {"provider:network_type": "geneve"}},
    f"PUT {_NETWORKS}/{{id}}": _NETWORK,
    "POST /v2.0/subnets": _subnet("<lone network>"),
    "PUT /v2.0/subnets/{id}": {"subnet": {"name": "<new>"}},
    f"POST {_PORTS}": _port(),
    f"POST {_PORTS} (on shared network)": _port("<shared network>"),
    f"POST {_PORTS} (address on shared network)": _port("<shared subnet>", fixed_ips=_ADDRESS),
    f"POST {_PORTS} (pairs on shared network)": _port("<shared network>", allowed_address_pairs=_PAIRS),
    f"POST {_PORTS} (host)": _port(binding__host_id="sim-0001"),
    f"POST {_PORTS} (profile)": _port(binding__profile={"a": 1}),
    f"PUT {_PORTS}/{{id}}": {"port": {"name": "<new>"}},
    f"PUT {_PORTS}/{{id}} (mac)": {"port": {"mac_address": "fa:16:3e:01:02:03"}},
    f"PUT {_PORTS}/{{id}} (insecure on shared network)": {
        "port": {"port_security_enabled": False, "security_groups": []}},
    f"POST {_PORTS}/{{id}}/bindings": _BINDING,
    f"POST {_ROUTERS}": {"router": {"name": "<new>"}},
    f"POST {_ROUTERS} (snat)": _router(enable_snat=False),
    f"POST {_ROUTERS} (gateway address)": _router(external_fixed_ips=[{"subnet_id": "<public subnet>"}]),
    f"PUT {_ROUTERS}/{{id}}": {"router": {"name": "<new>"}},
    f"PUT {_ROUTERS}/{{id}} (snat)": _router(enable_snat=True),
    f"PUT {_ROUTERS}/{{id}}/add_router_interface": {"subnet_id": "<lone subnet>"},
    f"PUT {_ROUTERS}/{{id}}/remove_router_interface": {"port_id": "<interface>"},
    "POST /v2.0/floatingips": _FLOATING,
    "POST /v2.0/floatingips (address)": {"floatingip": {
        "floating_network_id": "<public>", "floating_ip_address": "127.200.0.200"}},
    "PUT /v2.0/floatingips/{id}": {"floatingip": {"description": "<new>"}},
    "POST /v2.0/security-groups": {"security_group": {"name": "<new>"}},
    "PUT /v2.0/security-groups/{id}": {"security_group": {"name": "<new>"}},
    "POST /v2.0/security-group-rules": _RULE,
    "POST /v2.0/rbac-policies": _grant("<new uuid>"),
    "PUT /v2.0/rbac-policies/{id}": {"rbac_policy": {"target_tenant": "<new uuid>"}},
    f"POST {_POLICIES}": _POLICY,
    f"PUT {_POLICIES}/{{id}}": _POLICY,
    **{f"POST {_POLICIES}/{{policy}}/{kind}_rules": body for kind, body in _QOS_RULES.items()},
    **{f"PUT {_POLICIES}/{{policy}}/{kind}_rules/{{id}}": body for kind, body in _QOS_RULES.items()},
    **{f"{verb} {path}/{{id}}/tags": _TAGS for path in (*_TAGGED, "/v2.0/policies") for verb in ("PUT", "POST")},
    f"POST {_NETWORKS} (segments)": {"network": {"segments": [{"provider:network_type": "geneve"}]}},
    **{f"POST {_ROUTERS} ({flag})": {"router": {flag: True}} for flag in ("distributed", "ha")},
    **{f"PUT {_ROUTERS}/{{id}}/{verb}_extraroutes": {"router": {"routes": []}} for verb in ("add", "remove")},
    f"POST {_POOLS}": _POOL,
    f"POST {_POOLS} (shared)": {"subnetpool": _PREFIXES | {"name": "<new>", "shared": True}},
    f"PUT {_POOLS}/{{id}}": {"subnetpool": {"name": "<new>"}},
    **{f"PUT {_POOLS}/{{id}}/{verb}_prefixes": {"prefixes": ["10.70.0.0/16"]} for verb in ("add", "remove")},
    f"POST {_SCOPES}": _SCOPE,
    f"POST {_SCOPES} (shared)": {"address_scope": {"ip_version": 4, "shared": True}},
    f"PUT {_SCOPES}/{{id}}": {"address_scope": {"name": "<new>"}},
    f"POST {_ADDRESS_GROUPS}": {"address_group": {"name": "<new>"}},
    f"PUT {_ADDRESS_GROUPS}/{{id}}": {"address_group": {"name": "<new>"}},
    f"PUT {_ADDRESS_GROUPS}/{{id}}/add_addresses": {"addresses": ["10.70.0.0/16"]},
    f"PUT {_ADDRESS_GROUPS}/{{id}}/remove_addresses": _ADDRESSES,
    "PUT /v2.0/quotas/{project}": {"quota": {"port": 7}},
}  # fmt: skip
REFUSALS = {"POST /v2.0/floatingips (address)": 409, f"POST {_PORTS} (address on shared network)": 409}

EXAMPLES = Examples(
    "/networking", THINGS, PATHS, BODIES, REFUSALS, ends={f"PUT {_ROUTERS}/{{id}}/remove_router_interface": "interface"}
)
