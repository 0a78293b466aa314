"""/os-security-groups, until 2.35: a proxy for the project's security groups in the network service."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.api.compute.server_security_groups import format_group
from kilonova.clients.rest import RemoteConflict
from kilonova.compute import security_groups
from kilonova.compute.security_groups import SecurityGroups
from kilonova.core.errors import KilonovaError
from kilonova.http.fields import NONNEG, Field, Obj, Param, Query, Str, wrap
from kilonova.http.operation import Op

_RULE = "os_compute_api:os-security-groups:"
_FIELDS = Obj(Field("name", Str(0, 255), required=True), Field("description", Str(0, 255), required=True), open=True)
_GROUP = wrap("security_group", _FIELDS, open=True)
_LIST = Query((Param("limit", NONNEG), Param("offset", NONNEG), Param("all_tenants")))


def _format_response(result: SecurityGroups) -> dict[str, Any]:
    return {"security_group": format_group(result.groups[0], result.sources)}


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the project's security groups. Administrators can list the groups of all projects."""
    all_projects = "all_tenants" in req.query and bool(req.ctx.is_admin)
    max_limit = req.api.settings.max_limit
    start, size = req.query.get("offset", 0), min(req.query.get("limit") or max_limit, max_limit)
    result = security_groups.list_page(req.api, req.ctx, start, size, everywhere=all_projects)
    return {"security_groups": [format_group(group, result.sources) for group in result.groups]}


def create(req: ComputeRequest) -> dict[str, Any]:
    """Create a security group."""
    body = req.body["security_group"]
    return _format_response(security_groups.create(req.api, req.ctx, body["name"], body["description"]))


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show a security group with its rules."""
    return _format_response(security_groups.find(req.api, req.ctx, req.path["id"]))


def update(req: ComputeRequest) -> dict[str, Any]:
    """Change the name and the description of a security group."""
    body = req.body["security_group"]
    return _format_response(security_groups.change(req.api, req.ctx, req.path["id"], body["name"], body["description"]))


def delete(req: ComputeRequest) -> None:
    """Delete a security group."""
    security_groups.delete(req.api, req.ctx, req.path["id"])


_FAULTS: Final[dict[type[KilonovaError], int]] = {RemoteConflict: 400}
OPS: Final = (
    Op("GET", "/os-security-groups", index, policy=_RULE + "get", query=_LIST, errors=(404,), until="2.35"),
    Op(
        "POST", "/os-security-groups", create, policy=_RULE + "create", body=_GROUP, errors=(400, 403),
        faults=_FAULTS, until="2.35",
    ),
    Op("GET", "/os-security-groups/{id}", show, policy=_RULE + "show", errors=(400, 404), until="2.35"),
    Op(
        "PUT", "/os-security-groups/{id}", update, policy=_RULE + "update", body=_GROUP, errors=(400, 404),
        faults=_FAULTS, until="2.35",
    ),
    Op(
        "DELETE", "/os-security-groups/{id}", delete, policy=_RULE + "delete", ok=202, errors=(400, 404),
        faults=_FAULTS, until="2.35",
    ),
)  # fmt: skip
