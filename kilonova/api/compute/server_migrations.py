"""/servers/{id}/migrations: a server's in-progress live migrations."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.migrations import HOST_FIELDS, host_getter, timestamp_getter
from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.compute import migrations
from kilonova.compute.servers import live_migration
from kilonova.core import clock
from kilonova.http.fields import Arr, Null, Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import NUMBER, NUMBER_OR_NONE, TEXT_OR_NONE
from kilonova.http.views import Out, View, attr

_RULE = "os_compute_api:servers:migrations:"
_HOST_RULE = _RULE + "index:host"
_PATH = "/servers/{server_id}/migrations"

_PROGRESS_FIELDS = (
    "memory_total",
    "memory_processed",
    "memory_remaining",
    "disk_total",
    "disk_processed",
    "disk_remaining",
)

MIGRATION = View(
    "server_migration",
    Out("id", attr("id"), type=NUMBER),
    Out("uuid", attr("uuid"), since="2.59"),
    Out("server_uuid", attr("instance_uuid")),
    Out("status", attr("status")),
    *(Out(name, host_getter(name, _HOST_RULE), at={"list": "2.1"}, type=TEXT_OR_NONE) for name in HOST_FIELDS),
    *(Out(name, attr(name), at={"show": "2.1"}, type=TEXT_OR_NONE) for name in HOST_FIELDS),
    *(Out(f"{name}_bytes", attr(name), type=NUMBER_OR_NONE) for name in _PROGRESS_FIELDS),
    Out("created_at", timestamp_getter("created_at")),
    Out("updated_at", lambda row, req: clock.iso_micro(row.updated_at or row.created_at)),
    Out("user_id", attr("user_id"), since="2.80"),
    Out("project_id", attr("project_id"), since="2.80"),
)


def index(req: ServerRequest) -> dict[str, Any]:
    """List a server's in-progress live migrations."""
    return {"migrations": MIGRATION.render_list(migrations.list_in_progress(req.api, req.target), req, "list")}


def show(req: ServerRequest) -> dict[str, Any]:
    """Show a live migration in progress, with its hosts."""
    migration = migrations.get_in_progress(req.api, req.target, req.path["id"])
    return {"migration": MIGRATION.render(migration, req, "show")}


def abort(req: ServerRequest) -> None:
    """Abort a live migration; the server stays on its host."""
    live_migration.abort(req.api, req.ctx, req.target, req.path["id"], also_waiting=req.flag("also_waiting"))


def force_complete(req: ServerRequest) -> None:
    """Force a running live migration to complete, by post-copy or by pausing the guest."""
    live_migration.force_complete(req.api, req.ctx, req.target, req.path["id"])


_QUERY = Query(strict="2.102")

OPS: Final = (
    Op(
        "GET", _PATH, index, policy=_RULE + "index", also=(_HOST_RULE,), target=find_server, query=_QUERY,
        errors=(404,),
        since="2.23",
        response=wrap("migrations", Arr(MIGRATION.type("list"))),
    ),
    Op(
        "GET", _PATH + "/{id}", show, policy=_RULE + "show", target=find_server, query=_QUERY, errors=(404,),
        since="2.23",
        response=wrap("migration", MIGRATION.type()),
    ),
    Op(
        "DELETE", _PATH + "/{id}", abort, policy=_RULE + "delete", target=find_server, ok=202, errors=(400, 404, 409),
        since="2.24", flags={"also_waiting": "2.65"},
    ),
    Op(
        "POST", _PATH + "/{id}/action", force_complete, action="force_complete", policy=_RULE + "force_complete",
        target=find_server, body=Null, ok=202, errors=(400, 403, 404, 409), since="2.22",
    ),
)  # fmt: skip
