"""Access to resources of other projects, as RBAC policies grant it; `rbac` has the API of these policies.

A resource's `shared` column is true while it has a policy `access_as_shared` for all projects. A network's `external`
column is true while it has any policy `access_as_external`. Changing either side changes the other.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import CALLER_PROJECT, Conditions, condition
from kilonova.embedded.network import errors, tables
from kilonova.embedded.network.api_conventions import Request
from kilonova.embedded.network.listing import parse_flag
from kilonova.embedded.network.tables import PORT_GROUPS, PORTS, RBAC_POLICIES, ROUTERS, rbac_policies
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.sql.connection import Connection

ALL_PROJECTS: Final = "*"
"""The target of an RBAC policy for all projects."""
SHARED: Final = "access_as_shared"
EXTERNAL: Final = "access_as_external"

_OBJECT = sa.bindparam("object", type_=sa.String)


def _select_owners(column: sa.Column[Any]) -> sa.Select[Any]:
    """Return a SELECT of the projects whose rows refer to the object in this column."""
    return sa.select(column.table.c.project_id).distinct().where(column == _OBJECT)


def _select_by_gateway(column: sa.Column[Any]) -> sa.Select[Any]:
    """Return a SELECT of the projects with a router whose gateway port refers to the object in this column."""
    return sa.select(ROUTERS.c.project_id).join(PORTS, PORTS.c.id == ROUTERS.c.gateway_port_id).where(column == _OBJECT)


_GROUP_USERS = sa.select(PORTS.c.project_id).distinct().join(PORT_GROUPS).where(PORT_GROUPS.c.group_id == _OBJECT)
USERS: Final[Mapping[tuple[str, str], tuple[sa.Select[Any], ...]]] = {
    ("network", SHARED): (_select_owners(PORTS.c.network_id), _select_owners(tables.SUBNETS.c.network_id)),
    ("network", EXTERNAL): (
        _select_by_gateway(PORTS.c.network_id),
        _select_owners(tables.FLOATING_IPS.c.floating_network_id),
    ),
    ("qos_policy", SHARED): (
        *(_select_owners(table.c.qos_policy_id) for table in (tables.NETWORKS, PORTS, tables.FLOATING_IPS)),
        _select_by_gateway(PORTS.c.qos_policy_id),
    ),
    ("security_group", SHARED): (_GROUP_USERS,),
    ("subnetpool", SHARED): (_select_owners(tables.SUBNETS.c.subnetpool_id),),
    ("address_scope", SHARED): (_select_owners(tables.SUBNET_POOLS.c.address_scope_id),),
    ("address_group", SHARED): (_select_owners(tables.RULES.c.remote_address_group_id),),
}
"""For each object type and action that a policy can have: queries for the projects that use an object in this way."""


def select_granted(object_type: str, action: str | None = None) -> sa.Select[Any]:
    """Return a SELECT of the objects on which the caller's project is granted an action (by default, any action)."""
    policy = RBAC_POLICIES.c
    granted = sa.select(policy.object_id).where(
        policy.object_type == object_type,
        sa.or_(policy.target_project == CALLER_PROJECT, policy.target_project == ALL_PROJECTS),
    )
    return granted if action is None else granted.where(policy.action == action)


def is_shared_with(c: Connection, row: Row, project: str | None) -> bool:
    """Return whether a resource is shared with a project, or with all projects."""
    targets = [project or ALL_PROJECTS, ALL_PROJECTS]
    return bool(row.get("shared")) or rbac_policies.any(
        c, {"object_id": row["id"], "action": SHARED, "target_project": targets}
    )


def list_users(c: Connection, object_type: str, action: str, object_id: str) -> set[str]:
    """Return the projects that use an object in the way that the action allows, including its owner."""
    queries = USERS[object_type, action]
    return {project for query in queries for project in c.execute(query, {"object": object_id}).scalars()} - {""}


def is_needed(c: Connection, policy: Row, owner: str, replacement: str | None = None) -> bool:
    """Return whether a project uses a policy's object by virtue of this policy alone.

    owner: the object's project.
    replacement: the target that the policy is about to get instead.
    """
    policies = rbac_policies.find(c, {"object_id": policy["object_id"], "action": policy["action"]})
    allowed = {replacement, *(other["target_project"] for other in policies if other["id"] != policy["id"])}
    if policy["object_type"] == "network" or policy["target_project"] != ALL_PROJECTS:
        allowed.add(owner)  # otherwise, Neutron counts even the owner's use
    if ALL_PROJECTS in allowed:
        return False
    losing = list_users(c, policy["object_type"], policy["action"], policy["object_id"]) - allowed
    return any(policy["target_project"] in (project, ALL_PROJECTS) for project in losing)


def grant_to_all(c: Connection, object_type: str, action: str, row: Row) -> None:
    """Add the policy for all projects that a resource's `shared` or `external` column stands for."""
    now = clock.utcnow()
    policy = {"object_type": object_type, "object_id": row["id"], "action": action, "target_project": ALL_PROJECTS}
    standard = {"name": "", "description": "", "created_at": now, "updated_at": now, "revision_number": 0}
    rbac_policies.insert(c, {"id": ids.new_uuid(), "project_id": row["project_id"], **policy, **standard})


def _revoke_from_all(c: Connection, object_type: str, row: Row) -> None:
    for policy in rbac_policies.find(c, {"object_id": row["id"], "action": SHARED, "target_project": ALL_PROJECTS}):
        if is_needed(c, policy, row["project_id"]):
            if object_type == "network":
                raise errors.InvalidSharedSetting(id=row["id"])
            raise errors.RbacPolicyInUse(id=row["id"])
        rbac_policies.remove(c, policy)


def _get_shared(row: Row, req: Request) -> bool:
    """Return a resource's `shared` attribute: whether it is shared with the caller's project."""
    return bool(row.get("shared")) or not {req.ctx.project_id, ALL_PROJECTS}.isdisjoint(row.get("shared_with", ()))


def build_filter(column: sa.Column[Any], object_type: str, action: str) -> Callable[[Sequence[str]], Conditions]:
    """Return a boolean list filter: whether the caller's project is granted an action on the object in a column."""
    granted = select_granted(object_type, action)
    matching = condition("ids", granted) if column.primary_key else condition("test", column.in_(granted))
    by_value = {True: matching, False: condition("test", column.not_in(granted))}
    return lambda values: by_value[parse_flag(values[-1])]


def _create(object_type: str, resource: Resource, c: Connection, caller: Caller, row: Row) -> None:
    if resource.create is None:
        resource.insert(c, row)
    else:
        resource.create(c, caller, row)
    if row.get("shared"):
        grant_to_all(c, object_type, SHARED, row)


def _update(object_type: str, resource: Resource, c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    resource.update(c, caller, row, changes)
    if changes.get("shared") and not row["shared"]:
        grant_to_all(c, object_type, SHARED, row)
    elif changes.get("shared") is False:
        _revoke_from_all(c, object_type, row)


def _derive(resource: Resource, c: Connection, rows: list[Row]) -> None:
    resource.derive(c, rows)
    targets: dict[str, set[str]] = {row["id"]: set() for row in rows if not row.get("shared")}
    for policy in rbac_policies.find(c, {"object_id": list(targets), "action": SHARED}) if targets else ():
        targets[policy["object_id"]].add(policy["target_project"])
    for row in rows:
        row["shared_with"] = targets.get(row["id"], ())


def delete_with_policies(c: Connection, resource: Resource, row: Row) -> None:
    """Delete a shareable resource's row and its RBAC policies."""
    rbac_policies.delete(c, {"object_id": row["id"]})
    resource.rows.remove(c, row)


def make_shareable(object_type: str, resource: Resource) -> Resource:
    """Return the resource with the visibility, `shared` value and filter, and hooks that RBAC policies need.

    Its own delete hook must end with `delete_with_policies`.
    """
    return replace(
        resource,
        attributes=tuple(
            replace(attribute, get=_get_shared, derived=True) if attribute.name == "shared" else attribute
            for attribute in resource.attributes
        ),
        shared={"id": select_granted(object_type)},
        filters={**resource.filters, "shared": build_filter(resource.rows.table.c.id, object_type, SHARED)},
        create=partial(_create, object_type, resource),
        update=partial(_update, object_type, resource),
        derive=partial(_derive, resource),
    )
