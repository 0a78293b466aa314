"""/os-quota-sets: the quota limits of a project, or of a user in it."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.requests import ComputeRequest
from kilonova.compute import quota_sets
from kilonova.compute.quota_sets import NETWORK_RESOURCES, Usage
from kilonova.http.fields import BOOL, AnyOf, Field, Int, Obj, Param, Query, wrap
from kilonova.http.op import Op
from kilonova.http.response_types import NUMBER, TEXT, whole
from kilonova.http.views import Out, View, item

_RULE = "os_compute_api:os-quota-sets:"

LIMIT = Int(-1, 2147483647)
LASTING = ("cores", "instances", "key_pairs", "metadata_items", "ram")
GROUPS = ("server_groups", "server_group_members")
FILES = ("injected_files", "injected_file_content_bytes", "injected_file_path_bytes")

UPDATE = wrap(
    "quota_set",
    Obj(
        *(Field(name, LIMIT) for name in (*LASTING, *GROUPS)),
        *(Field(name, LIMIT, until="2.35") for name in NETWORK_RESOURCES),
        *(Field(name, LIMIT, until="2.56") for name in FILES),
        Field("force", BOOL),
    ),
)
QUERY = Query((Param("user_id"),), strict="2.75")

_LIMIT = AnyOf(NUMBER, whole(limit=NUMBER, in_use=NUMBER, reserved=NUMBER))

QUOTA_SET = View(
    "quota_set",
    *(Out(name, item(name), type=_LIMIT) for name in (*LASTING, *GROUPS)),
    *(Out(name, item(name), until="2.35", type=_LIMIT) for name in NETWORK_RESOURCES),
    *(Out(name, item(name), until="2.56", type=_LIMIT) for name in FILES),
)


def project_of(req: ComputeRequest) -> dict[str, Any]:
    """Return the project id from the URL path as the policy target. The project need not exist."""
    return {"project_id": req.path["id"], "user_id": None}


def _answer(limits: dict[str, Any], req: ComputeRequest) -> dict[str, Any]:
    return {"quota_set": {"id": req.path["id"]} | QUOTA_SET.one(limits, req)}


def _detailed(usage: Usage) -> dict[str, int]:
    return {"limit": usage.limit, "in_use": usage.in_use, "reserved": 0}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show the quota limits of a project or user."""
    return _answer(quota_sets.get_limits(req.api, req.path["id"], req.query.get("user_id")), req)


def detail(req: ComputeRequest) -> dict[str, Any]:
    """Show the quota limits and usage of a project or user."""
    usages = quota_sets.get_usage(req.api, req.path["id"], req.query.get("user_id"))
    return _answer({name: _detailed(usage) for name, usage in usages.items()}, req)


def defaults(req: ComputeRequest) -> dict[str, Any]:
    """Show the default quota limits."""
    return _answer(quota_sets.get_defaults(req.api, req.path["id"]), req)


def update(req: ComputeRequest) -> dict[str, Any]:
    """Update the quota limits of a project or user."""
    requested = dict(req.body["quota_set"])
    force = requested.pop("force", False)
    limits = quota_sets.set_limits(req.api, req.path["id"], req.query.get("user_id"), requested, force=force)
    return {"quota_set": QUOTA_SET.one(limits, req)}


def delete(req: ComputeRequest) -> None:
    """Delete the limits of a project or user, so that the defaults apply again."""
    quota_sets.reset_limits(req.api, req.path["id"], req.query.get("user_id"))


_ONE = "/os-quota-sets/{id}"

_SHOWN = wrap("quota_set", QUOTA_SET.type("show", Field("id", TEXT)))

OPS: Final = (
    Op("GET", _ONE, show, policy=_RULE + "show", target=project_of, query=QUERY, errors=(400,), response=_SHOWN),
    Op(
        "PUT",
        _ONE,
        update,
        policy=_RULE + "update",
        target=project_of,
        query=QUERY,
        body=UPDATE,
        errors=(400,),
        response=_SHOWN,
    ),
    Op("DELETE", _ONE, delete, policy=_RULE + "delete", target=project_of, query=QUERY, ok=202),
    Op(
        "GET",
        _ONE + "/detail",
        detail,
        policy=_RULE + "detail",
        target=project_of,
        query=QUERY,
        errors=(400,),
        response=_SHOWN,
    ),
    Op(
        "GET",
        _ONE + "/defaults",
        defaults,
        policy=_RULE + "defaults",
        target=project_of,
        errors=(400,),
        response=_SHOWN,
    ),
)
