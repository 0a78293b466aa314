"""The security groups of a cloud file."""

from __future__ import annotations

from typing import Final

from kilonova.all_in_one.cloud_file.network_writer import Writer, get_given
from kilonova.all_in_one.cloud_file.requests import blame
from kilonova.conf.cloud_file import Rule, SecurityGroup
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import security_group_rules, sharing, tables
from kilonova.embedded.network.security_groups import DEFAULT, GROUP, RULE, delete_rule
from kilonova.embedded.resource import crud

_TRAFFIC: Final = ("direction", "protocol", "port_range_min", "port_range_max", "remote_ip_prefix")


def write(writer: Writer) -> None:
    """Create or update the groups, and give each exactly its declared rules."""
    groups = sorted(writer.file.declared.security_groups, key=lambda one: one.name != DEFAULT)
    rows = []
    for group in groups:  # `default` comes first, because any other group would create it with a new id
        with blame(writer.file, group):
            rows.append(_ensure_group(writer, group))
    for group, row in zip(groups, rows, strict=True):
        _replace_rules(writer, group, row)


def _ensure_group(writer: Writer, group: SecurityGroup) -> Row:
    owner, c = writer.get_owner(group, group.project), writer.c
    found = writer.match(GROUP, group.id, group.name, owner)
    if group.name == DEFAULT and not found and not tables.default_groups.any(c, {"project_id": owner}):
        row = crud.build_row(GROUP, {"name": DEFAULT, "description": "Default security group", "project_id": owner})
        found = [row | {"id": group.id or row["id"]}]
        GROUP.insert(c, found[0])
        tables.default_groups.insert(c, {"project_id": owner, "group_id": found[0]["id"]})
    wanted = {"name": group.name} | get_given(group, "stateful")
    row = writer.ensure(GROUP, group, found, wanted, {}, {"project_id": owner})
    if group.shared and not sharing.is_shared_with(c, row, None):
        sharing.grant_to_all(c, "security_group", sharing.SHARED, row)
    return row


def _replace_rules(writer: Writer, group: SecurityGroup, row: Row) -> None:
    """Delete the rules that the file does not have, and create the missing ones. The others keep their ids."""
    initial = [Rule(direction="egress", ethertype=kind, lines=group.lines) for kind in ("IPv4", "IPv6")]
    if group.name == DEFAULT:
        initial += [Rule(ethertype=kind, remote_group=row["id"], lines=group.lines) for kind in ("IPv4", "IPv6")]
    wanted: dict[tuple[object, ...], tuple[Rule, Row]] = {}
    for rule in (*(initial if group.default_rules else ()), *group.rules):
        body = _to_request(writer, rule, row)
        with blame(writer.file, rule):
            wanted[_build_key(writer, body)] = rule, body
    for old in tables.rules.find(writer.c, {"security_group_id": row["id"]}):
        rule, _ = wanted.get(key := security_group_rules.build_key(old), (None, None))
        if rule is not None and rule.description in (None, old["description"]):
            del wanted[key]
        else:
            delete_rule(writer.c, writer.caller, old)
    for rule, body in wanted.values():
        with blame(writer.file, rule):
            crud.create_internal(writer.c, writer.caller, RULE, body)


def _to_request(writer: Writer, rule: Rule, group: Row) -> Row:
    body = get_given(rule, *_TRAFFIC, "description") | {"security_group_id": group["id"]}
    body["ethertype"] = rule.ethertype or ("IPv6" if ":" in (rule.remote_ip_prefix or "") else "IPv4")
    if rule.remote_group:
        own = {"project_id": group["project_id"]}
        body["remote_group_id"] = writer.resolve(GROUP, rule.remote_group, own, rule, "remote_group")["id"]
    return body | {"project_id": group["project_id"]}


def _build_key(writer: Writer, body: Row) -> tuple[object, ...]:
    """Return what identifies the rule that a request would create."""
    row = RULE.defaults | RULE.conventions.accept(RULE, writer.caller, body, "create")
    security_group_rules.normalize(row)
    return security_group_rules.build_key(row)
