"""/board, /filters: which aggregates accept which flavors, images and projects, and the filters that decide."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.api.scheduler.dry_runs import FILTER_SWITCHES
from kilonova.api.scheduler.policy import ELIGIBILITY, FILTERS
from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.compute import eligibility
from kilonova.core.scheduling.eligibility import MAX_COLUMNS, MAX_ROWS
from kilonova.http.fields import Arr, Field, Obj, Str, wrap
from kilonova.http.operation import Op

_TEXT = Str(1, 255)
_BODY = wrap(
    "board",
    Obj(
        *(Field(name, Arr(_TEXT, max=MAX_ROWS)) for name in ("flavors", "images", "projects")),
        Field("aggregates", Arr(_TEXT, max=MAX_COLUMNS)),
        *(Field(name, _TEXT) for name in ("flavor", "image", "project_id")),
        FILTER_SWITCHES,
    ),
)


def compute(req: SchedulerRequest) -> dict[str, Any]:
    """Show which flavors, images and projects can be scheduled to which aggregates, with the reasons."""
    spec, matrix = eligibility.compute_eligibility(
        req.api, req.ctx, eligibility.EligibilityRequest(**req.body["board"])
    )
    base = {
        "flavor": spec.flavor.name,
        "image": spec.image.name or spec.image.id or None,
        "project_id": spec.project_id,
    }
    return {"board": {"base": base, **msgspec.to_builtins(matrix)}}


def list_filters(req: SchedulerRequest) -> dict[str, Any]:
    """List the filters and request filters that a dry run can switch on and off."""
    return {"filters": msgspec.to_builtins(eligibility.list_filter_switches(req.api, req.ctx))}


OPS: Final = (
    Op("POST", "/board", compute, policy=ELIGIBILITY, body=_BODY, errors=(400, 503)),
    Op("GET", "/filters", list_filters, policy=FILTERS, errors=(503,)),
)
