"""The security groups of a project at the network service, and their rules for incoming traffic."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from kilonova.clients.network import Network
from kilonova.compute.api_context import ApiContext
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, NotFound

Group = dict[str, Any]
Rule = dict[str, Any]


class IdInvalid(Invalid):
    """Ids of security groups and rules are UUIDs."""

    code, message = "security_group_id_invalid", "{id!r} is not the id of a security group or rule, which is a UUID."


class GroupNotFound(NotFound):
    """The caller sees no security group with this id."""

    code, message = "security_group_unknown", "Security group {id} could not be found."


class RuleNotFound(NotFound):
    """The caller sees no rule with this id."""

    code, message = "security_group_rule_not_found", "Security group rule {id} could not be found."


@dataclass(frozen=True, slots=True)
class SecurityGroups:
    """Security groups, ordered by project and name, and the groups that their rules name, by id."""

    groups: list[Group]
    sources: dict[str, Group]


def with_sources(network: Network, groups: list[Group]) -> SecurityGroups:
    """Add the groups that the rules name as the source of traffic, as far as the client of the service sees them."""
    named = {rule["remote_group_id"] for group in groups for rule in group.get("security_group_rules") or ()} - {None}
    known = {group["id"]: group for group in groups}
    missing = sorted(named - known.keys())
    if missing:
        known |= {group["id"]: group for group in network.list_security_groups(id=missing)}
    ordered = sorted(groups, key=lambda group: (group["project_id"], group["name"]))
    return SecurityGroups(ordered, {group: known[group] for group in named if group in known})


def listed(api: ApiContext, ctx: Context, start: int, size: int, *, everywhere: bool) -> SecurityGroups:
    """Return a page of the security groups of the caller's project. everywhere: of all projects."""
    network = api.network.as_user(ctx)
    groups = network.list_security_groups(None if everywhere else ctx.project_id)
    groups.sort(key=lambda group: (group["project_id"], group["name"]))
    return with_sources(network, groups[start : start + size])


def find(api: ApiContext, ctx: Context, group_id: str) -> SecurityGroups:
    """Return one security group. Raises IdInvalid and GroupNotFound."""
    network = api.network.as_user(ctx)
    found = network.list_security_groups(id=_checked(group_id))
    if not found:
        raise GroupNotFound(id=group_id)
    return with_sources(network, found)


def create(api: ApiContext, ctx: Context, name: str, description: str) -> SecurityGroups:
    """Create a security group. Raises QuotaExceeded."""
    network = api.network.as_user(ctx)
    return with_sources(network, [network.create_security_group({"name": name, "description": description})])


def change(api: ApiContext, ctx: Context, group_id: str, name: str, description: str) -> SecurityGroups:
    """Change name and description. Raises IdInvalid, SecurityGroupNotFound, and RemoteConflict for `default`."""
    network = api.network.as_user(ctx)
    body = {"name": name, "description": description}
    return with_sources(network, [network.update_security_group(_checked(group_id), body)])


def delete(api: ApiContext, ctx: Context, group_id: str) -> None:
    """Delete a security group. Raises IdInvalid, GroupNotFound, and RemoteConflict if ports use it."""
    if not api.network.as_user(ctx).delete_security_group(_checked(group_id)):
        raise GroupNotFound(id=group_id)


def add_rule(api: ApiContext, ctx: Context, group_id: str, traffic: Mapping[str, Any]) -> tuple[Rule, Group | None]:
    """Allow incoming traffic. Returns the rule and the group that is its source.

    traffic: from `security_group_traffic`. Raises IdInvalid, GroupNotFound, QuotaExceeded and RemoteConflict.
    """
    source = traffic.get("remote_group_id")
    wanted = {_checked(one) for one in (group_id, source) if one is not None}
    network = api.network.as_user(ctx)
    known = {group["id"]: group for group in network.list_security_groups(id=sorted(wanted))}
    for missing in sorted(wanted - known.keys()):
        raise GroupNotFound(id=missing)
    rule = network.create_security_group_rule({"security_group_id": group_id, "direction": "ingress", **traffic})
    return rule, known.get(source)


def delete_rule(api: ApiContext, ctx: Context, rule_id: str) -> None:
    """Delete a rule. Raises IdInvalid and RuleNotFound."""
    if not api.network.as_user(ctx).delete_security_group_rule(_checked(rule_id)):
        raise RuleNotFound(id=rule_id)


def _checked(given: str) -> str:
    if not ids.is_uuid_like(given):
        raise IdInvalid(id=given)
    return given
