"""/os-server-external-events: events about servers from the network, volume and accelerator services."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute.servers import external_events
from kilonova.http.fields import UUID, Arr, Enum, Field, Obj, Str, wrap
from kilonova.http.operation import Op, Response
from kilonova.http.response_types import NUMBER, TEXT, whole

EVENT_NAMES = Enum(
    "network-changed",
    "network-vif-plugged",
    "network-vif-unplugged",
    "network-vif-deleted",
    ("volume-extended", "2.51"),
    ("power-update", "2.76"),
    ("accelerator-request-bound", "2.82"),
    ("volume-reimaged", "2.93"),
)

_BODY = Obj(
    Field(
        "events",
        Arr(
            Obj(
                Field("name", EVENT_NAMES, required=True),
                Field("server_uuid", UUID, required=True),
                Field("status", Enum("failed", "completed", "in-progress")),
                Field("tag", Str(max=255)),
            ),
            min=1,
        ),
        required=True,
    )
)


_EVENT_RESULT = whole(name=TEXT, server_uuid=TEXT, status=TEXT, code=NUMBER).plus(Field("tag", TEXT))


def create(req: ComputeRequest) -> Response:
    """Deliver external events to servers. Each event gets its own status; the response is 207 if any is rejected."""
    events = [
        (event["name"], event["server_uuid"], event.get("status", "completed"), event.get("tag"))
        for event in req.body["events"]
    ]
    results = external_events.deliver(req.api, req.ctx, events)
    return Response(
        {"events": [_format_result(result) for result in results]},
        status=200 if all(result.accepted for result in results) else 207,
    )


def _format_result(result: external_events.EventResult) -> dict[str, Any]:
    document: dict[str, Any] = {
        "name": result.name,
        "server_uuid": result.server,
        "status": result.status,
        "code": result.code,
    }
    if result.tag is not None:
        document["tag"] = result.tag
    return document


OPS: Final = (
    Op(
        "POST",
        "/os-server-external-events",
        create,
        policy="os_compute_api:os-server-external-events:create",
        body=_BODY,
        or_ok=(207,),
        errors=(403,),
        response=wrap("events", Arr(_EVENT_RESULT)),
    ),
)
