"""/os-simple-tenant-usage: server hours and resource usage per project over a period."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import tenant_usage
from kilonova.compute.api_context import ApiContext
from kilonova.compute.tenant_usage import ServerUsage
from kilonova.core import clock
from kilonova.core.escaping import to_url_segment
from kilonova.http import paging
from kilonova.http.fields import AnyOf, Arr, Field, Obj, Param, Query
from kilonova.http.operation import Op, Request
from kilonova.http.paging import LIMIT, MARKER
from kilonova.http.response_types import DECIMAL, LINKS, NUMBER, TEXT_OR_NONE, page
from kilonova.http.views import Out, View, attr

ProjectRequest = Request[ApiContext, dict[str, str]]

_RULE = "os_compute_api:os-simple-tenant-usage:"

_PERIOD = (Param("start", first=True), Param("end", first=True))
_PAGE = (Param("limit", LIMIT.type, since="2.40"), Param("marker", MARKER.type, since="2.40"))
LIST = Query((*_PERIOD, Param("detailed", first=True), *_PAGE), strict="2.75")
SHOW = Query((*_PERIOD, *_PAGE), strict="2.75")

SERVER = View(
    "server_usage",
    Out("instance_id", attr("server.uuid")),
    Out("name", attr("server.display_name")),
    Out("hours", attr("hours"), type=DECIMAL),
    Out("flavor", lambda usage, req: usage.server.flavor.get("name", "")),
    Out("vcpus", attr("server.vcpus"), type=NUMBER),
    Out("memory_mb", attr("server.memory_mb"), type=NUMBER),
    Out("local_gb", attr("local_gb"), type=NUMBER),
    Out("tenant_id", attr("server.project_id")),
    Out("started_at", lambda usage, req: clock.iso_micro(usage.server.launched_at)),
    Out("ended_at", lambda usage, req: clock.iso_micro(usage.server.terminated_at), type=TEXT_OR_NONE),
    Out("state", lambda usage, req: "terminated" if usage.server.terminated_at else usage.server.vm_state),
    Out("uptime", attr("uptime"), type=NUMBER),
)
PROJECT = View(
    "tenant_usage",
    Out("tenant_id", attr("project_id")),
    Out("start", lambda usage, req: clock.iso_micro(usage.period.start)),
    Out("stop", lambda usage, req: clock.iso_micro(usage.period.end)),
    Out("total_hours", lambda usage, req: usage.sum_resource_hours(lambda entry: 1), type=DECIMAL),
    Out(
        "total_vcpus_usage", lambda usage, req: usage.sum_resource_hours(lambda entry: entry.server.vcpus), type=DECIMAL
    ),
    Out(
        "total_memory_mb_usage",
        lambda usage, req: usage.sum_resource_hours(lambda entry: entry.server.memory_mb),
        type=DECIMAL,
    ),
    Out(
        "total_local_gb_usage", lambda usage, req: usage.sum_resource_hours(lambda entry: entry.local_gb), type=DECIMAL
    ),
    Out(
        "server_usages",
        lambda usage, req: SERVER.render_list(usage.servers, req),
        at={"detail": "2.1"},
        type=Arr(SERVER.type()),
    ),
)


def get_project_target(req: ComputeRequest) -> dict[str, str]:
    """Return the project id from the URL path as the policy target."""
    return {"project_id": req.path["id"]}


def _get_page(req: ComputeRequest, project: str | None) -> tuple[list[ServerUsage], list[dict[str, str]] | None]:
    """Return one page of server usage records, and the link to the next page."""
    size = paging.get_page_size(req, req.api.settings.max_limit)
    period = tenant_usage.parse_period(req.query.get("start"), req.query.get("end"))
    server_usages = tenant_usage.list_server_usages(req.api, period, project, req.query.get("marker"), size)
    path = "os-simple-tenant-usage" + (f"/{to_url_segment(project)}" if project is not None else "")
    link = paging.build_next_link(
        req, path, len(server_usages), size, server_usages[-1].server.uuid if server_usages else ""
    )
    return server_usages, link if req.flag("paged") else None


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the usage of all projects in a period. The page size counts servers, not projects."""
    server_usages, link = _get_page(req, None)
    shape = "detail" if req.query.get("detailed") == "1" else "sums"
    document = {"tenant_usages": PROJECT.render_list(tenant_usage.group_by_project(server_usages), req, shape)}
    return paging.add_links(document, "tenant_usages_links", link)


def show(req: ProjectRequest) -> dict[str, Any]:
    """Show the usage of a project in a period, with its servers."""
    server_usages, link = _get_page(req, req.target["project_id"])
    usages = PROJECT.render_list(tenant_usage.group_by_project(server_usages), req, "detail")
    return paging.add_links({"tenant_usage": usages[0] if usages else {}}, "tenant_usage_links", link)


_PATH, _FLAGS = "/os-simple-tenant-usage", {"paged": "2.40"}

_RESPONSE = Obj(
    Field("tenant_usage", AnyOf(PROJECT.type("detail"), Obj()), required=True), Field("tenant_usage_links", LINKS)
)

OPS: Final = (
    Op(
        "GET", _PATH, index, policy=_RULE + "list", query=LIST, errors=(400,), flags=_FLAGS,
        response=page("tenant_usages", AnyOf(PROJECT.type("sums"), PROJECT.type("detail"))),
    ),
    Op(
        "GET", _PATH + "/{id}", show, policy=_RULE + "show", target=get_project_target, query=SHOW, errors=(400,),
        flags=_FLAGS,
        response=_RESPONSE,
    ),
)  # fmt: skip
