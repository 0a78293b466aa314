"""/simulate, /capacity, /survival, /recording: dry runs, free capacity, and input for `kilonova replay`.

None of them changes anything.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.api.compute.servers import normalize_hints
from kilonova.api.scheduler.decision_view import format_decision, format_host_names, format_host_outcome
from kilonova.api.scheduler.policy import CAPACITY, RECORD, SIMULATE, SURVIVAL
from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.compute import scheduling_dry_run, scheduling_recording, survival
from kilonova.compute.scheduling_dry_run import DryRunRequest
from kilonova.http.fields import UUID, Bool, Field, Int, Map, Obj, Param, Query, Raw, Str, wrap
from kilonova.http.operation import Op

_TEXT = Str(1, 255)
_MAX_SERVERS, _MAX_LOST_HOSTS = 1000, 1000
_MAX_RECORDED, _DEFAULT_RECORDED = 5000, 1000

FILTER_SWITCHES = Field("filters", Map(r"^[\w.-]{1,255}$", Bool(strict=True), max=100))
_REQUEST_FIELDS = (
    FILTER_SWITCHES,
    Field("flavor", _TEXT),
    Field("image", _TEXT),
    Field("availability_zone", _TEXT),
    Field("hints", Obj(Field("group", UUID), open=True)),
    Field("project_id", _TEXT),
    Field("spec", Raw({"type": "object"})),
    Field("server", UUID),
)
SIMULATE_BODY = wrap(
    "simulate",
    Obj(*_REQUEST_FIELDS, Field("count", Int(1, _MAX_SERVERS)), Field("host", _TEXT), Field("with_hosts", Bool())),
)
CAPACITY_BODY = wrap("capacity", Obj(*_REQUEST_FIELDS))

LOST_HOSTS = Query((Param("hosts", Int(1, _MAX_LOST_HOSTS), once=True),), strict=True)
RECORDING = Query((Param("decisions", Int(1, _MAX_RECORDED)),), strict=True)


def _parse_request(body: dict[str, Any]) -> DryRunRequest:
    values = {
        name: body[name]
        for name in ("flavor", "image", "availability_zone", "project_id", "spec", "server", "filters")
        if name in body
    }
    return DryRunRequest(hints=normalize_hints(body.get("hints", {})), **values)


def simulate(req: SchedulerRequest) -> dict[str, Any]:
    """Make a scheduling decision without creating a server."""
    body = req.body["simulate"]
    decision = scheduling_dry_run.simulate(req.api, req.ctx, _parse_request(body), body.get("count", 1))
    document = format_decision(decision)
    if "host" in body:
        document["fate"] = format_host_outcome(decision, body["host"])
    if body.get("with_hosts"):
        document["hosts"] = format_host_names(decision)
    return {"decision": document}


def get_capacity(req: SchedulerRequest) -> dict[str, Any]:
    """Count how many more servers fit, by zone and aggregate, and name the resource that runs out first."""
    result = scheduling_dry_run.get_capacity(req.api, req.ctx, _parse_request(req.body["capacity"]))
    return {"capacity": msgspec.to_builtins(result)}


def check_survival(req: SchedulerRequest) -> dict[str, Any]:
    """Show whether the protected servers would find new hosts after the loss of the fullest host, or of several."""
    return {"survival": msgspec.to_builtins(survival.check(req.api, req.ctx, int(req.query.get("hosts", 1))))}


def record(req: SchedulerRequest) -> dict[str, Any]:
    """Export the latest scheduling requests, oldest first, and the hosts' current state, for `kilonova replay`."""
    result = scheduling_recording.record(req.api, int(req.query.get("decisions", _DEFAULT_RECORDED)))
    return {"recording": msgspec.to_builtins(result)}


OPS: Final = (
    Op("POST", "/simulate", simulate, policy=SIMULATE, body=SIMULATE_BODY, errors=(400, 503)),
    Op("POST", "/capacity", get_capacity, policy=CAPACITY, body=CAPACITY_BODY, errors=(400, 503)),
    Op("GET", "/survival", check_survival, policy=SURVIVAL, query=LOST_HOSTS, errors=(400, 503)),
    Op("GET", "/recording", record, policy=RECORD, query=RECORDING, errors=(503,)),
)
