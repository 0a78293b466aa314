"""Spans of incoming and outgoing HTTP requests. They have no paths, queries or headers, which may hold user data."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import wraps
from typing import Any, Final, TypeVar, cast
from urllib.parse import urlsplit

from kilonova.core import context, tracing
from kilonova.http.operation import OPERATION, SERVICE

Send = TypeVar("Send", bound=Callable[..., tuple[Any, ...]])

_METHODS: Final = frozenset(("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"))
_STATUS: Final = "http.response.status_code"


def serve(app: Callable[..., Iterable[bytes]], environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
    """Call a WSGI application within the span of the request, which continues the client's `traceparent`."""
    method = environ["REQUEST_METHOD"] if environ["REQUEST_METHOD"] in _METHODS else "_OTHER"
    span = tracing.start_request(method, environ.get("HTTP_TRACEPARENT"), {"http.request.method": method})
    statuses: list[int] = []

    def start(status: str, *rest: Any) -> Any:
        statuses.append(int(status[:3]))
        return start_response(status, *rest)

    with span:
        try:
            return app(environ, start)
        finally:
            span.update({"kilonova.api": environ[SERVICE], "openstack.request_id": environ["openstack.request_id"]})
            if operation := environ.get(OPERATION):
                span.update({"http.route": operation.partition(" ")[2]}, operation)
            if statuses:
                _record_status(span, statuses[-1], 500)


def traced(send: Send) -> Send:
    """Decorate a method of a transport, so that a traced request gets a span and a `traceparent` header."""

    @wraps(send)
    def send_traced(self: Any, method: str, url: str, headers: Mapping[str, str], body: Any) -> tuple[Any, ...]:
        if not tracing.is_enabled():
            return send(self, method, url, headers, body)
        ctx = context.current()
        if (parent := tracing.get_traceparent(ctx and ctx.traceparent)) is None:
            return send(self, method, url, headers, body)
        address = urlsplit(url)
        attributes: dict[str, str | int] = {"http.request.method": method, "server.address": address.hostname or ""}
        attributes["server.port"] = address.port or (443 if address.scheme == "https" else 80)
        with tracing.start_span(method, parent, attributes, "CLIENT") as span:
            response = send(self, method, url, {**headers, "traceparent": tracing.get_traceparent(parent)}, body)
            _record_status(span, response[0], 400)
            return response

    return cast(Send, send_traced)


def _record_status(span: tracing.Span, status: int, first_error: int) -> None:
    span.update({_STATUS: status})
    if status >= first_error:
        span.fail(str(status))
