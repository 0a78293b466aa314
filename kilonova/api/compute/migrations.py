"""/os-migrations: the migrations of servers between hosts, for administrators and for managers of a project."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.requests import ComputeRequest
from kilonova.api.compute.server_instance_actions import TIME, changed_between
from kilonova.api.compute.server_view import links_to
from kilonova.compute import migrations
from kilonova.compute.servers.listing import parse_boolean
from kilonova.core import clock
from kilonova.http import paging
from kilonova.http.fields import Param, Query
from kilonova.http.op import Op
from kilonova.http.paging import LIMIT, MARKER
from kilonova.http.response_types import LINKS, NUMBER, NUMBER_OR_NONE, TEXT_OR_NONE, page
from kilonova.http.versions import Since
from kilonova.http.views import ABSENT, Getter, Out, View, attr

_RULE = "os_compute_api:os-migrations:index"
_ALL, _HOST = _RULE + ":all_projects", _RULE + ":host"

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

HOSTS: Final = ("source_compute", "source_node", "dest_compute", "dest_node", "dest_host")


def host_of(name: str, rule: str) -> Getter:
    """Return a getter for a migration's host field, which yields None unless the policy rule allows the caller."""
    return lambda migration, req: getattr(migration, name) if req.allowed(rule) else None


def stamp(name: str) -> Getter:
    """Return a getter that formats a timestamp field of a migration."""
    return lambda migration, req: clock.raw(getattr(migration, name))


def _links(migration: Any, req: ComputeRequest) -> Any:
    if not migration.watchable:
        return ABSENT
    return links_to(req, f"servers/{migration.instance_uuid}/migrations", str(migration.id))


MIGRATION = View(
    "migration",
    Out("id", attr("id"), type=NUMBER),
    Out("uuid", attr("uuid"), since="2.59"),
    Out("instance_uuid", attr("instance_uuid")),
    Out("status", attr("status")),
    Out("migration_type", attr("migration_type"), since="2.23"),
    *(Out(name, host_of(name, _HOST), type=TEXT_OR_NONE) for name in HOSTS),
    Out("old_instance_type_id", attr("old_instance_type_id"), type=NUMBER_OR_NONE),
    Out("new_instance_type_id", attr("new_instance_type_id"), type=NUMBER_OR_NONE),
    Out("created_at", stamp("created_at")),
    Out("updated_at", stamp("updated_at"), type=TEXT_OR_NONE),
    Out("user_id", attr("user_id"), since="2.80"),
    Out("project_id", attr("project_id"), since="2.80"),
    Out("links", _links, since="2.23", type=LINKS, optional=True),
)


def _filters(query: dict[str, Any]) -> dict[str, Any]:
    since, before = changed_between(query)
    times = {"changed_since": since, "changed_before": before}
    return {name: query[name] for name in _COLUMNS if name in query} | {
        name: moment for name, moment in times.items() if moment is not None
    }


def index(req: ComputeRequest) -> dict[str, Any]:
    """List migrations, newest first. Project managers must filter by their `project_id`, available from 2.80."""
    if req.query.get("project_id") != req.ctx.project_id:
        req.authorize(_ALL)
    size = paging.page_size(req, req.api.settings.max_limit)
    only_hidden = "hidden" in req.query and parse_boolean(
        "hidden", req.query["hidden"]
    )  # hidden migrations are never listed
    rows = [] if only_hidden else migrations.list_page(req.api, _filters(req.query), req.query.get("marker"), size)
    document = {"migrations": MIGRATION.many(rows, req)}
    link = paging.next_link(req, "os-migrations", len(rows), size, rows[-1].uuid if rows else "")
    return paging.with_links(document, "migrations_links", link if req.flag("paged") else None)


OPS: Final = (
    Op(
        "GET",
        "/os-migrations",
        index,
        policy=_RULE,
        also=(_ALL, _HOST),
        query=LIST,
        errors=Since[tuple[int, ...]]((), ("2.59", (400,))),
        flags={"paged": "2.59"},
        response=page("migrations", MIGRATION.type()),
    ),
)
