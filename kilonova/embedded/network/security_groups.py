"""Security groups and their rules. A project's `default` group is created on first use."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence

import sqlalchemy as sa

from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.list_queries import CALLER_PROJECT
from kilonova.embedded.network import errors, quotas, security_group_rules, sharing
from kilonova.embedded.network.address_groups import ADDRESS_GROUP
from kilonova.embedded.network.api_conventions import (
    CONVENTIONS,
    STANDARD,
    TAGS,
    Request,
    is_internal,
    require_owner,
    store_revision,
)
from kilonova.embedded.network.field_types import FLAG, PREFIX_OR_NONE, TEXT, UUID_OR_NONE, text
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
from kilonova.http.fields import Enum
from kilonova.sql.connection import Connection

DEFAULT = "default"
_EGRESS_RULES = 2

_RULES_OF = (
    sa.select(RULES)
    .where(RULES.c.security_group_id.in_(sa.bindparam("groups", type_=sa.String, expanding=True)))
    .order_by(RULES.c.created_at, RULES.c.id)
)
_VISIBLE = sa.select(GROUPS.c.id, GROUPS.c.stateful).where(
    GROUPS.c.id.in_(sa.bindparam("ids", type_=sa.String, expanding=True))
)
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

    Raises SecurityGroupNotFound if the project may not use a requested group, or SecurityGroupConflict.
    """
    if requested is None:
        return [get_or_create_default(c, project)]
    if not requested:
        return []
    statement = _VISIBLE if caller.privileged else _USABLE
    known = {row[0]: bool(row[1]) for row in c.execute(statement, {"ids": list(requested), "me": project})}
    for group in requested:
        if group not in known:
            raise errors.SecurityGroupNotFound(id=group)
    if len(set(known.values())) > 1:
        raise errors.SecurityGroupConflict
    return list(requested)


# -- groups ------------------------------------------------------------------------------------------------------


def _create_group(c: Connection, caller: Caller, row: Row) -> None:
    get_or_create_default(c, row["project_id"])
    if row["name"].lower() == DEFAULT:
        raise errors.SecurityGroupDefaultAlreadyExists
    if not is_internal(caller):
        quotas.check_room(c, row["project_id"], RULE.name, _EGRESS_RULES)
    GROUP.insert(c, row)
    _add_default_rules(c, row, inward=False)


def _update_group(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if changes.get("name", "").lower() == DEFAULT:
        raise errors.SecurityGroupDefaultAlreadyExists
    if "name" in changes and default_groups.any(c, {"group_id": row["id"]}):
        raise errors.SecurityGroupCannotUpdateDefault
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
    caller.memo.clear()  # other groups have lost rules without a new revision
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


def _render_rules(row: Row, req: Request) -> list[Row]:
    return RULE.view.render_list(row.get("security_group_rules", ()), req)


def _create_rule(c: Connection, caller: Caller, row: Row) -> None:
    group = fetch(c, caller, GROUP, row["security_group_id"], lock=True)
    require_owner(caller, GROUP, group)
    row |= {"project_id": group["project_id"], "security_group_id": group["id"]}
    security_group_rules.check(row)
    security_group_rules.normalize(row)
    if row["remote_group_id"] is not None:
        row["remote_group_id"] = fetch(c, caller, GROUP, row["remote_group_id"])["id"]
    if row["remote_address_group_id"] is not None:
        fetch(c, caller, ADDRESS_GROUP, row["remote_address_group_id"], lock=True)
    known = caller.memo.pop(_get_memo_key(group), None) or _load_rule_ids(c, group["id"])
    if (key := security_group_rules.build_key(row)) in known:
        raise errors.SecurityGroupRuleExists(id=known[key]) if known[key] else errors.DuplicateSecurityGroupRuleInPost
    known[key] = None
    RULE.insert(c, row)
    caller.memo[_get_memo_key(store_revision(c, GROUP, group, {}))] = known


def _get_memo_key(group: Row) -> tuple[object, ...]:
    """Return the key of a group's rules in the caller's memo. Each change of them makes a new revision of the group."""
    return "rules", group["id"], group["revision_number"], group["updated_at"]


def _check_single_group(rows: Sequence[Row]) -> None:
    if len({row["security_group_id"] for row in rows}) > 1:
        raise errors.SecurityGroupNotSingleGroupRules


def delete_rule(c: Connection, caller: Caller, row: Row) -> None:
    """Delete a rule, and make a new revision of its group."""
    for group in groups.find(c, {"id": row["security_group_id"]}, lock=True):
        store_revision(c, GROUP, group, {})
    rules.remove(c, row)


def _load_rule_ids(c: Connection, group_id: str) -> dict[tuple[object, ...], str | None]:
    return {security_group_rules.build_key(old): old["id"] for old in rules.find(c, {"security_group_id": group_id})}


def _normalize_cidr(prefix: str | None) -> str | None:
    """Return the CIDR with its host bits cleared."""
    return None if prefix is None else str(ipaddress.ip_network(prefix, strict=False))


def _derive_rule(c: Connection, rows: list[Row]) -> None:
    group_ids = {row["security_group_id"] for row in rows}
    default_rows = default_groups.find(c, {"group_id": group_ids}) if group_ids else []
    defaults = {row["group_id"] for row in default_rows}
    for row in rows:
        row["normalized_cidr"] = _normalize_cidr(row["remote_ip_prefix"])
        row["belongs_to_default_sg"] = row["security_group_id"] in defaults


RULE = Resource(
    "security_group_rule", "security_group_rules", rules, errors.SecurityGroupRuleNotFound, CONVENTIONS,
    (
        *STANDARD,
        Attribute("security_group_id", TEXT, REQUIRED, set="create"),
        Attribute("direction", Enum("ingress", "egress"), REQUIRED, set="create"),
        Attribute("ethertype", security_group_rules.ETHERTYPE, "IPv4", set="create"),
        Attribute("protocol", security_group_rules.PROTOCOL, set="create"),
        Attribute("port_range_min", security_group_rules.PORT_NUMBER, set="create"),
        Attribute("port_range_max", security_group_rules.PORT_NUMBER, set="create"),
        Attribute("remote_ip_prefix", PREFIX_OR_NONE, set="create"),
        Attribute("remote_group_id", text(null=True), set="create"),
        Attribute("remote_address_group_id", UUID_OR_NONE, set="create"),
        Attribute("normalized_cidr", column=""),
        Attribute("belongs_to_default_sg", column=""),
    ),
    check_bulk=_check_single_group,
    create=_create_rule,
    delete=delete_rule,
    derive=_derive_rule,
)  # fmt: skip
GROUP = sharing.make_shareable("security_group", Resource(
    "security_group", "security_groups", groups, errors.SecurityGroupNotFound, CONVENTIONS,
    (
        *STANDARD,
        Attribute("name", TEXT, ""),  # unlike other names, it may have any spaces
        TAGS,
        Attribute("stateful", FLAG, True),
        Attribute("shared", default=False, column=""),
        Attribute("security_group_rules", column="", get=_render_rules),
    ),
    create=_create_group,
    update=_update_group,
    delete=_delete_group,
    derive=_derive_group,
))  # fmt: skip
