"""/ha and /hosts/{host}/recovery: the modes of high availability, its pause, and the recoveries of failed hosts."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.compute.ha import lost_protection, modes, plan, recoveries
from kilonova.core import clock
from kilonova.core.errors import Invalid
from kilonova.http.fields import BOOL, Enum, Field, Obj, Str, wrap
from kilonova.http.operation import Op


def show(req: SchedulerRequest) -> dict[str, Any]:
    """Show the modes that were set, the resulting mode of each host, latest recoveries, and lost protection."""
    applied, (latest, unreachable) = modes.load(req.api.cells.api), recoveries.list_latest(req.api)
    return {
        "ha": {
            "paused": applied.paused,
            "modes": [row._asdict() for row in modes.list_stored(req.api)],
            "hosts": {host: mode._asdict() for host, mode in sorted(applied.hosts.items())},
            "recoveries": [_view(progress) for progress in latest],
            "lost_protection": [row._asdict() for row in lost_protection.list_servers(req.api, applied)],
            "unreachable_cells": unreachable,
        }
    }


def pause(req: SchedulerRequest) -> dict[str, Any]:
    """Pause or resume all fencing."""
    modes.set_paused(req.api, req.ctx, paused=req.body["ha"]["paused"])
    return show(req)


def set_mode(req: SchedulerRequest) -> dict[str, Any]:
    """Set the mode of a host or an aggregate, or delete it with the mode `default`."""
    fields = req.body["mode"]
    if fields["mode"] == "default" and fields.get("shared_storage"):
        raise Invalid("The mode default deletes the setting, so it cannot have shared_storage.")
    modes.set_mode(req.api, req.ctx, **fields | {"mode": None if fields["mode"] == "default" else fields["mode"]})
    return show(req)


def show_plan(req: SchedulerRequest) -> dict[str, Any]:
    """Show where each server of a host would be recovered, and which servers would not."""
    return {"servers": msgspec.to_builtins(plan.plan_recovery(req.api, req.ctx, req.path["host"]))}


def show_recovery(req: SchedulerRequest) -> dict[str, Any]:
    """Show the latest recovery of a host, with its events and the status of each server."""
    return {"recovery": _view(recoveries.get_latest(req.api, req.path["host"]))}


def order_fencing(req: SchedulerRequest) -> dict[str, Any]:
    """Fence a host whose hypervisor or storage hangs, and recover its servers."""
    return {"recovery": _view(recoveries.order_fencing(req.api, req.ctx, req.path["host"]))}


def give_order(req: SchedulerRequest) -> dict[str, Any]:
    """Confirm that a silent host is off, or repeat or cancel its recovery."""
    return {"recovery": _view(recoveries.give_order(req.api, req.ctx, req.path["host"], **req.body["recovery"]))}


def _view(progress: recoveries.Progress) -> dict[str, Any]:
    recovery = progress.recovery
    return {
        "uuid": recovery.uuid,
        "host": recovery.host,
        "status": recovery.status,
        "reason": recovery.events[-1].reason,
        "current": progress.current,
        "needs_operator": progress.needs_operator,
        "last_heartbeat": clock.iso_z(recovery.last_heartbeat),
        "events": [msgspec.structs.asdict(event) | {"time": clock.iso_z(event.time)} for event in recovery.events],
        "servers": msgspec.to_builtins(progress.servers),
    }


_RULE, _RECOVERY = "scheduler:ha:", "/hosts/{host}/recovery"
_PAUSE = wrap("ha", Obj(Field("paused", BOOL, required=True)))
_MODE = wrap(
    "mode",
    Obj(
        Field("scope", Enum(*modes.SCOPES), required=True),
        Field("name", Str(min=1, max=255), required=True),
        Field("mode", Enum(*modes.MODES, "default"), required=True),
        Field("shared_storage", BOOL),
    ),
)
_ORDER = wrap(
    "recovery", Obj(Field("order", Enum(*recoveries.ORDERS), required=True), Field("uuid", Str(min=1, max=36)))
)

OPS: Final = (
    Op("GET", "/ha", show, policy=_RULE + "show"),
    Op("PUT", "/ha", pause, policy=_RULE + "pause", body=_PAUSE),
    Op("PUT", "/ha/modes", set_mode, policy=_RULE + "set_mode", body=_MODE, errors=(404,)),
    Op("GET", "/hosts/{host}/recovery-plan", show_plan, policy=_RULE + "plan", errors=(404, 503)),
    Op("GET", _RECOVERY, show_recovery, policy=_RULE + "recovery:show", errors=(404,)),
    Op("POST", _RECOVERY, order_fencing, policy=_RULE + "recovery:fence", ok=202, errors=(404, 409)),
    Op("PUT", _RECOVERY, give_order, policy=_RULE + "recovery:order", body=_ORDER, errors=(404, 409)),
)
