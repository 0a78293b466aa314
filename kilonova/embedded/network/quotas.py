"""Quotas: how many resources of each kind a project may have."""

from __future__ import annotations

from typing import Any

from kilonova.embedded.network import errors
from kilonova.embedded.network.tables import USAGE, quotas
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.embedded.resource.project_limits import UNLIMITED, ProjectLimits
from kilonova.embedded.store import Row, transact
from kilonova.http.fields import Field, Int, Obj
from kilonova.http.validate import Body, BodyInvalid
from kilonova.sql.connection import Connection

_NOT_LIMITS = frozenset(("project_id", "tenant_id", "force", "check_limit"))
DEFAULTS: dict[str, int] = {
    "network": 100, "subnet": 100, "port": 500, "router": 10, "floatingip": 50, "security_group": 10,
    "security_group_rule": 100, "router_route": 30, "rbac_policy": 10, "subnetpool": UNLIMITED,
}  # fmt: skip
"""Neutron's limits of a project that has none of its own. `router_route` is for each router.

This service has no subnet pools, but Terraform sets their limit together with the others.
"""
LIMITS = ProjectLimits(quotas, DEFAULTS, USAGE)
_BODY = Body(Obj(*(Field(name, Int(UNLIMITED, 2**31 - 1)) for name in DEFAULTS)), None)


def check(c: Connection, resource: Resource, row: Row) -> None:
    """Raises OverQuota when the project may not have one more; until the transaction ends, no other request may count.

    Raises Duplicate when another request was the first of the project.
    """
    project, name = row["project_id"], resource.name
    limit = LIMITS.claim(c, project)[name]
    if limit != UNLIMITED and USAGE.of(c, project)[name] >= limit:
        raise errors.OverQuota(resource=name, limit=limit)


def check_number(c: Connection, project: str, name: str, number: int) -> None:
    """Raises OverQuota when a resource of the project has more parts than this quota allows for one."""
    limit = LIMITS.of(c, project)[name]
    if limit != UNLIMITED and number > limit:
        raise errors.OverQuota(resource=name, limit=limit)


def _may_see(caller: Caller, project: str) -> None:
    if not caller.privileged and project != caller.project_id:
        raise errors.PolicyNotAuthorized(action="seeing the quota of another project")


def _may_change(caller: Caller) -> None:
    if not caller.privileged:
        raise errors.PolicyNotAuthorized(action="changing quotas")


def shown(caller: Caller, project: str) -> dict[str, int]:
    """Return the limits of a project. Raises PolicyNotAuthorized."""
    _may_see(caller, project)
    with caller.api.database.read() as c:
        return LIMITS.of(c, project)


def defaults(caller: Caller, project: str) -> dict[str, int]:
    """Return the limits of a project that has none of its own. Raises PolicyNotAuthorized."""
    _may_see(caller, project)
    return DEFAULTS


def details(caller: Caller, project: str) -> dict[str, dict[str, int]]:
    """Limit and use of each kind of resource. Raises PolicyNotAuthorized."""
    limits = shown(caller, project)
    with caller.api.database.read() as c:
        used = USAGE.of(c, project)
    return {name: {"limit": limits[name], "used": used.get(name, 0), "reserved": 0} for name in DEFAULTS}


def listed(caller: Caller) -> list[Row]:
    """Return the limits of every project that has its own. Raises PolicyNotAuthorized."""
    _may_change(caller)
    with caller.api.database.read() as c:
        rows = [row for row in quotas.find(c) if row["limits"]]
    return [
        DEFAULTS | row["limits"] | {"project_id": row["project_id"], "tenant_id": row["project_id"]} for row in rows
    ]


def change(caller: Caller, project: str, body: Any) -> dict[str, int]:
    """Set limits (-1 is unlimited); answers all of the project's. Raises HTTPBadRequest, PolicyNotAuthorized."""
    _may_change(caller)
    given = {name: value for name, value in body.items() if name not in _NOT_LIMITS}
    for name in given:
        if name not in DEFAULTS:
            raise errors.HTTPBadRequest(f"Unrecognized attribute(s) '{name}'.")
    try:
        limits = _BODY.read(given)
    except BodyInvalid as error:
        raise errors.InvalidInput(error.text) from error
    return transact(caller.api.database, lambda c: LIMITS.change(c, project, limits))


def reset(caller: Caller, project: str) -> None:
    """Back to the defaults. Raises PolicyNotAuthorized."""
    _may_change(caller)
    transact(caller.api.database, lambda c: quotas.delete(c, project))
