"""Security groups and their rules. A project's `default` group is created on first use."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.list_queries import CALLER_PROJECT
from kilonova.embedded.network import errors, sharing
from kilonova.embedded.network.address_groups import ADDRESS_GROUP
from kilonova.embedded.network.api_conventions import CONVENTIONS, NAMED, STANDARD, Request, require_owner
from kilonova.embedded.network.field_types import FLAG, PREFIX_OR_NONE, UUID, UUID_OR_NONE
from kilonova.embedded.network.tables import (
    DEFAULT_GROUPS,
    GROUPS,
    RULES,
    default_groups,
    groups,
    port_groups,
    rules,
)
from kilonova.embedded.resource.crud import build_row, fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http import string_formats
from kilonova.http.fields import Converted, Enum, Int, Raw
from kilonova.sql.connection import Connection

DEFAULT = "default"

# IANA protocol numbers by Neutron's protocol names.
PROTOCOLS = {
    "ah": 51, "dccp": 33, "egp": 8, "esp": 50, "gre": 47, "icmp": 1, "icmpv6": 58, "igmp": 2, "ipip": 4,
    "ipv6-encap": 41, "ipv6-frag": 44, "ipv6-icmp": 58, "ipv6-nonxt": 59, "ipv6-opts": 60, "ipv6-route": 43,
    "ospf": 89, "pgm": 113, "rsvp": 46, "sctp": 132, "tcp": 6, "udp": 17, "udplite": 136, "vrrp": 112,
}  # fmt: skip
_PROTOCOLS_WITH_PORTS = frozenset((6, 17, 33, 132, 136))
_REMOTES = ("remote_ip_prefix", "remote_group_id", "remote_address_group_id")
ICMP = frozenset((1, 58))
_RULES_OF = (
    sa.select(RULES)
    .where(RULES.c.security_group_id.in_(sa.bindparam("groups", type_=sa.String, expanding=True)))
    .order_by(RULES.c.created_at, RULES.c.id)
)
_VISIBLE = sa.select(GROUPS.c.id).where(GROUPS.c.id.in_(sa.bindparam("ids", type_=sa.String, expanding=True)))
_SHARED = sharing.select_granted("security_group")
_USABLE = _VISIBLE.where(sa.or_(GROUPS.c.project_id == CALLER_PROJECT, GROUPS.c.id.in_(_SHARED)))
_DEFAULT_OF = sa.select(DEFAULT_GROUPS.c.group_id).where(
    DEFAULT_GROUPS.c.project_id == sa.bindparam("project", type_=sa.String)
)


# -- the default group -------------------------------------------------------------------------------------------


def get_or_create_default(c: Connection, project: str) -> str:
    """Return the id of the project's default security group, creating it if necessary.

    Raises Duplicate if a concurrent request created it first.
    """
    group_id = c.execute(_DEFAULT_OF, {"project": project}).scalar()
    if group_id is not None:
        return str(group_id)
    row = build_row(GROUP, {"name": DEFAULT, "description": "Default security group", "project_id": project})
    GROUP.insert(c, row)
    default_groups.insert(c, {"project_id": project, "group_id": row["id"]})
    _add_default_rules(c, row, inward=True)
    return str(row["id"])


def ensure_default(caller: Caller, requested: str | None) -> None:
    """Create a project's default security group if it is missing.

    The project is the caller's, or `requested` if the caller is an administrator.
    """
    project = (requested if caller.privileged else None) or caller.project_id
    if project is None:
        return
    with caller.api.database.read() as c:
        if c.execute(_DEFAULT_OF, {"project": project}).scalar() is not None:
            return
    transact(caller.api.database, lambda c: get_or_create_default(c, project))


def _add_default_rules(c: Connection, group: Row, *, inward: bool) -> None:
    """Insert a new security group's initial rules: all egress and, with `inward`, ingress from its members."""
    for direction in ("egress", "ingress") if inward else ("egress",):
        for ethertype in ("IPv4", "IPv6"):
            rule = {
                "project_id": group["project_id"],
                "security_group_id": group["id"],
                "direction": direction,
                "ethertype": ethertype,
                "remote_group_id": group["id"] if direction == "ingress" else None,
            }
            RULE.insert(c, build_row(RULE, rule))


def resolve_for_port(c: Connection, caller: Caller, project: str, requested: Sequence[str] | None) -> list[str]:
    """Return the security group ids for a port: the requested groups, or the project's default if None.

    Raises SecurityGroupNotFound if the project may not use a requested group.
    """
    if requested is None:
        return [get_or_create_default(c, project)]
    if not requested:
        return []
    statement = _VISIBLE if caller.privileged else _USABLE
    known = set(c.execute(statement, {"ids": list(requested), "me": project}).scalars())
    for group in requested:
        if group not in known:
            raise errors.SecurityGroupNotFound(id=group)
    return list(requested)


# -- groups ------------------------------------------------------------------------------------------------------


def _create_group(c: Connection, caller: Caller, row: Row) -> None:
    get_or_create_default(c, row["project_id"])
    if row["name"] == DEFAULT:
        raise errors.SecurityGroupDefaultAlreadyExists
    GROUP.insert(c, row)
    _add_default_rules(c, row, inward=False)


def _update_group(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    is_default = default_groups.any(c, {"group_id": row["id"]})
    if "name" in changes and changes["name"] != row["name"] and (is_default or changes["name"] == DEFAULT):
        raise errors.SecurityGroupCannotRemoveDefault("The name of the default security group is its own, and stays.")
    flips = changes.get("stateful", row["stateful"]) != row["stateful"]
    if flips and port_groups.any(c, {"group_id": row["id"]}):
        raise errors.SecurityGroupInUse(id=row["id"])


def _delete_group(c: Connection, caller: Caller, row: Row) -> None:
    if port_groups.any(c, {"group_id": row["id"]}):
        raise errors.SecurityGroupInUse(id=row["id"])
    if not caller.privileged and default_groups.any(c, {"group_id": row["id"]}):
        raise errors.SecurityGroupCannotRemoveDefault
    for column in ("security_group_id", "remote_group_id"):
        rules.delete(c, {column: row["id"]})
    sharing.delete_with_policies(c, GROUP, row)


def _derive_group(c: Connection, rows: list[Row]) -> None:
    rules_by_group: dict[str, list[Row]] = {row["id"]: [] for row in rows}
    group_rules = (
        [dict(row) for row in c.execute(_RULES_OF, {"groups": list(rules_by_group)}).mappings()]
        if rules_by_group
        else []
    )
    _derive_rule(c, group_rules)
    for rule in group_rules:
        rules_by_group[rule["security_group_id"]].append(rule)
    for row in rows:
        row["security_group_rules"] = rules_by_group[row["id"]]


# -- rules -------------------------------------------------------------------------------------------------------


def get_protocol_number(protocol: str | None) -> int | None:
    """Return the IANA number of a rule's protocol, or None if the rule matches any protocol."""
    if protocol is None:
        return None
    return int(protocol) if protocol.isdecimal() else PROTOCOLS[protocol]


def _render_rules(row: Row, req: Request) -> list[Row]:
    return RULE.view.render_list(row.get("security_group_rules", ()), req)


def _create_rule(c: Connection, caller: Caller, row: Row) -> None:
    group = fetch(c, caller, GROUP, row["security_group_id"], lock=True)
    require_owner(caller, GROUP, group)
    row["project_id"] = group["project_id"]
    _check_rule(row)
    if row["remote_group_id"] is not None:
        fetch(c, caller, GROUP, row["remote_group_id"])
    if row["remote_address_group_id"] is not None:
        fetch(c, caller, ADDRESS_GROUP, row["remote_address_group_id"], lock=True)
    duplicates = [
        old for old in rules.find(c, {"security_group_id": group["id"]}) if _build_rule_key(old) == _build_rule_key(row)
    ]
    if duplicates:
        raise errors.SecurityGroupRuleExists(id=duplicates[0]["id"])
    RULE.insert(c, row)


def _build_rule_key(row: Row) -> tuple[Any, ...]:
    anywhere = "0.0.0.0/0" if row["ethertype"] == "IPv4" else "::/0"
    prefix = _normalize_cidr(row["remote_ip_prefix"])
    return (
        row["direction"],
        row["ethertype"],
        get_protocol_number(row["protocol"]),
        row["port_range_min"],
        row["port_range_max"],
        None if prefix == anywhere else prefix,
        row["remote_group_id"],
        row["remote_address_group_id"],
    )


def _normalize_cidr(prefix: str | None) -> str | None:
    """Return the CIDR with its host bits cleared."""
    return None if prefix is None else str(ipaddress.ip_network(prefix, strict=False))


def _check_rule(row: Row) -> None:
    number, low, high = get_protocol_number(row["protocol"]), row["port_range_min"], row["port_range_max"]
    if sum(row[name] is not None for name in _REMOTES) > 1:
        raise errors.HTTPBadRequest(f"Only one of {', '.join(_REMOTES)} may be given.")
    prefix = row["remote_ip_prefix"]
    if prefix is not None and f"IPv{ipaddress.ip_interface(prefix).version}" != row["ethertype"]:
        raise errors.HTTPBadRequest(f"Conflicting value ethertype {row['ethertype']} for CIDR {prefix}")
    if number == 58 and row["ethertype"] == "IPv4":
        raise errors.HTTPBadRequest("ICMP version 6 does not go with IPv4.")
    if (low, high) == (None, None):
        return
    if number in ICMP:
        if low is None:
            raise errors.HTTPBadRequest("An ICMP code needs an ICMP type (port_range_min).")
        if low > 255 or (high is not None and high > 255):
            raise errors.HTTPBadRequest("ICMP types and codes go from 0 to 255.")
    elif number not in _PROTOCOLS_WITH_PORTS:
        raise errors.HTTPBadRequest(
            f"Set protocol to tcp, udp or another with ports: {row['protocol'] or 'any'} has no port range."
        )
    elif low is None or high is None or low > high:
        raise errors.HTTPBadRequest("Both ends of the port range are needed, the lower one first.")
    elif low == 0 and number in (6, 17):
        raise errors.HTTPBadRequest("Ports begin at 1.")


def _derive_rule(c: Connection, rows: list[Row]) -> None:
    group_ids = {row["security_group_id"] for row in rows}
    default_rows = default_groups.find(c, {"group_id": group_ids}) if group_ids else []
    defaults = {row["group_id"] for row in default_rows}
    for row in rows:
        row["normalized_cidr"] = _normalize_cidr(row["remote_ip_prefix"])
        row["belongs_to_default_sg"] = row["security_group_id"] in defaults


def _is_protocol(text: str) -> bool:
    name = text.lower()
    return name in PROTOCOLS or name in _ANY_PROTOCOL or (name.isdecimal() and len(name) <= 4 and int(name) <= 255)


_ANY_PROTOCOL = ("any", "")
string_formats.register("ip-protocol", _is_protocol, "It is not the name or number of an IP protocol.")
_PROTOCOL = Converted(
    Raw({"type": ["string", "integer", "null"], "format": "ip-protocol", "minimum": 0, "maximum": 255}),
    lambda value: None if str(value).lower() in (*_ANY_PROTOCOL, "0") else str(value).lower(),
)
_ETHERTYPE = Converted(Enum("IPv4", "IPv6", "ipv4", "ipv6", "IPV4", "IPV6"), lambda value: f"IPv{value[-1]}")
_PORT = Int(0, 65535, null=True)
RULE = Resource(
    "security_group_rule", "security_group_rules", rules, errors.SecurityGroupRuleNotFound, CONVENTIONS,
    (
        *STANDARD,
        Attribute("security_group_id", UUID, REQUIRED, set="create"),
        Attribute("direction", Enum("ingress", "egress"), REQUIRED, set="create"),
        Attribute("ethertype", _ETHERTYPE, "IPv4", set="create"),
        Attribute("protocol", _PROTOCOL, set="create"),
        Attribute("port_range_min", _PORT, set="create"),
        Attribute("port_range_max", _PORT, set="create"),
        Attribute("remote_ip_prefix", PREFIX_OR_NONE, set="create"),
        Attribute("remote_group_id", UUID_OR_NONE, set="create"),
        Attribute("remote_address_group_id", UUID_OR_NONE, set="create"),
        Attribute("normalized_cidr", column=""),
        Attribute("belongs_to_default_sg", column=""),
    ),
    create=_create_rule,
    derive=_derive_rule,
)  # fmt: skip
GROUP = sharing.make_shareable("security_group", Resource(
    "security_group", "security_groups", groups, errors.SecurityGroupNotFound, CONVENTIONS,
    (
        *NAMED,
        Attribute("stateful", FLAG, True),
        Attribute("shared", default=False, column=""),
        Attribute("security_group_rules", column="", get=_render_rules),
    ),
    create=_create_group,
    update=_update_group,
    delete=_delete_group,
    derive=_derive_group,
))  # fmt: skip
