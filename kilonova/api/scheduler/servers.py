"""/servers/{id}: the story of a server, and the actions that its state allows. Its project may read both."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from kilonova.api.scheduler import server_story
from kilonova.api.scheduler.policy import SERVER_ACTIONS, STORY, STORY_INTERNALS
from kilonova.api.scheduler.requests import SchedulerRequest
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, lookup
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core.errors import KilonovaError
from kilonova.http.op import Op, Request
from kilonova.workflows import story

ServerRequest = Request[ApiContext, FoundServer]


def show_story(req: ServerRequest) -> dict[str, Any]:
    """Show the latest actions on a server on a time axis: decisions, steps, waits, retries and undo."""
    server, internals = req.target.server, req.allowed(STORY_INTERNALS, req.target)
    told = [server_story.document(one, server.uuid, internals=internals) for one in story.read(req.api, req.target)]
    return {"story": {"server": server.uuid, "name": server.display_name, "status": server.status, "actions": told}}


def list_actions(req: ServerRequest) -> dict[str, Any]:
    """List the actions on a server, each with the reason why the server's state does not allow it now, if any."""
    rows = (row for row in actions.ACTIONS if row.action)
    return {"actions": [_action(row, actions.refusal(req.api, row, req.target.server, req.ctx)) for row in rows]}


def _action(row: actions.Action, refusal: KilonovaError | None) -> dict[str, Any]:
    return {
        "name": row.name,
        "allowed": refusal is None,
        "code": refusal and refusal.code,
        "reason": refusal and refusal.text,
        "vm_states": None if row.vm_states == actions.ANY else row.vm_states,
    }


def _server_of(req: SchedulerRequest, *, deleted: bool = False) -> FoundServer:
    return lookup.find(req.api, req.ctx, req.path["id"], deleted=deleted)


OPS: Final = (
    Op("GET", "/servers/{id}/story", show_story, policy=STORY, also=(STORY_INTERNALS,),
       target=partial(_server_of, deleted=True), errors=(404,)),
    Op("GET", "/servers/{id}/actions", list_actions, policy=SERVER_ACTIONS, target=_server_of, errors=(404,)),
)  # fmt: skip
