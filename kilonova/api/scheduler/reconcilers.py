"""/reconcilers: list and run the reconcilers, the conductor's tasks that find and repair inconsistencies."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.api.scheduler.policy import RECONCILE, RECONCILERS
from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.compute import reconcilers
from kilonova.http.fields import BOOL, Arr, Field, Obj, Str, wrap
from kilonova.http.operation import Op


def index(req: SchedulerRequest) -> dict[str, Any]:
    """List the reconcilers."""
    return {"reconcilers": msgspec.to_builtins(reconcilers.list_all(req.api, req.ctx))}


def reconcile(req: SchedulerRequest) -> dict[str, Any]:
    """Run a reconciler, optionally as a dry run, or apply repairs that await an operator's approval."""
    result = reconcilers.run(req.api, req.ctx, req.path["name"], **req.body["reconcile"])
    return {"reconciled": msgspec.to_builtins(result)}


OPS: Final = (
    Op("GET", "/reconcilers", index, policy=RECONCILERS, errors=(503,)),
    Op(
        "POST",
        "/reconcilers/{name}",
        reconcile,
        policy=RECONCILE,
        body=wrap(
            "reconcile",
            Obj(
                Field("dry_run", BOOL),
                Field("apply", Arr(Str(min=1, max=64), min=1)),
                Field("apply_all", BOOL),
                Field("no_limit", BOOL),
            ),
        ),
        errors=(404, 409, 503),
    ),
)
