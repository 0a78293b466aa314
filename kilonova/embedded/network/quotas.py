"""Quotas: how many resources of each kind a project may have."""

from __future__ import annotations

from typing import Any

from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.network import errors
from kilonova.embedded.network.tables import USAGE, quotas
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.embedded.resource.project_limits import UNLIMITED, ProjectLimits
from kilonova.http.fields import Field, Int, Obj
from kilonova.http.validate import BodyInvalid, BodyReader
from kilonova.sql.connection import Connection

_NOT_LIMITS = frozenset(("project_id", "tenant_id", "force", "check_limit"))
DEFAULTS: dict[str, int] = {
    "network": 100, "subnet": 100, "port": 500, "router": 10, "floatingip": 50, "security_group": 10,
    "security_group_rule": 100, "router_route": 30, "rbac_policy": 10, "subnetpool": UNLIMITED,
    "address_scope": 100, "address_group": 100,
}  # fmt: skip
"""Neutron's default quota limits. `router_route` applies per router.

Neutron has no quota for address scopes and address groups.
"""
LIMITS = ProjectLimits(quotas, DEFAULTS, USAGE)
_BODY = BodyReader(Obj(*(Field(name, Int(UNLIMITED, 2**31 - 1)) for name in DEFAULTS)), None)


def check(c: Connection, resource: Resource, row: Row) -> None:
    """Lock the project's quota and raise OverQuota if it does not allow one more resource of this type.

    The lock is held until the transaction ends. Raises Duplicate if a concurrent request created the project's quota
    row first.
    """
    project, name = row["project_id"], resource.name
    limit = LIMITS.lock_limits(c, project)[name]
    if limit != UNLIMITED and USAGE.get_usage(c, project)[name] >= limit:
        raise errors.OverQuota(resource=name, limit=limit)


def check_room(c: Connection, project: str, name: str, number: int) -> None:
    """Raise OverQuota if the quota, which the transaction has locked, does not allow a number of further resources."""
    check_number(c, project, name, USAGE.get_usage(c, project)[name] + number)


def check_number(c: Connection, project: str, name: str, number: int) -> None:
    """Raise OverQuota if `number` exceeds a per-resource limit, such as the routes of one router."""
    limit = LIMITS.get_limits(c, project)[name]
    if limit != UNLIMITED and number > limit:
        raise errors.OverQuota(resource=name, limit=limit)


def _check_can_see(caller: Caller, project: str) -> None:
    if not caller.privileged and project != caller.project_id:
        raise errors.PolicyNotAuthorized(action="seeing the quota of another project")


def _check_can_change(caller: Caller) -> None:
    if not caller.privileged:
        raise errors.PolicyNotAuthorized(action="changing quotas")


def get_limits(caller: Caller, project: str) -> dict[str, int]:
    """Return a project's quota limits. Raises PolicyNotAuthorized if the caller may not see them."""
    _check_can_see(caller, project)
    with caller.api.database.read() as c:
        return LIMITS.get_limits(c, project)


def get_defaults(caller: Caller, project: str) -> dict[str, int]:
    """Return the default quota limits. Raises PolicyNotAuthorized if the caller may not see the project."""
    _check_can_see(caller, project)
    return DEFAULTS


def get_details(caller: Caller, project: str) -> dict[str, dict[str, int]]:
    """Return a project's limit and usage for each resource type. Raises PolicyNotAuthorized."""
    limits = get_limits(caller, project)
    with caller.api.database.read() as c:
        used = USAGE.get_usage(c, project)
    return {name: {"limit": limits[name], "used": used.get(name, 0), "reserved": 0} for name in DEFAULTS}


def list_custom(caller: Caller) -> list[Row]:
    """Return the quotas of all projects with custom limits. Raises PolicyNotAuthorized for non-admins."""
    _check_can_change(caller)
    with caller.api.database.read() as c:
        rows = [row for row in quotas.find(c) if row["limits"]]
    return [
        DEFAULTS | row["limits"] | {"project_id": row["project_id"], "tenant_id": row["project_id"]} for row in rows
    ]


def update_limits(caller: Caller, project: str, body: Any) -> dict[str, int]:
    """Set a project's quota limits (-1 is unlimited) and return all of its limits.

    Raises InvalidInput, PolicyNotAuthorized, or HTTPBadRequest, also for a limit below the usage without `force`.
    """
    _check_can_change(caller)
    requested = {name: value for name, value in body.items() if name not in _NOT_LIMITS}
    for name in requested:
        if name not in DEFAULTS:
            raise errors.HTTPBadRequest(f"Unrecognized attribute(s) '{name}'.")
    try:
        limits = _BODY.read(requested)
    except BodyInvalid as error:
        raise errors.InvalidInput(error.text) from error

    def work(c: Connection) -> dict[str, int]:
        changed, used = LIMITS.change(c, project, limits), USAGE.get_usage(c, project)
        for name, limit in () if body.get("force") is True else limits.items():
            if limit != UNLIMITED and limit < used.get(name, 0):
                raise errors.HTTPBadRequest(f"The project uses {used[name]} of {name}: the limit {limit} needs force.")
        return changed

    return transact(caller.api.database, work)


def reset(caller: Caller, project: str) -> None:
    """Reset a project's quota limits to the defaults. Raises PolicyNotAuthorized or TenantQuotaNotFound."""
    _check_can_change(caller)

    def work(c: Connection) -> None:
        if not (quotas.get(c, project, lock=True) or {}).get("limits"):
            raise errors.TenantQuotaNotFound(project=project)
        quotas.delete(c, project)

    transact(caller.api.database, work)
