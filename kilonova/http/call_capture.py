"""Captures completed API calls (request and response) for the request log and for API call recording."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.escaping import to_url_path
from kilonova.http.client_address import IN_PROCESS
from kilonova.http.masking import mask_url
from kilonova.http.middleware import WsgiApp
from kilonova.http.operation import BODY, OPERATION, SERVICE
from kilonova.sql.statement_tracing import StatementTrace

_HEADERS: Final = {
    "HTTP_ACCEPT": "Accept",
    "CONTENT_TYPE": "Content-Type",
    "HTTP_OPENSTACK_API_VERSION": "OpenStack-API-Version",
    "HTTP_X_OPENSTACK_NOVA_API_VERSION": "X-OpenStack-Nova-API-Version",
}
"""The headers that are needed to repeat a call, besides the token."""
_MAX_HEADER_LENGTH: Final = 200
_LOGINS_AND_DRY_RUNS: Final = {
    "identity": ("POST /v3/auth/tokens", "DELETE /v3/auth/tokens"),
    "scheduler": ("POST /simulate", "POST /capacity", "POST /board"),
}


@dataclass(slots=True)
class Exchange:
    """A completed API call: the request and its response.

    path: relative to the cloud's base URL, with the query, and with tokens masked.
    response: the body as the application returned it; observers may read it only if it is a list or tuple.
    """

    environ: dict[str, Any]
    path: str
    status: int
    response: Iterable[bytes]
    seconds: float
    statements: StatementTrace

    @property
    def caller(self) -> Context | None:
        """The caller's request context, or None if the request had no valid token."""
        return self.environ.get("kilonova.context")

    @property
    def headers(self) -> dict[str, str]:
        """The request headers that select media types and microversions."""
        return {name: value[:_MAX_HEADER_LENGTH] for key, name in _HEADERS.items() if (value := self.environ.get(key))}

    @property
    def body(self) -> bytes:
        """The request body, with secrets not masked; empty if it was streamed."""
        stream = self.environ.get("wsgi.input")
        return stream.getvalue() if isinstance(stream, io.BytesIO) else bytes(self.environ.get(BODY, b""))


def is_own_read_request(environ: Mapping[str, Any]) -> bool:
    """Return whether the request is a read, login or dry run sent by Kilonova's own web UI or commands.

    Any client can send the header that marks such requests, so it must never hide a request that changes state.
    """
    if "HTTP_X_KILONOVA_PAGE" not in environ:
        return False
    harmless = _LOGINS_AND_DRY_RUNS.get(environ.get(SERVICE, ""), ())
    return environ["REQUEST_METHOD"] == "GET" or environ.get(OPERATION) in harmless


def with_observers(app: WsgiApp, *observers: Callable[[Exchange], None]) -> WsgiApp:
    """Wrap a process's WSGI application so that each client API call is passed to the observers."""

    def call(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if IN_PROCESS in environ:
            return app(environ, start_response)
        path, status, started_at = _get_masked_path(environ), 500, clock.monotonic()

        def start(line: str, *args: Any) -> Any:
            nonlocal status
            status = int(line[:3])
            return start_response(line, *args)

        with StatementTrace() as statements:
            response = app(environ, start)
        if SERVICE in environ and not is_own_read_request(environ):
            exchange = Exchange(environ, path, status, response, clock.monotonic() - started_at, statements)
            for observer in observers:
                observer(exchange)
        return response

    return call


def _get_masked_path(environ: Mapping[str, Any]) -> str:
    path, query = to_url_path(environ.get("PATH_INFO", "")), environ.get("QUERY_STRING")
    return mask_url(f"{path}?{query}" if query else path)
