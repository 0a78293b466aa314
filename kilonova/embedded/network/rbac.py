"""RBAC policies, which share a security group with one or all projects; no other type is supported."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors
from kilonova.embedded.network.api_conventions import CONVENTIONS
from kilonova.embedded.network.field_types import PROJECT, UUID
from kilonova.embedded.network.security_groups import ALL_PROJECTS, GROUP
from kilonova.embedded.network.tables import PORT_GROUPS, PORTS, groups, rbac_policies
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Enum
from kilonova.sql.connection import Connection

_USERS = (
    sa.select(PORTS.c.project_id)
    .distinct()
    .join(PORT_GROUPS, PORT_GROUPS.c.port_id == PORTS.c.id)
    .where(PORT_GROUPS.c.group_id == sa.bindparam("group", type_=sa.String))
)


def _create(c: Connection, caller: Caller, row: Row) -> None:
    group = fetch(c, caller, GROUP, row["object_id"], lock=True)
    if group["project_id"] != caller.project_id and not caller.privileged:
        raise errors.InvalidInput(reason="only administrators may share the resources of another project")
    _check_target(c, caller, row)
    RBAC_POLICY.insert(c, row)


def _check_target(c: Connection, caller: Caller, row: Row) -> None:
    if row["target_project"] == ALL_PROJECTS and not caller.privileged:
        raise errors.PolicyNotAuthorized(action="sharing a resource with all projects")
    if rbac_policies.any(c, {"object_id": row["object_id"], "target_project": row["target_project"]}):
        raise errors.DuplicateRbacPolicy


def _check_unused(c: Connection, row: Row) -> None:
    """Raise RbacPolicyInUse if a project's ports use the security group only by virtue of this policy."""
    group = groups.get(c, row["object_id"], lock=True) or {}
    others = rbac_policies.find(c, {"object_id": row["object_id"]})
    allowed = {group.get("project_id"), *(policy["target_project"] for policy in others if policy["id"] != row["id"])}
    losing = set(c.execute(_USERS, {"group": row["object_id"]}).scalars()) - allowed
    if ALL_PROJECTS not in allowed and any(row["target_project"] in (project, ALL_PROJECTS) for project in losing):
        raise errors.RbacPolicyInUse(id=row["object_id"])


def _change(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if changes.get("target_project", row["target_project"]) != row["target_project"]:
        _check_target(c, caller, row | changes)
        if changes["target_project"] != ALL_PROJECTS:
            _check_unused(c, row)


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    _check_unused(c, row)
    rbac_policies.remove(c, row)


RBAC_POLICY = Resource(
    "rbac_policy", "rbac_policies", rbac_policies, errors.RbacPolicyNotFound, CONVENTIONS,
    (
        Attribute("id"),
        Attribute("project_id", PROJECT, set="create"),
        Attribute("tenant_id", PROJECT, set="create", column="project_id"),
        Attribute("object_type", Enum("security_group"), REQUIRED, set="create"),
        Attribute("object_id", UUID, REQUIRED, set="create"),
        Attribute("action", Enum("access_as_shared"), REQUIRED, set="create"),
        Attribute("target_tenant", PROJECT, REQUIRED, column="target_project"),
        Attribute("target_project", PROJECT, REQUIRED),
    ),
    create=_create,
    update=_change,
    delete=_delete,
)  # fmt: skip
