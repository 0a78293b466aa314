"""The type alias for the requests that scheduler API handlers receive."""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.http.fields import Enum, Param, Query
from kilonova.http.operation import Request

SchedulerRequest = Request[ApiContext, object]
OPTIONAL = Query((Param("optional", Enum("true", "false")),))
"""For clients that poll something that may not exist yet, since a browser logs each 404 as an error."""


def is_optional(req: SchedulerRequest) -> bool:
    """Return whether a request with the query `OPTIONAL` wants null in place of status 404."""
    return bool(req.query.get("optional") == "true")
