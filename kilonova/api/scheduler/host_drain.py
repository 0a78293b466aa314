"""/hosts/{host}: drain a host or restore its servers, and show and control the resulting batch of migrations."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.api.scheduler.request_types import OPTIONAL, SchedulerRequest, is_optional
from kilonova.compute import move_batches
from kilonova.http.fields import Enum, Field, Int, Obj, Param, Query, wrap
from kilonova.http.operation import Op


def plan(req: SchedulerRequest) -> dict[str, Any]:
    """Show where a drain would move each server of a host, and which servers cannot be moved."""
    members = move_batches.plan_drain(req.api, req.ctx, req.path["host"], req.query.get("kind", "drain"), req.authorize)
    return {"servers": msgspec.to_builtins(members)}


def start(req: SchedulerRequest) -> dict[str, Any]:
    """Start draining a host, or moving its servers back (restore)."""
    batch = move_batches.start(req.api, req.ctx, req.path["host"], **req.body["batch"], authorize=req.authorize)
    return {"batch": msgspec.to_builtins(batch)}


def index(req: SchedulerRequest) -> dict[str, Any]:
    """List the drains, restores and other batches of moves that have not ended."""
    batches, unreachable = move_batches.list_running(req.api)
    return {"batches": msgspec.to_builtins(batches), "unreachable_cells": unreachable}


def show(req: SchedulerRequest) -> dict[str, Any]:
    """Show the latest drain or restore of a host, with each server's status. With `optional`, none gives null."""
    try:
        return {"batch": msgspec.to_builtins(move_batches.get_latest(req.api, req.path["host"]))}
    except move_batches.BatchNotFound:
        if not is_optional(req):
            raise
        return {"batch": None}


def control(req: SchedulerRequest) -> dict[str, Any]:
    """Pause, resume or cancel a drain or restore."""
    return {
        "batch": msgspec.to_builtins(
            move_batches.control_batch(req.api, req.ctx, req.path["host"], req.body["batch"]["order"])
        )
    }


_RULE, _BATCH = "scheduler:hosts:", "/hosts/{host}/batch"
_KINDS = {name: kind for name, kind in move_batches.KINDS.items() if not kind.planned}
_PLAN = Query((Param("kind", Enum(*(name for name, kind in _KINDS.items() if not kind.inwards))),))
_START = wrap("batch", Obj(Field("kind", Enum(*_KINDS), required=True), Field("parallel", Int(1, 100))))
_CONTROL = wrap("batch", Obj(Field("order", Enum(*move_batches.STATUS_BY_COMMAND), required=True)))

OPS: Final = (
    Op("GET", "/hosts/{host}/drain-plan", plan, policy=_RULE + "plan", query=_PLAN, errors=(404, 409, 503)),
    Op("POST", _BATCH, start, policy=_RULE + "start", body=_START, ok=202, errors=(400, 404, 409)),
    Op("GET", _BATCH, show, policy=_RULE + "show", query=OPTIONAL, errors=(404,)),
    Op("GET", "/batches", index, policy=_RULE + "show"),
    Op("PUT", _BATCH, control, policy=_RULE + "steer", body=_CONTROL, errors=(404, 409)),
)
