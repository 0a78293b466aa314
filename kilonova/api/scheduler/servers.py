"""/servers/{id}: a server's timeline, and the actions that its state allows. Open to the server's project."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from kilonova.api.scheduler import server_timeline as scheduler_server_timeline
from kilonova.api.scheduler.policy import SERVER_ACTIONS, TIMELINE, TIMELINE_INTERNALS
from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, lookup
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core.errors import KilonovaError
from kilonova.http.fields import Arr, Raw
from kilonova.http.operation import Op, Request
from kilonova.http.response_types import DECIMAL, FLAG, NUMBER, NUMBER_OR_NONE, TEXT, TEXT_OR_NONE, whole
from kilonova.workflows import server_timeline

ServerRequest = Request[ApiContext, FoundServer]


def show_timeline(req: ServerRequest) -> dict[str, Any]:
    """Show a timeline of a server's latest actions: scheduling decisions, steps, waits, retries and rollbacks."""
    server, internals = req.target.server, req.allowed(TIMELINE_INTERNALS, req.target)
    documents = [
        scheduler_server_timeline.format_action(action, server.uuid, internals=internals)
        for action in server_timeline.read(req.api, req.target)
    ]
    return {
        "story": {"server": server.uuid, "name": server.display_name, "status": server.status, "actions": documents}
    }


def list_actions(req: ServerRequest) -> dict[str, Any]:
    """List the server actions, each with whether the server's state allows it now and, if not, the reason."""
    rows = (row for row in actions.ACTIONS if row.action)
    return {
        "actions": [
            _format_action(row, actions.find_rejection(req.api, row, req.target.server, req.ctx)) for row in rows
        ]
    }


def _format_action(row: actions.Action, rejection: KilonovaError | None) -> dict[str, Any]:
    return {
        "name": row.name,
        "allowed": rejection is None,
        "code": rejection and rejection.code,
        "reason": rejection and rejection.text,
        "vm_states": None if row.vm_states == actions.ANY else row.vm_states,
    }


def _find_server(req: SchedulerRequest, *, deleted: bool = False) -> FoundServer:
    return lookup.find(req.api, req.ctx, req.path["id"], deleted=deleted)


_ENTRY = whole(
    kind=TEXT, name=TEXT, start=DECIMAL, seconds=DECIMAL, result=TEXT, attempt=NUMBER, host=TEXT_OR_NONE,
    text=TEXT_OR_NONE, decision=NUMBER_OR_NONE,
)  # fmt: skip
_PAST_ACTION = whole(
    action=TEXT, request_id=TEXT, started_at=TEXT, seconds=DECIMAL, result=TEXT, summary=TEXT, entries=Arr(_ENTRY)
)
_TIMELINE = whole(story=whole(server=TEXT, name=TEXT, status=TEXT, actions=Arr(_PAST_ACTION)))
_STATES = Raw({"type": ["array", "null"], "items": {"type": "string"}})
_ACTIONS = whole(actions=Arr(whole(name=TEXT, allowed=FLAG, code=TEXT_OR_NONE, reason=TEXT_OR_NONE, vm_states=_STATES)))

OPS: Final = (
    Op("GET", "/servers/{id}/story", show_timeline, policy=TIMELINE, also=(TIMELINE_INTERNALS,),
       target=partial(_find_server, deleted=True), response=_TIMELINE, errors=(404,)),
    Op("GET", "/servers/{id}/actions", list_actions, policy=SERVER_ACTIONS, target=_find_server,
       response=_ACTIONS, errors=(404,)),
)  # fmt: skip
