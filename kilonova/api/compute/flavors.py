"""/flavors: the sizes of servers, and the access of projects to private flavors."""

from __future__ import annotations

import re
from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.api.compute.server_view import build_links
from kilonova.compute import flavors
from kilonova.compute.api_context import ApiContext
from kilonova.compute.flavors import FlavorFilter
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.http import paging
from kilonova.http.fields import (
    BOOL,
    INT31,
    INT31_POSITIVE,
    NAME,
    AnyOf,
    Arr,
    Enum,
    Field,
    Obj,
    Param,
    Query,
    Raw,
    Str,
    wrap,
)
from kilonova.http.operation import Op, Request
from kilonova.http.paging import LIMIT, MARKER
from kilonova.http.response_types import DECIMAL, FLAG, LABELS, LINKS, NUMBER, TEXT, TEXT_OR_NONE, page, whole
from kilonova.http.string_formats import register
from kilonova.http.views import Out, View

FlavorRequest = Request[ApiContext, FlavorSpec]

_EXTRA_SPECS_RULE = "os_compute_api:os-flavor-extra-specs:index"
_MANAGE_RULE = "os_compute_api:os-flavor-manage:"
_ACCESS_RULE = "os_compute_api:os-flavor-access"

_MAX_FACTOR = 3.40282e38


def _is_factor(text: str) -> bool:
    return bool(re.fullmatch(r"[0-9]+(\.[0-9]+)?", text)) and 0 < float(text) <= _MAX_FACTOR


def _is_flavor_id(text: str) -> bool:
    return text == text.strip() and all((char.isalnum() and char.isascii()) or char in ". _-" for char in text)


register("rxtx_factor", _is_factor, f"It is not a number above 0 and at most {_MAX_FACTOR:g}.")
register(
    "flavor_id",
    _is_flavor_id,
    "It may hold only letters, digits, spaces, '.', '_' and '-', and must not begin or end with white space.",
)

_FACTOR = Raw({
    "type": ["number", "string"], "format": "rxtx_factor", "minimum": 0, "exclusiveMinimum": True,
    "maximum": _MAX_FACTOR,
})  # fmt: skip
_ID = Raw({"type": ["string", "number", "null"], "minLength": 1, "maxLength": 255, "format": "flavor_id"})

CREATE = wrap(
    "flavor",
    Obj(
        Field("name", NAME, required=True),
        Field("ram", INT31_POSITIVE, required=True),
        Field("vcpus", INT31_POSITIVE, required=True),
        Field("disk", INT31, required=True),
        Field("id", _ID),
        Field("OS-FLV-EXT-DATA:ephemeral", INT31),
        Field("swap", INT31),
        Field("rxtx_factor", _FACTOR, until="2.101"),
        Field("os-flavor-access:is_public", BOOL),
        Field("description", Str(0, 65535, "printable", null=True), since="2.55"),
    ),
)
UPDATE = wrap("flavor", Obj(Field("description", Str(0, 65535, "printable", null=True), required=True)))

SORT_COLUMNS = {"flavorid": "flavorid", "name": "name", "memory_mb": "memory_mb", "vcpus": "vcpus", "swap": "swap",
                "root_gb": "root_gb", "ephemeral_gb": "ephemeral_gb", "id": "id", "disabled": "disabled",
                "is_public": "is_public", "created_at": "created_at", "updated_at": "updated_at",
                "description": "description", "vcpu_weight": "vcpu_weight", "rxtx_factor": "rxtx_factor"}  # fmt: skip
_SORT = Enum(*[key for key in SORT_COLUMNS if key != "rxtx_factor"], ("rxtx_factor", "-2.101"))
LIST = Query(
    (
        LIMIT, MARKER, Param("is_public"), Param("minRam"), Param("minDisk"), Param("sort_key", _SORT),
        Param("sort_dir", Enum("asc", "desc")), Param("name", AnyOf(Enum(""), Str(format="regex")), since="2.102"),
    ),
    strict="2.75",
)  # fmt: skip
NO_QUERY = Query(strict="2.102")


FLAVOR = View(
    "flavor",
    Out("id", lambda flavor, req: flavor.flavorid),
    Out("name", lambda flavor, req: flavor.name),
    Out("links", lambda flavor, req: build_links(req, "flavors", flavor.flavorid), type=LINKS),
    Out("description", lambda flavor, req: flavor.description, since="2.55", type=TEXT_OR_NONE),
    Out("ram", lambda flavor, req: flavor.memory_mb, at={"show": "2.1"}, type=NUMBER),
    Out("vcpus", lambda flavor, req: flavor.vcpus, at={"show": "2.1"}, type=NUMBER),
    Out("disk", lambda flavor, req: flavor.root_gb, at={"show": "2.1"}, type=NUMBER),
    Out("OS-FLV-EXT-DATA:ephemeral", lambda flavor, req: flavor.ephemeral_gb, at={"show": "2.1"}, type=NUMBER),
    Out("swap", lambda flavor, req: flavor.swap or "", at={"show": "-2.74"}, type=AnyOf(Enum(""), NUMBER)),
    Out("swap", lambda flavor, req: flavor.swap, at={"show": "2.75"}, type=NUMBER),
    Out(
        "rxtx_factor",
        lambda flavor, req: flavor.rxtx_factor or "",
        at={"show": "-2.101"},
        type=AnyOf(Enum(""), DECIMAL),
    ),
    Out("OS-FLV-DISABLED:disabled", lambda flavor, req: flavor.disabled, at={"show": "-2.101"}, type=FLAG),
    Out("os-flavor-access:is_public", lambda flavor, req: flavor.is_public, at={"show": "2.1"}, type=FLAG),
    Out(
        "extra_specs", lambda flavor, req: flavor.extra_specs, at={"show": "2.61"}, gate=_EXTRA_SPECS_RULE, type=LABELS
    ),
)


class FlavorQueryInvalid(Invalid):
    """A filter in the flavor list query has an invalid value."""

    code, message = "flavor_query_invalid", "Invalid {name} filter {value!r}."


def find_flavor(req: ComputeRequest) -> FlavorSpec:
    """Return the flavor that the URL path identifies."""
    return flavors.find(req.api, req.ctx, req.path["id"])


def _parse_filter(req: ComputeRequest) -> FlavorFilter:
    query = req.query
    public: bool | None = True
    if req.ctx.is_admin and "is_public" in query:
        from oslo_utils import strutils  # imported late, because it compiles hundreds of regular expressions

        word = query["is_public"]
        try:
            public = None if word.lower() == "none" else strutils.bool_from_string(word, strict=True)
        except ValueError:
            raise FlavorQueryInvalid(name="is_public", value=word) from None
    return FlavorFilter(
        public=public,
        project=None if req.ctx.is_admin else req.ctx.project_id,
        disabled=None if req.ctx.is_admin else False,
        min_ram=_parse_minimum(query, "minRam"),
        min_disk=_parse_minimum(query, "minDisk"),
        name=query.get("name") or None,
        sort=SORT_COLUMNS[query.get("sort_key", "flavorid")],
        descending=query.get("sort_dir") == "desc",
    )


def _parse_minimum(query: dict[str, Any], name: str) -> int | None:
    if name not in query:
        return None
    try:
        number = int(query[name])
    except ValueError:
        raise FlavorQueryInvalid(name=name, value=query[name]) from None
    return max(0, min(number, 2**31))  # all flavors are in this range; some databases cannot compare beyond it


def _list(req: ComputeRequest, path: str, shape: str) -> dict[str, Any]:
    size = paging.get_page_size(req, req.api.settings.max_limit)
    records = flavors.list_page(req.api, req.ctx, _parse_filter(req), size, req.query.get("marker"))
    document = {"flavors": FLAVOR.render_list(records, req, shape)}
    link = paging.build_next_link(req, path, len(records), size, records[-1].flavorid if records else "")
    return paging.add_links(document, "flavors_links", link)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the ids and names of flavors."""
    return _list(req, "flavors", "basic")


def detail(req: ComputeRequest) -> dict[str, Any]:
    """List flavors with all their details."""
    return _list(req, "flavors/detail", "show")


def show(req: FlavorRequest) -> dict[str, Any]:
    """Show a flavor."""
    return {"flavor": FLAVOR.render(req.target, req, "show")}


def create(req: ComputeRequest) -> dict[str, Any]:
    """Create a flavor."""
    flavor = flavors.create(req.api, _to_columns(req.body["flavor"]))
    return {"flavor": FLAVOR.render(flavor, req, "show")}


def _to_columns(body: dict[str, Any]) -> dict[str, Any]:
    """Convert the body of a create request to the column values of the new flavor."""
    return {
        "name": body["name"].strip(),
        "flavorid": None if body.get("id") is None else str(body["id"]),
        "memory_mb": body["ram"],
        "vcpus": body["vcpus"],
        "root_gb": body["disk"],
        "ephemeral_gb": body.get("OS-FLV-EXT-DATA:ephemeral", 0),
        "swap": body.get("swap", 0),
        "rxtx_factor": float(body.get("rxtx_factor", 1.0)),
        "is_public": body.get("os-flavor-access:is_public", True),
        "description": body.get("description"),
    }


def update(req: FlavorRequest) -> dict[str, Any]:
    """Update the description of a flavor."""
    flavor = flavors.set_description(req.api, req.ctx, req.target, req.body["flavor"]["description"])
    return {"flavor": FLAVOR.render(flavor, req, "show")}


def delete(req: FlavorRequest) -> None:
    """Delete a flavor."""
    flavors.delete(req.api, req.target)


def _format_access(flavor: FlavorSpec, projects: list[str]) -> dict[str, Any]:
    return {"flavor_access": [{"flavor_id": flavor.flavorid, "tenant_id": project} for project in projects]}


def list_access(req: FlavorRequest) -> dict[str, Any]:
    """List the projects that may use a private flavor."""
    return _format_access(req.target, flavors.list_access(req.api, req.target))


def add_access(req: FlavorRequest) -> dict[str, Any]:
    """Give a project access to a private flavor."""
    projects = flavors.grant(req.api, req.target, req.body["tenant"], refuse_public=req.flag("refuse_public"))
    return _format_access(req.target, projects)


def remove_access(req: FlavorRequest) -> dict[str, Any]:
    """Remove a project's access to a private flavor."""
    return _format_access(req.target, flavors.revoke(req.api, req.target, req.body["tenant"]))


_RESPONSE = wrap("flavor", FLAVOR.type())
_ACCESS_RESPONSE = wrap("flavor_access", Arr(whole(flavor_id=TEXT, tenant_id=TEXT)))
_TENANT = Obj(Field("tenant", Str(1, 255), required=True))

OPS: Final = (
    Op("GET", "/flavors", index, query=LIST, errors=(400,), response=page("flavors", FLAVOR.type("basic"))),
    Op(
        "POST", "/flavors", create, policy=_MANAGE_RULE + "create", also=(_EXTRA_SPECS_RULE,), body=CREATE,
        errors=(400, 409),
        response=_RESPONSE,
    ),
    Op(
        "GET", "/flavors/detail", detail, also=(_EXTRA_SPECS_RULE,), query=LIST, errors=(400,),
        response=page("flavors", FLAVOR.type()),
    ),
    Op(
        "GET", "/flavors/{id}", show, also=(_EXTRA_SPECS_RULE,), target=find_flavor, query=NO_QUERY, errors=(404,),
        response=_RESPONSE,
    ),
    Op(
        "PUT", "/flavors/{id}", update, policy=_MANAGE_RULE + "update", policy_first=True, also=(_EXTRA_SPECS_RULE,),
        target=find_flavor, body=UPDATE, errors=(400, 404), since="2.55",
        response=_RESPONSE,
    ),
    Op(
        "DELETE", "/flavors/{id}", delete, policy=_MANAGE_RULE + "delete", policy_first=True, target=find_flavor,
        ok=202,
        errors=(404,),
    ),
    Op(
        "POST", "/flavors/{id}/action", add_access, action="addTenantAccess",
        policy=_ACCESS_RULE + ":add_tenant_access", policy_first=True, target=find_flavor, body=_TENANT,
        errors=(400, 403, 404, 409), flags={"refuse_public": "2.7"},
        response=_ACCESS_RESPONSE,
    ),
    Op(
        "POST", "/flavors/{id}/action", remove_access, action="removeTenantAccess",
        policy=_ACCESS_RULE + ":remove_tenant_access", policy_first=True, target=find_flavor, body=_TENANT,
        errors=(400, 403, 404),
        response=_ACCESS_RESPONSE,
    ),
    Op(
        "GET", "/flavors/{id}/os-flavor-access", list_access, policy=_ACCESS_RULE, policy_first=True,
        target=find_flavor,
        query=NO_QUERY, errors=(404,),
        response=_ACCESS_RESPONSE,
    ),
)  # fmt: skip
