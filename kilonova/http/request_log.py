"""An in-memory log of a process's latest API calls, with secrets masked, for the web UI's Requests view."""

from __future__ import annotations

import re
import shlex
import threading
from collections import deque
from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Any, Final

from kilonova.clients.rest import Response, parse_error
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.http.call_capture import Exchange, with_observers
from kilonova.http.delayed_response import DELAY_KEY
from kilonova.http.masking import MASK, mask_json
from kilonova.http.middleware import WsgiApp
from kilonova.http.operation import OPERATION, SERVICE
from kilonova.sql.statement_tracing import StatementTrace

REQUEST_LOG: Final = "kilonova.request_log"
"""WSGI environ key: the `RequestLog` of the application that serves the request."""
MAX_ENTRIES: Final = 500
_MAX_PATH_LENGTH: Final = 2000
_MAX_BODY_LENGTH: Final = 8000
_MAX_ERROR_LENGTH: Final = 500
_BODY_PLACEHOLDER: Final = b"@body"  # curl reads the file of this name
_PERSONAL: Final = re.compile(r"^/+identity/|/os-keypairs")
"""Paths of resources that belong to a user, not to a project."""


@dataclass(slots=True)
class LoggedRequest:
    """One API call in the request log. The project and user fields are None if it had no valid token."""

    request_id: str
    at: datetime
    service: str
    method: str
    path: str
    operation: str | None
    headers: dict[str, str]
    body: bytes
    status: int
    error: str | None
    seconds: float
    statements: StatementTrace
    has_token: bool
    project_id: str | None
    user_id: str | None
    user_name: str | None
    by_admin: bool
    number: int = 0

    def to_curl(self, base_url: str) -> str:
        """Return a shell command that repeats the call with the token in $OS_TOKEN."""
        words = ["curl", "-g", *{"GET": (), "HEAD": ("-I",)}.get(self.method, ("-X", self.method))]
        words.append(base_url + self.path)
        for name, value in self.headers.items():
            words += ["-H", f"{name}: {value}"]
        if self.body:
            words += ["--data-binary", self.body.decode()]
        return " ".join(map(_quote, words)) + (' -H "X-Auth-Token: $OS_TOKEN"' if self.has_token else "")

    def is_visible_to(self, ctx: Context) -> bool:
        """Return whether the caller may see this log entry.

        Administrators see all entries. Users see the calls in their project, except calls by administrators and other
        users' calls to personal resources such as key pairs.
        """
        if ctx.is_admin:
            return True
        if self.by_admin or self.project_id is None or self.project_id != ctx.project_id:
            return False
        return self.user_id == ctx.user_id or not _PERSONAL.search(self.path)


class RequestLog:
    """A ring buffer of the last MAX_ENTRIES API calls, numbered from 1. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._requests: deque[LoggedRequest] = deque(maxlen=MAX_ENTRIES)

    def add(self, exchange: Exchange) -> None:
        """Store an API call, unless it is a request for this log itself."""
        request = _to_logged_request(exchange)
        if (request.service, request.operation) != ("scheduler", "GET /requests"):
            with self._lock:
                request.number = self._requests[-1].number + 1 if self._requests else 1
                self._requests.append(request)

    def list_latest(self, ctx: Context, after: int, limit: int) -> list[LoggedRequest]:
        """Return the logged API calls that the caller may see, newest first.

        after: only calls with a higher sequence number are returned.
        """
        with self._lock:
            requests = list(reversed(self._requests))
        return [request for request in requests if request.number > after and request.is_visible_to(ctx)][:limit]


def with_request_log(app: WsgiApp, *observers: Callable[[Exchange], None]) -> WsgiApp:
    """Wrap a process's WSGI application with a new request log. observers: also receive each API call."""
    log = RequestLog()
    inner = with_observers(app, log.add, *observers)

    def call(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        environ[REQUEST_LOG] = log
        return inner(environ, start_response)

    return call


def _quote(word: str) -> str:
    """Quote a word so that both POSIX shells and the fish shell read it literally.

    In fish, a backslash escapes a quote or another backslash even inside quotes.
    """
    return r"\\".join(shlex.quote(part) for part in re.split(r"\\(?=['\\]|\Z)", word))


def _to_logged_request(exchange: Exchange) -> LoggedRequest:
    environ, caller = exchange.environ, exchange.caller
    return LoggedRequest(
        request_id=environ["openstack.request_id"],
        at=clock.utcnow(),
        service=environ[SERVICE],
        method=environ["REQUEST_METHOD"],
        path=exchange.path[:_MAX_PATH_LENGTH],
        operation=environ.get(OPERATION),
        headers=exchange.headers,
        body=_get_masked_body(exchange),
        status=exchange.status,
        error=_get_error_message(exchange),
        seconds=exchange.seconds + (environ[DELAY_KEY].seconds if DELAY_KEY in environ else 0),
        statements=exchange.statements,
        has_token="HTTP_X_AUTH_TOKEN" in environ,
        project_id=caller.project_id if caller else None,
        user_id=caller.user_id if caller else None,
        user_name=caller.user_name if caller else None,
        by_admin=caller is not None and (caller.is_admin or "admin" in caller.roles),
    )


def _get_error_message(exchange: Exchange) -> str | None:
    """Return the message of an error response, or None if it could quote a secret from the request."""
    if exchange.status < 400 or not isinstance(exchange.response, list | tuple):
        return None
    if exchange.environ[SERVICE] == "identity" or MASK in exchange.path:
        return None
    if exchange.status == 400 and ((body := _get_masked_body(exchange)) == _BODY_PLACEHOLDER or MASK.encode() in body):
        return None
    return parse_error(Response(exchange.status, {}, b"".join(exchange.response)))[1][:_MAX_ERROR_LENGTH] or None


def _get_masked_body(exchange: Exchange) -> bytes:
    environ = exchange.environ
    if environ.get("CONTENT_LENGTH", "") in ("", "0") and "HTTP_TRANSFER_ENCODING" not in environ:
        return b""
    body = exchange.body
    return (mask_json(body) if len(body) <= _MAX_BODY_LENGTH else None) or _BODY_PLACEHOLDER
