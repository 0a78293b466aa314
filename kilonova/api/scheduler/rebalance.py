"""/rebalance-plan, /rebalance: plan a rebalancing of the hosts, and start, show and control its migrations."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from kilonova.api.scheduler.request_types import OPTIONAL, SchedulerRequest, is_optional
from kilonova.compute import move_batches, rebalance, rebalance_plan
from kilonova.compute.rebalance_plan import RebalanceRequest
from kilonova.conf.groups.rebalance import MAX_MOVES, MAX_PARALLEL
from kilonova.core import clock
from kilonova.core.errors import Invalid
from kilonova.http.fields import Enum, Field, Int, Obj, Param, Query, Str, wrap
from kilonova.http.operation import Op


class GoalMissing(Invalid):
    """A request for the plan of a rebalancing names no goal."""

    code, message = "goal_missing", "The query needs goal=spread or goal=pack."


def _parse_request(values: Mapping[str, Any]) -> RebalanceRequest:
    if "goal" not in values:
        raise GoalMissing
    numbers = (int(values[name]) if name in values else None for name in ("max_moves", "threshold"))
    return RebalanceRequest(values["goal"], values.get("aggregate"), values.get("availability_zone"), *numbers)


def _format(latest: rebalance.Rebalance) -> dict[str, Any]:
    return {"rebalance": msgspec.to_builtins(latest) | {"started_at": clock.iso_z(latest.started_at)}}


def plan(req: SchedulerRequest) -> dict[str, Any]:
    """Show the moves that would spread or pack the servers, and the servers that cannot move."""
    return {"plan": msgspec.to_builtins(rebalance_plan.plan(req.api, req.ctx, _parse_request(req.query)))}


def start(req: SchedulerRequest) -> dict[str, Any]:
    """Plan a rebalancing, and start its moves."""
    body = req.body["rebalance"]
    return _format(rebalance.start(req.api, req.ctx, _parse_request(body), body.get("parallel")))


def show(req: SchedulerRequest) -> dict[str, Any]:
    """Show the latest rebalancing, with the status of each move. With `optional`, none gives null and not 404."""
    if is_optional(req):
        latest = rebalance.find_latest(req.api)
        return _format(latest) if latest else {"rebalance": None}
    return _format(rebalance.get_latest(req.api))


def control(req: SchedulerRequest) -> dict[str, Any]:
    """Pause, resume or cancel the latest rebalancing."""
    return _format(rebalance.control(req.api, req.ctx, req.body["rebalance"]["order"]))


_RULE = "scheduler:rebalance:"
_TYPES: Final[Mapping[str, Any]] = {
    "goal": Enum("spread", "pack"),
    "aggregate": Str(1, 255),
    "availability_zone": Str(1, 255),
    "max_moves": Int(1, MAX_MOVES),
    "threshold": Int(0, 100),
}
_PLAN = Query(tuple(Param(name, kind, once=True) for name, kind in _TYPES.items()), strict=True)
_FIELDS = (Field(name, kind, required=name == "goal") for name, kind in _TYPES.items())
_START = wrap("rebalance", Obj(*_FIELDS, Field("parallel", Int(1, MAX_PARALLEL))))
_CONTROL = wrap("rebalance", Obj(Field("order", Enum(*move_batches.STATUS_BY_COMMAND), required=True)))

OPS: Final = (
    Op("GET", "/rebalance-plan", plan, policy=_RULE + "plan", query=_PLAN, errors=(400, 404, 503)),
    Op("POST", "/rebalance", start, policy=_RULE + "start", body=_START, ok=202, errors=(400, 404, 409, 503)),
    Op("GET", "/rebalance", show, policy=_RULE + "show", query=OPTIONAL, errors=(404,)),
    Op("PUT", "/rebalance", control, policy=_RULE + "steer", body=_CONTROL, errors=(404, 409)),
)
