"""The context that handlers of the laboratory's API get as `req.api`."""

from __future__ import annotations

from dataclasses import dataclass

from kilonova.compute.api_context import ApiContext
from kilonova.http.op import Request


@dataclass(frozen=True, slots=True)
class LabContext:
    """The parts of one cloud that the laboratory acts on."""

    compute: ApiContext


LabRequest = Request[LabContext, object]
