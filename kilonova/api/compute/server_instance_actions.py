"""/servers/{id}/os-instance-actions: the history of a server's actions and their events."""

from __future__ import annotations

import hashlib
from datetime import datetime
from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest, ServerRequest
from kilonova.compute.servers import instance_actions, lookup
from kilonova.compute.servers.fault_text import redact
from kilonova.compute.servers.listing import parse_time
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core import clock
from kilonova.core.errors import Invalid
from kilonova.http import paging
from kilonova.http.fields import Arr, Field, Obj, Param, Query, Str, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import LINKS, TEXT_OR_NONE
from kilonova.http.versions import Since
from kilonova.http.views import Out, View

_RULE = "os_compute_api:os-instance-actions:"
_EVENTS_RULE = _RULE + "events"
_DETAILS_RULE = _RULE + "events:details"

TIME = Str(format="date-time")
LIST = Query(
    (
        Param("limit", paging.LIMIT.type, once=True, since="2.58"), Param("marker", once=True, since="2.58"),
        Param("changes-since", TIME, once=True, since="2.58"),
        Param("changes-before", TIME, once=True, since="2.66"),
    ),
    strict="2.58",
)  # fmt: skip
SHOW = Query(strict="2.102")

ACTION = View(
    "instance_action",
    Out("action", lambda row, req: row.action),
    Out("instance_uuid", lambda row, req: row.instance_uuid),
    Out("request_id", lambda row, req: row.request_id),
    Out("user_id", lambda row, req: row.user_id, type=TEXT_OR_NONE),
    Out("project_id", lambda row, req: row.project_id, type=TEXT_OR_NONE),
    Out("start_time", lambda row, req: clock.iso_micro(row.start_time)),
    Out("message", lambda row, req: row.message, type=TEXT_OR_NONE),
    Out("updated_at", lambda row, req: clock.iso_micro(row.updated_at or row.created_at), since="2.58"),
)


def _get_host_id(event: Any, req: ServerRequest) -> str:
    """Return the hash of an event's host and of its action's project, which may be an administrator's."""
    if not event.host:
        return ""
    return hashlib.sha224(((event.project_id or req.target.server.project_id) + event.host).encode()).hexdigest()


def _format_details(event: Any, req: ServerRequest) -> Any:
    return redact(event.details) if event.details and not req.ctx.is_admin else event.details


EVENT = View(
    "instance_action_event",
    Out("event", lambda row, req: row.event),
    Out("start_time", lambda row, req: clock.iso_micro(row.start_time)),
    Out("finish_time", lambda row, req: clock.iso_micro(row.finish_time), type=TEXT_OR_NONE),
    Out("result", lambda row, req: row.result, type=TEXT_OR_NONE),
    Out("traceback", lambda row, req: row.traceback, gate=_EVENTS_RULE, type=TEXT_OR_NONE),
    Out("hostId", _get_host_id, since="2.62"),
    Out("host", lambda row, req: row.host or "", since="2.62", gate=_EVENTS_RULE),
    Out("details", _format_details, since="2.84", gate=_DETAILS_RULE, type=TEXT_OR_NONE),
)


class TimeRangeInvalid(Invalid):
    """The query's `changes-since` is later than its `changes-before`."""

    code, message = "times_reversed", "The value of changes-since must be less than or equal to changes-before."


def find_server(req: ComputeRequest) -> FoundServer:
    """Return the server that the URL path identifies. From microversion 2.21 it may be a deleted server."""
    return lookup.find(req.api, req.ctx, req.path["server_id"], deleted=req.flag("of_deleted"))


def index(req: ServerRequest) -> dict[str, Any]:
    """List the actions on a server, newest first."""
    size = paging.get_page_size(req, req.api.settings.max_limit)
    since, before = parse_time_range(req.query)
    rows = instance_actions.list_actions(
        req.api, req.target, since=since, before=before, marker=req.query.get("marker"), limit=size
    )
    document = {"instanceActions": ACTION.render_list(rows, req, "list")}
    if not req.flag("paged"):
        return document
    path = f"servers/{req.target.server.uuid}/os-instance-actions"
    link = paging.build_next_link(req, path, len(rows), size, rows[-1].request_id if rows else "")
    return paging.add_links(document, "links", link)


def parse_time_range(query: dict[str, Any]) -> tuple[datetime | None, datetime | None]:
    """Parse the `changes-since` and `changes-before` filters. Raises TimeRangeInvalid if they are reversed."""
    names = ("changes-since", "changes-before")
    since, before = (parse_time(name, query[name]) if name in query else None for name in names)
    if since and before and since > before:
        raise TimeRangeInvalid
    return since, before


def show(req: ServerRequest) -> dict[str, Any]:
    """Show an action on a server, with its events."""
    action, events = instance_actions.get_action(req.api, req.target, req.path["id"])
    document = ACTION.render(action, req, "show", req.target)
    if req.flag("events_for_all") or req.allowed(_EVENTS_RULE, req.target):
        document["events"] = [EVENT.render(event, req, "show", req.target) for event in events]
    return {"instanceAction": document}


_FLAGS = {"of_deleted": "2.21", "paged": "2.58", "events_for_all": "2.51"}

OPS: Final = (
    Op(
        "GET",
        "/servers/{server_id}/os-instance-actions",
        index,
        policy=_RULE + "list",
        target=find_server,
        query=LIST,
        errors=Since((404,), ("2.58", (400, 404))),
        flags=_FLAGS,
        response=Obj(Field("instanceActions", Arr(ACTION.type("list")), required=True), Field("links", LINKS)),
    ),
    Op(
        "GET",
        "/servers/{server_id}/os-instance-actions/{id}",
        show,
        policy=_RULE + "show",
        also=(_EVENTS_RULE, _DETAILS_RULE),
        target=find_server,
        query=SHOW,
        errors=(404,),
        flags=_FLAGS,
        response=wrap("instanceAction", ACTION.type("show", Field("events", Arr(EVENT.type())))),
    ),
)
