"""/requests: the latest API requests that this process has served, with their SQL statements."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.scheduler.policy import REQUESTS
from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.core import clock
from kilonova.http.fields import NONNEG, Arr, Int, Param, Query
from kilonova.http.operation import Op
from kilonova.http.request_log import MAX_ENTRIES, REQUEST_LOG, LoggedRequest
from kilonova.http.response_types import DECIMAL, NUMBER, TEXT, TEXT_OR_NONE, TEXTS, whole

_PLAIN_FIELDS: Final[dict[str, Any]] = {
    "number": NUMBER,
    "request_id": TEXT,
    "service": TEXT,
    "method": TEXT,
    "path": TEXT,
    "operation": TEXT_OR_NONE,
    "status": NUMBER,
    "error": TEXT_OR_NONE,
    "project_id": TEXT_OR_NONE,
    "user_name": TEXT_OR_NONE,
}
_REQUEST: Final = whole(**_PLAIN_FIELDS, at=TEXT, seconds=DECIMAL, statement_count=NUMBER, statements=TEXTS, curl=TEXT)
_QUERY: Final = Query(
    (Param("after", NONNEG, words="Only calls with a higher number."), Param("limit", Int(1, MAX_ENTRIES))), strict=True
)


def index(req: SchedulerRequest) -> dict[str, Any]:
    """List the latest API requests of the caller's project, newest first. Administrators see all projects."""
    entries = req.environ[REQUEST_LOG].list_latest(req.ctx, req.query.get("after", 0), req.query.get("limit", 100))
    return {"requests": [_format_request(request, req.base_url.removesuffix("/scheduler")) for request in entries]}


def _format_request(request: LoggedRequest, base_url: str) -> dict[str, Any]:
    return {name: getattr(request, name) for name in _PLAIN_FIELDS} | {
        "at": clock.iso_z(request.at),
        "seconds": round(request.seconds, 6),
        "statement_count": request.statements.count,
        "statements": request.statements.texts,
        "curl": request.to_curl(base_url),
    }


OPS: Final = (Op("GET", "/requests", index, policy=REQUESTS, query=_QUERY, response=whole(requests=Arr(_REQUEST))),)
