"""WSGI middleware that refuses all changes while a service's data is only a copy."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from kilonova.core import json

READ_ONLY_HEADER: Final = "X-Kilonova-Read-Only"
_READING: Final = ("GET", "HEAD", "OPTIONS")

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


def refuse_writes(app: WsgiApp, get_reason: Callable[[], str | None]) -> WsgiApp:
    """Wrap an application. While `get_reason` returns a text, writes get 503, and all responses have a header."""

    def middleware(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if (reason := get_reason()) is None:
            return app(environ, start_response)

        def start(status: str, headers: list[tuple[str, str]], *rest: Any) -> Any:
            return start_response(status, [*headers, (READ_ONLY_HEADER, "true")], *rest)

        if environ["REQUEST_METHOD"] in _READING:
            return app(environ, start)
        body = json.dumps({"serviceUnavailable": {"code": 503, "message": reason}})
        start("503 Service Unavailable", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
        return (body,)

    return middleware
