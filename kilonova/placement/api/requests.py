"""Type aliases for the Placement API's operations and requests."""

from __future__ import annotations

from typing import Any

from kilonova.http.operation import Op, Request
from kilonova.placement.placement_context import PlacementContext

PlacementOp = Op[PlacementContext, Any]
PlacementRequest = Request[PlacementContext, object]
