"""Security groups and their ingress rules, for the Compute API's Neutron proxy."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kilonova.clients.network import Network
from kilonova.compute.api_context import ApiContext
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, NotFound

Group = dict[str, Any]
Rule = dict[str, Any]


class IdInvalid(Invalid):
    """The id of a security group or rule is not a UUID."""

    code, message = "security_group_id_invalid", "{id!r} is not the id of a security group or rule, which is a UUID."


class GroupNotFound(NotFound):
    """The security group does not exist or is not visible to the caller."""

    code, message = "security_group_unknown", "Security group {id} could not be found."


class RuleNotFound(NotFound):
    """The security group rule does not exist or is not visible to the caller."""

    code, message = "security_group_rule_not_found", "Security group rule {id} could not be found."


@dataclass(frozen=True, slots=True)
class SecurityGroups:
    """A list of security groups, sorted by project and name, and the remote groups that their rules refer to."""

    groups: list[Group]
    sources: dict[str, Group]


def load_remote_groups(network: Network, groups: list[Group]) -> SecurityGroups:
    """Return the security groups with the remote groups that their rules refer to, where visible in Neutron."""
    remote_ids = {rule["remote_group_id"] for group in groups for rule in group.get("security_group_rules") or ()} - {
        None
    }
    groups_by_id = {group["id"]: group for group in groups}
    missing = sorted(remote_ids - groups_by_id.keys())
    if missing:
        groups_by_id |= {group["id"]: group for group in network.list_security_groups(id=missing)}
    ordered = sorted(groups, key=lambda group: (group["project_id"], group["name"]))
    return SecurityGroups(ordered, {group: groups_by_id[group] for group in remote_ids if group in groups_by_id})


def list_page(api: ApiContext, ctx: Context, start: int, size: int, *, everywhere: bool) -> SecurityGroups:
    """Return a page of the security groups in the caller's project. everywhere: list all projects."""
    network = api.network.as_user(ctx)
    groups = network.list_security_groups(None if everywhere else ctx.project_id)
    groups.sort(key=lambda group: (group["project_id"], group["name"]))
    return load_remote_groups(network, groups[start : start + size])


def find(api: ApiContext, ctx: Context, group_id: str) -> SecurityGroups:
    """Return one security group. Raises IdInvalid and GroupNotFound."""
    network = api.network.as_user(ctx)
    matches = network.list_security_groups(id=_validate_id(group_id))
    if not matches:
        raise GroupNotFound(id=group_id)
    return load_remote_groups(network, matches)


def create(api: ApiContext, ctx: Context, name: str, description: str) -> SecurityGroups:
    """Create a security group. Raises QuotaExceeded."""
    network = api.network.as_user(ctx)
    return load_remote_groups(network, [network.create_security_group({"name": name, "description": description})])


def change(api: ApiContext, ctx: Context, group_id: str, name: str, description: str) -> SecurityGroups:
    """Update a security group's name and description.

    Raises IdInvalid, SecurityGroupNotFound, and RemoteConflict for the group `default`.
    """
    network = api.network.as_user(ctx)
    body = {"name": name, "description": description}
    return load_remote_groups(network, [network.update_security_group(_validate_id(group_id), body)])


def delete(api: ApiContext, ctx: Context, group_id: str) -> None:
    """Delete a security group. Raises IdInvalid, GroupNotFound, and RemoteConflict if ports use it."""
    if not api.network.as_user(ctx).delete_security_group(_validate_id(group_id)):
        raise GroupNotFound(id=group_id)


def add_rule(api: ApiContext, ctx: Context, group_id: str, traffic: Mapping[str, Any]) -> tuple[Rule, Group | None]:
    """Add an ingress rule to a security group, and return the rule and its remote group, if any.

    traffic: from `security_group_rules`. Raises IdInvalid, GroupNotFound, QuotaExceeded and RemoteConflict.
    """
    source = traffic.get("remote_group_id")
    group_ids = {_validate_id(uuid) for uuid in (group_id, source) if uuid is not None}
    network = api.network.as_user(ctx)
    groups_by_id = {group["id"]: group for group in network.list_security_groups(id=sorted(group_ids))}
    for missing in sorted(group_ids - groups_by_id.keys()):
        raise GroupNotFound(id=missing)
    rule = network.create_security_group_rule({"security_group_id": group_id, "direction": "ingress", **traffic})
    return rule, groups_by_id.get(source)


def delete_rule(api: ApiContext, ctx: Context, rule_id: str) -> None:
    """Delete a rule. Raises IdInvalid and RuleNotFound."""
    if not api.network.as_user(ctx).delete_security_group_rule(_validate_id(rule_id)):
        raise RuleNotFound(id=rule_id)


def _validate_id(uuid: str) -> str:
    if not ids.is_uuid_like(uuid):
        raise IdInvalid(id=uuid)
    return uuid
