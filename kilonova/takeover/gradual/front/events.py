"""Routes the events of Neutron, Cinder and Cyborg by their servers.

Their senders do not repeat them. So those that report a lasting change are kept during a handover, or while Nova's
API is down, and delivered afterwards.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from typing import Any, Final

import sqlalchemy as sa

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import external_events
from kilonova.core import ids, json
from kilonova.core.context import service_context
from kilonova.core.errors import Invalid, NotFound, Unavailable
from kilonova.core.owners import NOVA
from kilonova.core.server import Server
from kilonova.http.app import RawResponse
from kilonova.http.operation import AnyRequest
from kilonova.takeover.gradual import state
from kilonova.takeover.gradual.front import routing
from kilonova.takeover.gradual.front.forwarding import forward
from kilonova.takeover.gradual.open_requests import OpenRequest
from kilonova.takeover.gradual.side_names import KILONOVA, get_side
from kilonova.takeover.gradual.sides import Sides

Event = dict[str, Any]

_LASTING: Final = ("network-changed", "network-vif-deleted", "volume-extended")
_INSERT, _KEPT = state.events.insert(), state.events.select().order_by(state.events.c.id)
_DELETE = state.events.delete().where(state.events.c.id == sa.bindparam("b_id"))


def route(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve a request with events. A failure of Nova is raised after Kilonova has got its own."""
    routing.validate(request)
    events: list[Event] = request.body["events"]
    handovers = state.list_handovers(sides.cells.api)
    servers = routing.find_servers(request.api, {event["server_uuid"].lower() for event in events})
    chosen = [_choose(handovers, servers.get(event["server_uuid"].lower())) for event in events]
    _keep(sides, [event for event, (_, is_kept) in zip(events, chosen, strict=True) if is_kept])
    results = [event | {"status": "completed", "code": 200} for event in events]
    for side, deliver in ((KILONOVA, _deliver_here), (NOVA, _deliver_to_nova)):
        if places := [place for place, (to, _) in enumerate(chosen) if to == side]:
            delivered = deliver(sides, request, [events[place] for place in places])
            if isinstance(delivered, tuple):
                return delivered
            for place, result in zip(places, delivered, strict=True):
                results[place] = result
    status = 200 if all(result["code"] == 200 for result in results) else 207
    return status, [("Content-Type", "application/json")], json.dumps({"events": results})


def _choose(handovers: Mapping[str, state.Handover], server: Server | None) -> tuple[str | None, bool]:
    """Return the side that gets an event now, if any, and whether to keep it. A task may wait for it."""
    if server is None:
        return KILONOVA, False
    side = get_side(server.owner)
    if (handover := routing.find_handover(handovers, server)) is None:
        return side, False
    return side if side != handover.side and server.owner in (None, NOVA) else None, True


def _deliver_here(_sides: Sides, request: AnyRequest, events: list[Event]) -> list[Event] | RawResponse:
    request.body = {"events": events}
    return list(request.op.handler(request).body["events"])


def _deliver_to_nova(sides: Sides, request: AnyRequest, events: list[Event]) -> list[Event] | RawResponse:
    try:
        with ExitStack() as stack:  # so that the follower reads these servers
            for uuid in {event["server_uuid"].lower() for event in events if event["name"] in _LASTING}:
                stack.enter_context(OpenRequest.record(sides.cells.api, uuid, sides.settings.timeout))
            response = forward(sides, request, document={"events": events})
    except Unavailable:
        _keep(sides, events)
        raise
    status, _, content = response
    if status >= 500:
        _keep(sides, events)
    return list(json.loads(content)["events"]) if status in (200, 207) and isinstance(content, bytes) else response


def _keep(sides: Sides, events: list[Event]) -> None:
    if rows := [{"event": event} for event in events if event["name"] in _LASTING]:
        with sides.cells.api.write() as connection:
            connection.execute(_INSERT, rows)


def deliver_kept(sides: Sides, api: ApiContext) -> None:
    """Deliver the kept events whose servers are in no handover. A failure of Nova is raised after the others."""
    with sides.cells.api.read() as connection:
        kept = connection.execute(_KEPT).all()
    handovers = state.list_handovers(sides.cells.api) if kept else {}
    servers = routing.find_servers(api, {row.event["server_uuid"].lower() for row in kept}) if kept else {}
    due: dict[tuple[str, bool], dict[int, Event]] = defaultdict(dict)
    for key, event in kept:
        side, is_kept = _choose(handovers, servers.get(uuid := event["server_uuid"].lower()))
        if not is_kept:
            due[uuid, side == NOVA][key] = event
    # A random order, so that a server for which Nova always fails does not hold up the others.
    for uuid, is_novas in sorted(ids.shuffled(list(due)), key=lambda pair: pair[1]):
        events = due[uuid, is_novas]
        with OpenRequest.record(sides.cells.api, uuid, sides.settings.timeout), suppress(Invalid, NotFound):
            if is_novas:  # in one request: nova-compute would serve several at once, each with the old list of ports
                sides.nova.call("POST", "/os-server-external-events", {"events": list(events.values())})
            else:
                fields = [
                    (row["name"], row["server_uuid"], row.get("status", "completed"), row.get("tag"))
                    for row in events.values()
                ]
                external_events.deliver(api, service_context(overwrite=False), fields)
        with sides.cells.api.write() as connection:
            connection.execute(_DELETE, [{"b_id": key} for key in events])
