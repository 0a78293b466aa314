"""The API of RBAC policies, which open a resource to one other project or to all; `sharing` has their effects."""

from __future__ import annotations

from typing import Final

from kilonova.core import ids
from kilonova.core.errors import NotFound
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors, sharing
from kilonova.embedded.network.address_groups import ADDRESS_GROUP
from kilonova.embedded.network.api_conventions import CONVENTIONS, OWNED, store_revision
from kilonova.embedded.network.field_types import PROJECT, UUID
from kilonova.embedded.network.networks import NETWORK, check_can_become_internal
from kilonova.embedded.network.qos import QOS_POLICY
from kilonova.embedded.network.security_groups import GROUP
from kilonova.embedded.network.sharing import ALL_PROJECTS, EXTERNAL, SHARED
from kilonova.embedded.network.subnet_pools import ADDRESS_SCOPE, SUBNET_POOL
from kilonova.embedded.network.tables import address_scopes, rbac_policies
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Enum
from kilonova.sql.connection import Connection

OBJECTS: Final = {
    "network": NETWORK, "qos_policy": QOS_POLICY, "security_group": GROUP, "subnetpool": SUBNET_POOL,
    "address_scope": ADDRESS_SCOPE, "address_group": ADDRESS_GROUP,
}  # fmt: skip
"""The resource of each object type."""


def _create(c: Connection, caller: Caller, row: Row) -> None:
    if (row["object_type"], row["action"]) not in sharing.USERS:
        raise errors.InvalidInput(reason=f"the action {row['action']} does not apply to a {row['object_type']}")
    try:
        target = fetch(c, caller, OBJECTS[row["object_type"]], row["object_id"], lock=True)
    except NotFound as error:
        raise errors.InvalidInput(reason=f"there is no {row['object_type']} {row['object_id']}") from error
    _check_grant(c, caller, row, target)
    # With real guests, an external network is connected to the machine's own network.
    if row["action"] == EXTERNAL and not target["external"] and caller.api.has_dataplane and not caller.privileged:
        raise errors.PolicyNotAuthorized(action="making a network external")
    RBAC_POLICY.insert(c, row)
    _update_flag(c, row, target)


def _check_grant(c: Connection, caller: Caller, row: Row, target: Row) -> None:
    if target["project_id"] != caller.project_id and not caller.privileged:
        raise errors.InvalidInput(reason="only administrators may share the resources of another project")
    if row["target_project"] != ALL_PROJECTS and not ids.is_uuid_like(row["target_project"]):
        raise errors.InvalidInput(reason="the target of a policy is the id of a project, or *")
    if row["target_project"] == ALL_PROJECTS and not caller.privileged:
        raise errors.PolicyNotAuthorized(action="sharing a resource with all projects")
    if rbac_policies.any(c, {name: row[name] for name in ("object_id", "action", "target_project")}):
        raise errors.DuplicateRbacPolicy
    scope = address_scopes.get(c, target["address_scope_id"]) if target.get("address_scope_id") else None
    if scope and not sharing.is_shared_with(c, scope, row["target_project"]):
        raise errors.InvalidInput(reason=f"the pool's address scope {scope['id']} is not shared with that project")


def _lock_object(c: Connection, row: Row) -> Row:
    target = OBJECTS[row["object_type"]].rows.get(c, row["object_id"], lock=True)
    if target is None:  # a concurrent request has deleted it with its policies
        raise errors.RbacPolicyNotFound(id=row["id"])
    return target


def _check_revocation(c: Connection, row: Row, target: Row, replacement: str | None = None) -> None:
    """Raise RbacPolicyInUse if a project, or the role of the default external network, depends on the policy."""
    is_default = row["action"] == EXTERNAL and row["target_project"] == ALL_PROJECTS and target["is_default"]
    if is_default or sharing.is_needed(c, row, target["project_id"], replacement):
        raise errors.RbacPolicyInUse(id=target["id"])


def _update_flag(c: Connection, row: Row, target: Row) -> None:
    """Make the object's `shared` or `external` column agree with its stored policies."""
    resource, where = OBJECTS[row["object_type"]], {"object_id": target["id"], "action": row["action"]}
    if row["action"] == EXTERNAL:
        column, value = "external", rbac_policies.any(c, where)
        if not value:
            check_can_become_internal(c, target)
    else:
        column, value = "shared", rbac_policies.any(c, where | {"target_project": ALL_PROJECTS})
    if column in resource.columns and target[column] != value:
        store_revision(c, resource, target, {column: value})


def _change(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if changes.get("target_project", row["target_project"]) != row["target_project"]:
        target = _lock_object(c, row)
        _check_grant(c, caller, row | changes, target)
        # Neutron counts on the new target only when a network's policy narrows to one project.
        narrows = row["object_type"] == "network" and changes["target_project"] != ALL_PROJECTS
        _check_revocation(c, row, target, changes["target_project"] if narrows else None)
        rbac_policies.update(c, row["id"], {"target_project": changes["target_project"]})
        _update_flag(c, row, target)


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    target = _lock_object(c, row)
    _check_revocation(c, row, target)
    rbac_policies.remove(c, row)
    _update_flag(c, row, target)


RBAC_POLICY = Resource(
    "rbac_policy", "rbac_policies", rbac_policies, errors.RbacPolicyNotFound, CONVENTIONS,
    (
        *OWNED,
        Attribute("object_type", Enum(*OBJECTS), REQUIRED, set="create"),
        Attribute("object_id", UUID, REQUIRED, set="create"),
        Attribute("action", Enum(SHARED, EXTERNAL), REQUIRED, set="create"),
        Attribute("target_tenant", PROJECT, REQUIRED, column="target_project"),
    ),
    create=_create,
    update=_change,
    delete=_delete,
)  # fmt: skip
