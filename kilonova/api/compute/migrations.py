"""/os-migrations: the migrations of servers between hosts, for administrators and for managers of a project."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.api.compute.server_instance_actions import TIME, parse_time_range
from kilonova.api.compute.server_view import build_links
from kilonova.compute import migrations
from kilonova.compute.servers.listing import parse_boolean
from kilonova.core import clock
from kilonova.http import paging
from kilonova.http.fields import Param, Query
from kilonova.http.operation import Op
from kilonova.http.paging import LIMIT, MARKER
from kilonova.http.response_types import LINKS, NUMBER, NUMBER_OR_NONE, TEXT_OR_NONE, page
from kilonova.http.versions import Since
from kilonova.http.views import ABSENT, Getter, Out, View, attr

_RULE = "os_compute_api:os-migrations:index"
_ALL_PROJECTS_RULE, _HOST_RULE = _RULE + ":all_projects", _RULE + ":host"

_COLUMNS = ("host", "instance_uuid", "source_compute", "status", "migration_type", "user_id", "project_id")
LIST = Query(
    (
        *(Param(name) for name in _COLUMNS[:5]), *(Param(name, once=True, since="2.80") for name in _COLUMNS[5:]),
        Param("hidden"), Param("limit", LIMIT.type, once=True, since="2.59"),
        Param("marker", MARKER.type, once=True, since="2.59"), Param("changes-since", TIME, once=True, since="2.59"),
        Param("changes-before", TIME, once=True, since="2.66"),
    ),
    strict="2.59",
)  # fmt: skip

HOST_FIELDS: Final = ("source_compute", "source_node", "dest_compute", "dest_node", "dest_host")


def host_getter(name: str, rule: str) -> Getter:
    """Return a getter for a migration's host field, which yields None unless the policy rule allows the caller."""
    return lambda migration, req: getattr(migration, name) if req.allowed(rule) else None


def timestamp_getter(name: str) -> Getter:
    """Return a getter that formats a timestamp field of a migration."""
    return lambda migration, req: clock.iso_micro(getattr(migration, name))


def _format_links(migration: Any, req: ComputeRequest) -> Any:
    if not migration.watchable:
        return ABSENT
    return build_links(req, f"servers/{migration.instance_uuid}/migrations", str(migration.id))


MIGRATION = View(
    "migration",
    Out("id", attr("id"), type=NUMBER),
    Out("uuid", attr("uuid"), since="2.59"),
    Out("instance_uuid", attr("instance_uuid")),
    Out("status", attr("status")),
    Out("migration_type", attr("migration_type"), since="2.23"),
    *(Out(name, host_getter(name, _HOST_RULE), type=TEXT_OR_NONE) for name in HOST_FIELDS),
    Out("old_instance_type_id", attr("old_instance_type_id"), type=NUMBER_OR_NONE),
    Out("new_instance_type_id", attr("new_instance_type_id"), type=NUMBER_OR_NONE),
    Out("created_at", timestamp_getter("created_at")),
    Out("updated_at", timestamp_getter("updated_at"), type=TEXT_OR_NONE),
    Out("user_id", attr("user_id"), since="2.80"),
    Out("project_id", attr("project_id"), since="2.80"),
    Out("links", _format_links, since="2.23", type=LINKS, optional=True),
)


def _parse_filters(query: dict[str, Any]) -> dict[str, Any]:
    since, before = parse_time_range(query)
    times = {"changed_since": since, "changed_before": before}
    return {name: query[name] for name in _COLUMNS if name in query} | {
        name: moment for name, moment in times.items() if moment is not None
    }


def index(req: ComputeRequest) -> dict[str, Any]:
    """List migrations, newest first. Project managers must filter by their `project_id`, available from 2.80."""
    if req.query.get("project_id") != req.ctx.project_id:
        req.authorize(_ALL_PROJECTS_RULE)
    size = paging.get_page_size(req, req.api.settings.max_limit)
    only_hidden = parse_boolean("hidden", req.query.get("hidden") or "false")  # hidden migrations are never listed
    rows = (
        [] if only_hidden else migrations.list_page(req.api, _parse_filters(req.query), req.query.get("marker"), size)
    )
    document = {"migrations": MIGRATION.render_list(rows, req)}
    link = paging.build_next_link(req, "os-migrations", len(rows), size, rows[-1].uuid if rows else "")
    return paging.add_links(document, "migrations_links", link if req.flag("paged") else None)


OPS: Final = (
    Op(
        "GET",
        "/os-migrations",
        index,
        policy=_RULE,
        also=(_ALL_PROJECTS_RULE, _HOST_RULE),
        query=LIST,
        errors=Since[tuple[int, ...]]((), ("2.59", (400,))),
        flags={"paged": "2.59"},
        response=page("migrations", MIGRATION.type()),
    ),
)
