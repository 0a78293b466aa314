"""/servers/{id}/os-security-groups: the security groups of a server's ports, in nova-network's format."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.compute.servers.network import security_groups
from kilonova.http.fields import Arr, Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import NUMBER_OR_NONE, OBJECT, TEXT, TEXT_OR_NONE, whole

Rule = dict[str, Any]


_RULE = whole(
    id=TEXT, parent_group_id=TEXT, ip_protocol=TEXT_OR_NONE, from_port=NUMBER_OR_NONE, to_port=NUMBER_OR_NONE,
    group=OBJECT, ip_range=OBJECT,
)  # fmt: skip
GROUP = whole(id=TEXT, name=TEXT, tenant_id=TEXT, description=TEXT, rules=Arr(_RULE))


def format_group(group: Mapping[str, Any], sources: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
    """Convert a security group of the network service to the Compute API's format.

    sources: the remote groups that rules refer to, by id. Egress rules, and rules whose remote group is not in
    `sources`, are omitted.
    """
    rules = [rule for rule in group.get("security_group_rules") or () if rule["direction"] == "ingress"]
    return {
        "id": group["id"],
        "name": group["name"],
        "description": group["description"],
        "tenant_id": group["project_id"],
        "rules": [
            format_rule(rule, sources.get(rule["remote_group_id"]))
            for rule in rules
            if not rule["remote_group_id"] or rule["remote_group_id"] in sources
        ],
    }


def format_rule(rule: Rule, source: Mapping[str, Any] | None) -> dict[str, Any]:
    """Convert an ingress rule to the Compute API's format. source: its remote group, or None for a CIDR rule."""
    low, high = _get_port_range(rule)
    anywhere = "::/0" if rule.get("ethertype") == "IPv6" else "0.0.0.0/0"
    return {
        "id": rule["id"],
        "parent_group_id": rule["security_group_id"],
        "ip_protocol": rule["protocol"],
        "from_port": low,
        "to_port": high,
        "group": {"name": source["name"], "tenant_id": source["project_id"]} if source else {},
        "ip_range": {} if source else {"cidr": rule.get("remote_ip_prefix") or anywhere},
    }


def _get_port_range(rule: Rule) -> tuple[int | None, int | None]:
    """Return a rule's port range. An open range becomes 1 to 65535, or -1 for protocols without ports."""
    low, high = rule.get("port_range_min"), rule.get("port_range_max")
    if not rule["protocol"] or (low, high) != (None, None):
        return low, high
    return (1, 65535) if rule["protocol"].lower() in ("tcp", "udp") else (-1, -1)


def index(req: ServerRequest) -> dict[str, Any]:
    """List the security groups of a server."""
    result = security_groups.list_for_server(req.api, req.ctx, req.target)
    return {"security_groups": [format_group(group, result.sources) for group in result.groups]}


OPS: Final = (
    Op(
        "GET",
        "/servers/{server_id}/os-security-groups",
        index,
        policy="os_compute_api:os-security-groups:list",
        target=find_server,
        query=Query(strict="2.102"),
        errors=(404,),
        response=wrap("security_groups", Arr(GROUP)),
    ),
)
