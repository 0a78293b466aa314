"""A service's WSGI application: routes each request, then runs the checks (`http.request_checks`) and the handler."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from typing import Any, Generic

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError, NotFound
from kilonova.core.escaping import to_header_value
from kilonova.http import faults
from kilonova.http.error_format import REASONS, ErrorFormat, format_unauthorized
from kilonova.http.operation import (
    INTERCEPT,
    OPERATION,
    AnyOp,
    AnyRequest,
    Api,
    CompiledOp,
    Op,
    Policy,
    Request,
    Response,
    compile_op,
)
from kilonova.http.request_checks import BODY_FIRST, Check, choose_operation
from kilonova.http.router import Route, Router
from kilonova.http.versions import Version, Versions, build_negotiator
from kilonova.sql import deadlocks

StartResponse = Callable[..., Any]
RawResponse = tuple[int, Sequence[tuple[str, str]], bytes | Iterable[bytes]]
"""An HTTP response as a tuple: status, headers, body."""


@dataclass(frozen=True)
class HttpService(Generic[Api]):
    """The definition of an HTTP service: its operations, error format, microversions and policy.

    api: the object that handlers receive as `req.api`.
    project_in_path: whether every path may have the prefix `/{project_id}`.
    relaxed: behave as Nova's legacy API `/v2`, which has no microversions and drops unknown body keys.
    auth_uri: the identity service URL to name in 401 responses.
    checks: the checks that each request must pass before its handler runs, in order.
    """

    name: str
    ops: tuple[Op[Api, Any], ...]
    api: Api
    error_format: ErrorFormat
    versions: Versions | None = None
    policy: Policy | None = None
    project_in_path: bool = False
    relaxed: bool = False
    auth_uri: str = ""
    checks: tuple[Check, ...] = BODY_FIRST


@lru_cache(maxsize=64)
def _get_routing(
    ops: tuple[AnyOp, ...], relaxed: bool
) -> tuple[Router, dict[tuple[int, Version | None], CompiledOp | None]]:
    """Return the URL router for a set of API operations, and the cache of their per-microversion forms.

    The cache starts empty. Applications with the same operations share the router and the cache.
    """
    return Router(ops), {}


class App:
    """The WSGI application of an `HttpService`.

    It is mounted at SCRIPT_NAME, and reads the caller's Context from `environ["kilonova.context"]`.
    """

    def __init__(self, service: HttpService[Api]) -> None:
        self.service: HttpService[Any] = service
        self.router, self._compiled = _get_routing(tuple(service.ops), service.relaxed)
        self.negotiate = build_negotiator(service.versions, legacy=service.relaxed)
        chosen = service.checks.index(choose_operation) + 1
        self._first_checks, self._last_checks = service.checks[:chosen], service.checks[chosen:]

    def __call__(self, environ: dict[str, Any], start_response: StartResponse) -> Iterable[bytes]:
        request: AnyRequest = Request(self, environ, environ.get("kilonova.context"))
        status, headers, body = self._respond(request)
        headers = [*((name, to_header_value(value)) for name, value in headers), *request.version_headers]
        if isinstance(body, bytes):
            headers.append(("Content-Length", str(len(body))))
            body = (body,) if environ["REQUEST_METHOD"] != "HEAD" else ()
        start_response(f"{status} {REASONS.get(status, '')}", headers)
        return body

    def get_compiled(self, op: AnyOp, version: Version | None) -> CompiledOp | None:
        """Return the operation compiled for a microversion, or None if it does not exist in that version."""
        key = (id(op), version)
        if key not in self._compiled:
            exists = version is None or version in op.range
            self._compiled[key] = compile_op(op, version, relaxed=self.service.relaxed) if exists else None
        return self._compiled[key]

    def finish(self, request: AnyRequest) -> RawResponse:
        """Run the remaining checks and the handler of a request whose operation is chosen. Raises their errors."""
        for check in self._last_checks:
            check(request)
        return _to_raw_response(deadlocks.retry(lambda: request.op.handler(request)), request.compiled.ok)

    def _respond(self, request: AnyRequest) -> RawResponse:
        environ, service = request.environ, self.service
        route = self._route(request)
        if environ.get("kilonova.context") is None and all(op.auth for op in request.rows):
            return format_unauthorized(environ, service.auth_uri)
        if not request.rows:
            return service.error_format.format_unmatched(environ, tuple(sorted(route.methods)) if route else ())
        intercept: Callable[[AnyRequest], RawResponse | None] | None = environ.get(INTERCEPT)
        try:
            if "\0" in environ.get("PATH_INFO", ""):  # PostgreSQL refuses even to look for such a name
                raise NotFound("The resource could not be found: no name or id contains a null character.")
            for check in self._first_checks:
                check(request)
            return (intercept and intercept(request)) or self.finish(request)
        except KilonovaError as error:
            return faults.handle_domain_error(request, error)
        except Exception as error:
            return faults.handle_unexpected_error(request, error)

    def _route(self, request: AnyRequest) -> Route | None:
        """Match the request's path, and store in the request the API operations for that path and HTTP method."""
        environ = request.environ
        path = _decode_path(environ.get("PATH_INFO", ""))
        segments = path.split("/")[1:]
        match = self.router.find(segments)
        if match is None and self.service.project_in_path and len(segments) > 1 and _is_project(segments[0]):
            match = self.router.find(segments[1:])
            request.project_in_url = segments[0] if match else ""
        if match is None:
            return None
        route, values = match
        ops = route.methods.get(environ["REQUEST_METHOD"])
        if ops:
            request.rows, request.op = ops, ops[0]
            request.path = dict(zip(route.names[id(ops[0])], values, strict=True))
            environ[OPERATION] = f"{ops[0].method} {ops[0].path or '/'}"
        return route


def _decode_path(path: str) -> str:
    """Return the path as text: WSGI passes its UTF-8 bytes as Latin-1 (PEP 3333)."""
    return path if path.isascii() else path.encode("latin-1", "replace").decode("utf-8", "replace")


def _is_project(segment: str) -> bool:
    """Return whether a path segment looks like a project id."""
    return bool(segment) and all(char in "0123456789abcdef-" for char in segment)


_JSON = (("Content-Type", "application/json"),)


def _to_raw_response(result: Any, ok: int) -> RawResponse:
    """Convert a handler's result to an HTTP response. ok: the operation's default success status."""
    if isinstance(result, dict | list):
        return ok, _JSON, json.dumps(result)
    response = result if isinstance(result, Response) else Response(result)
    status, body = response.status or ok, response.body
    if body is None:
        typed = response.content_type is None and status not in (204, 304)
        media_type = "application/json" if typed else response.content_type
        return status, (*response.headers, ("Content-Type", media_type)) if media_type else response.headers, b""
    headers = (*response.headers, ("Content-Type", response.content_type or "application/json"))
    return status, headers, json.dumps(body) if isinstance(body, dict | list) else body


def mount(apps: dict[str, Callable[..., Iterable[bytes]]], fallback: Callable[..., Iterable[bytes]]) -> Any:
    """Return a WSGI callable that passes `/<name>/…` to `apps[name]`, with the prefix moved to SCRIPT_NAME."""

    def dispatch(environ: dict[str, Any], start_response: StartResponse) -> Iterable[bytes]:
        path = environ.get("PATH_INFO", "")
        name, _, rest = path[1:].partition("/")
        app = apps.get(name)
        if app is None:
            return fallback(environ, start_response)
        environ["SCRIPT_NAME"] = environ.get("SCRIPT_NAME", "") + "/" + name
        environ["PATH_INFO"] = "/" + rest if len(path) > len(name) + 1 else ""
        return app(environ, start_response)

    return dispatch
