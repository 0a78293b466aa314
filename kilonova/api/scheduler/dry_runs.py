"""/simulate, /capacity, /recording: dry runs of the scheduler, free capacity, and input for `kilonova replay`.

None of them changes anything.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.api.compute.servers import hints_as_lists
from kilonova.api.scheduler.decision_view import fate, host_names, story
from kilonova.api.scheduler.policy import CAPACITY, RECORD, SIMULATE
from kilonova.api.scheduler.requests import SchedulerRequest
from kilonova.compute import scheduling_dry_run, scheduling_recording
from kilonova.compute.scheduling_dry_run import DryRunRequest
from kilonova.http.fields import UUID, Bool, Field, Int, Map, Obj, Param, Query, Raw, Str, wrap
from kilonova.http.op import Op

_TEXT = Str(1, 255)
_MOST_SERVERS = 1000
_MOST_RECORDED, _RECORDED = 5000, 1000

SWITCHES = Field("filters", Map(r"^[\w.-]{1,255}$", Bool(strict=True), max=100))
_ASKED = (
    SWITCHES,
    Field("flavor", _TEXT),
    Field("image", _TEXT),
    Field("availability_zone", _TEXT),
    Field("hints", Obj(Field("group", UUID), open=True)),
    Field("project_id", _TEXT),
    Field("spec", Raw({"type": "object"})),
    Field("server", UUID),
)
SIMULATION = wrap(
    "simulate", Obj(*_ASKED, Field("count", Int(1, _MOST_SERVERS)), Field("host", _TEXT), Field("with_hosts", Bool()))
)
MEASURE = wrap("capacity", Obj(*_ASKED))

RECORDING = Query((Param("decisions", Int(1, _MOST_RECORDED)),), strict=True)


def _asked(body: dict[str, Any]) -> DryRunRequest:
    values = {
        name: body[name]
        for name in ("flavor", "image", "availability_zone", "project_id", "spec", "server", "filters")
        if name in body
    }
    return DryRunRequest(hints=hints_as_lists(body.get("hints", {})), **values)


def simulate(req: SchedulerRequest) -> dict[str, Any]:
    """Make a scheduling decision without creating a server."""
    body = req.body["simulate"]
    decision = scheduling_dry_run.simulate(req.api, req.ctx, _asked(body), body.get("count", 1))
    document = story(decision)
    if "host" in body:
        document["fate"] = fate(decision, body["host"])
    if body.get("with_hosts"):
        document["hosts"] = host_names(decision)
    return {"decision": document}


def capacity(req: SchedulerRequest) -> dict[str, Any]:
    """Count how many more servers fit, by zone and aggregate, and name the resource that runs out first."""
    result = scheduling_dry_run.get_capacity(req.api, req.ctx, _asked(req.body["capacity"]))
    return {"capacity": msgspec.to_builtins(result)}


def record(req: SchedulerRequest) -> dict[str, Any]:
    """Export the newest scheduling requests, oldest first, with the present state of all hosts."""
    result = scheduling_recording.record(req.api, int(req.query.get("decisions", _RECORDED)))
    return {"recording": msgspec.to_builtins(result)}


OPS: Final = (
    Op("POST", "/simulate", simulate, policy=SIMULATE, body=SIMULATION, errors=(400, 503)),
    Op("POST", "/capacity", capacity, policy=CAPACITY, body=MEASURE, errors=(400, 503)),
    Op("GET", "/recording", record, policy=RECORD, query=RECORDING, errors=(503,)),
)
