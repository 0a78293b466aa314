"""/os-quota-sets: the quota limits of a project, or of a user in it."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import quota_sets
from kilonova.compute.quota_sets import NETWORK_RESOURCES, Usage
from kilonova.http.fields import BOOL, AnyOf, Field, Int, Obj, Param, Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import NUMBER, TEXT, whole
from kilonova.http.views import Out, View, item

_RULE = "os_compute_api:os-quota-sets:"

LIMIT = Int(-1, 2147483647)
BASE_RESOURCES = ("cores", "instances", "key_pairs", "metadata_items", "ram")
GROUP_RESOURCES = ("server_groups", "server_group_members")
FILE_RESOURCES = ("injected_files", "injected_file_content_bytes", "injected_file_path_bytes")

UPDATE = wrap(
    "quota_set",
    Obj(
        *(Field(name, LIMIT) for name in (*BASE_RESOURCES, *GROUP_RESOURCES)),
        *(Field(name, LIMIT, until="2.35") for name in NETWORK_RESOURCES),
        *(Field(name, LIMIT, until="2.56") for name in FILE_RESOURCES),
        Field("force", BOOL),
    ),
)
QUERY = Query((Param("user_id"),), strict="2.75")

_LIMIT = AnyOf(NUMBER, whole(limit=NUMBER, in_use=NUMBER, reserved=NUMBER))

QUOTA_SET = View(
    "quota_set",
    *(Out(name, item(name), type=_LIMIT) for name in (*BASE_RESOURCES, *GROUP_RESOURCES)),
    *(Out(name, item(name), until="2.35", type=_LIMIT) for name in NETWORK_RESOURCES),
    *(Out(name, item(name), until="2.56", type=_LIMIT) for name in FILE_RESOURCES),
)


def get_project_target(req: ComputeRequest) -> dict[str, Any]:
    """Return the project id from the URL path as the policy target. The project need not exist."""
    return {"project_id": req.path["id"], "user_id": None}


def _get_user(req: ComputeRequest) -> str | None:
    return req.query.get("user_id") or None


def _format_response(limits: dict[str, Any], req: ComputeRequest) -> dict[str, Any]:
    return {"quota_set": {"id": req.path["id"]} | QUOTA_SET.render(limits, req)}


def _format_usage(usage: Usage) -> dict[str, int]:
    return {"limit": usage.limit, "in_use": usage.in_use, "reserved": 0}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show the quota limits of a project or user."""
    return _format_response(quota_sets.get_limits(req.api, req.path["id"], _get_user(req)), req)


def detail(req: ComputeRequest) -> dict[str, Any]:
    """Show the quota limits and usage of a project or user."""
    usages = quota_sets.get_usage(req.api, req.path["id"], _get_user(req))
    return _format_response({name: _format_usage(usage) for name, usage in usages.items()}, req)


def defaults(req: ComputeRequest) -> dict[str, Any]:
    """Show the default quota limits."""
    return _format_response(quota_sets.get_defaults(req.api, req.ctx, req.path["id"]), req)


def update(req: ComputeRequest) -> dict[str, Any]:
    """Update the quota limits of a project or user."""
    requested = dict(req.body["quota_set"])
    force = requested.pop("force", False)
    limits = quota_sets.set_limits(req.api, req.path["id"], _get_user(req), requested, force=force)
    return {"quota_set": QUOTA_SET.render(limits, req)}


def delete(req: ComputeRequest) -> None:
    """Delete the limits of a project or user, so that the defaults apply again."""
    quota_sets.reset_limits(req.api, req.path["id"], _get_user(req))


_ITEM_PATH = "/os-quota-sets/{id}"

_RESPONSE = wrap("quota_set", QUOTA_SET.type("show", Field("id", TEXT)))

OPS: Final = (
    Op(
        "GET",
        _ITEM_PATH,
        show,
        policy=_RULE + "show",
        target=get_project_target,
        query=QUERY,
        errors=(400,),
        response=_RESPONSE,
    ),
    Op(
        "PUT",
        _ITEM_PATH,
        update,
        policy=_RULE + "update",
        target=get_project_target,
        query=QUERY,
        body=UPDATE,
        errors=(400,),
        response=_RESPONSE,
    ),
    Op("DELETE", _ITEM_PATH, delete, policy=_RULE + "delete", target=get_project_target, query=QUERY, ok=202),
    Op(
        "GET",
        _ITEM_PATH + "/detail",
        detail,
        policy=_RULE + "detail",
        target=get_project_target,
        query=QUERY,
        errors=(400,),
        response=_RESPONSE,
    ),
    Op(
        "GET",
        _ITEM_PATH + "/defaults",
        defaults,
        policy=_RULE + "defaults",
        target=get_project_target,
        errors=(400,),
        response=_RESPONSE,
    ),
)
