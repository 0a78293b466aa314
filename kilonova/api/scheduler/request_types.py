"""The type alias for the requests that scheduler API handlers receive."""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.http.operation import Request

SchedulerRequest = Request[ApiContext, object]
