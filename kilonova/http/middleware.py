"""The WSGI middleware around every web application.

The layers, outermost first: CORS, proxy headers, request id, access log, size limit, authentication, request context.
The first two run only for requests that have their headers. Errors raised here do not use the application's error
format, because the request has not reached the application. This module must not depend on routes or resources.
"""

from __future__ import annotations

import io
import logging
import sys
from collections.abc import Callable, Iterable
from dataclasses import field
from typing import Any, Protocol

from oslo_context import context as oslo

from kilonova.conf.settings import option, read_settings
from kilonova.core import clock, ids, log, tracing
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.escaping import to_url_path
from kilonova.core.metrics import NO_OPERATION, OFF, Meters
from kilonova.http import database_unavailable, spans
from kilonova.http.auth import SERVICE_KEY, Authenticator, set_anonymous_context
from kilonova.http.error_format import REASONS, format_plain_error
from kilonova.http.metrics import REQUESTS
from kilonova.http.operation import LOG_FIELDS, OPERATION, SERVICE, Headers
from kilonova.http.router import Router

ACCESS = logging.getLogger("kilonova.access")

WsgiApp = Callable[[dict[str, Any], Any], Iterable[bytes]]

_FORWARDED = (
    "HTTP_FORWARDED", "HTTP_X_FORWARDED_PROTO", "HTTP_X_FORWARDED_HOST", "HTTP_X_FORWARDED_FOR",
    "HTTP_X_FORWARDED_PREFIX",
)  # fmt: skip


class AdminRule(Protocol):
    """The part of the policy engine that decides whether a caller is an administrator."""

    def is_admin(self, ctx: Context) -> bool: ...


@dataclass(frozen=True, slots=True)
class MiddlewareSettings:
    """Settings of the WSGI middleware.

    max_body: the maximum request body size in bytes.
    streamed: the API operations that are exempt from `max_body`, by full path.
    conf: the configuration for the oslo.middleware layers.
    meters: the recorder of request metrics.
    """

    max_body: int = option("oslo_middleware.max_request_body_size")
    streamed: Router = field(default_factory=lambda: Router(()))
    proxy_headers: bool = option("oslo_middleware.enable_proxy_headers_parsing")
    cors: bool = False
    conf: Any = None
    meters: Meters = OFF


def load_settings(conf: Any, *, streamed: Router | None = None, meters: Meters = OFF) -> MiddlewareSettings:
    """Read the middleware settings from `[oslo_middleware]` and `[cors]`."""
    return read_settings(
        MiddlewareSettings,
        conf,
        streamed=streamed or Router(()),
        cors=bool(conf.cors.allowed_origin),
        conf=conf,
        meters=meters,
    )


def build_pipeline(
    app: WsgiApp,
    *,
    service: str,
    settings: MiddlewareSettings,
    auth: Authenticator | None = None,
    policy: AdminRule | None = None,
) -> WsgiApp:
    """Wrap an application in the middleware.

    The application finds the caller's context in `environ["kilonova.context"]`. It is None for a request without a
    valid token; the application then returns 401 if the operation needs a token. policy: determines the context's
    `is_admin`.
    """
    core = _CoreMiddleware(app, service, settings, auth, policy)
    chain: WsgiApp = core
    if settings.proxy_headers:
        chain = _apply_if(
            _is_proxied, chain, _create_lazy_layer("http_proxy_to_wsgi", "HTTPProxyToWSGI", chain, settings.conf)
        )
    if settings.cors:
        chain = _apply_if(_has_origin, chain, _create_lazy_layer("cors", "CORS", _join_vary(chain), settings.conf))
    return chain


def _is_proxied(environ: dict[str, Any]) -> bool:
    return any(name in environ for name in _FORWARDED)


def _has_origin(environ: dict[str, Any]) -> bool:
    return "HTTP_ORIGIN" in environ


def _join_vary(app: WsgiApp) -> WsgiApp:
    """Wrap an application so that it sends one Vary header. The CORS layer keeps only the last of several."""

    def call(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        def start(status: str, headers: list[tuple[str, str]], *exc_info: Any) -> Any:
            vary = ",".join(value for name, value in headers if name.lower() == "vary")
            others = [header for header in headers if header[0].lower() != "vary"]
            return start_response(status, [*others, ("Vary", vary)] if vary else others, *exc_info)

        return app(environ, start)

    return call


def _apply_if(test: Callable[[dict[str, Any]], bool], bypass: WsgiApp, layered: WsgiApp) -> WsgiApp:
    def choose(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        return (layered if test(environ) else bypass)(environ, start_response)

    return choose


def _create_lazy_layer(module: str, name: str, app: WsgiApp, conf: Any) -> WsgiApp:
    """Return a layer of oslo.middleware, imported when the first request needs it."""
    cache: list[WsgiApp] = []

    def call(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        if not cache:
            cache.append(_create_layer(module, name, app, conf))
        return cache[0](environ, start_response)

    return call


def _create_layer(module: str, name: str, app: WsgiApp, conf: Any) -> WsgiApp:
    """Create an oslo.middleware layer. It registers its own options, so it gets a copy of the configuration."""
    from importlib import import_module

    from oslo_config import cfg

    layer_module = import_module(f"oslo_middleware.{module}")
    group = "cors" if module == "cors" else "oslo_middleware"
    private = cfg.ConfigOpts()
    private([], project="kilonova", default_config_files=[], default_config_dirs=[])
    private.register_opts(layer_module.OPTS, group)
    for declared in layer_module.OPTS:
        private.set_override(declared.dest, conf[group][declared.dest], group)
    layer: WsgiApp = getattr(layer_module, name)(app, private)
    return layer


_OWN_ID_HEADERS = {"compute": ("x-compute-request-id",)}


class _CoreMiddleware:
    """One middleware layer for request id, tracing, access log, metrics, size limit, authentication and context."""

    def __init__(
        self,
        app: WsgiApp,
        service: str,
        settings: MiddlewareSettings,
        auth: Authenticator | None,
        policy: AdminRule | None,
    ) -> None:
        self._app = app
        self._service = service
        self._id_headers = (*_OWN_ID_HEADERS.get(service, ()), "x-openstack-request-id")
        self._max_body, self._streamed, self._meters = settings.max_body, settings.streamed, settings.meters
        self._auth = auth
        self._policy = policy

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        if tracing.is_enabled():
            return spans.serve(self._serve, environ, start_response)
        return self._serve(environ, start_response)

    def _serve(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        before, service = oslo.get_current(), log.enter(self._service)
        started = clock.monotonic()
        environ[SERVICE] = self._service
        environ["openstack.request_id"] = ids.new_request_id()
        inbound = environ.get("HTTP_X_OPENSTACK_REQUEST_ID")
        if inbound and ids.is_request_id(inbound):
            environ["openstack.global_request_id"] = inbound
        response_head: list[Any] = ["500", ()]

        def start(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
            response_head[:] = (status, headers)
            complete = [*headers, *((name, environ["openstack.request_id"]) for name in self._id_headers)]
            return start_response(status, complete, exc_info) if exc_info else start_response(status, complete)

        try:
            try:
                body = self._handle(environ, start)
            except Exception as error:
                body = _send_unavailable(environ, start, error)
            seconds = clock.monotonic() - started
            operation, kind = environ.get(OPERATION, NO_OPERATION), _STATUS_CLASSES.get(response_head[0][0], "5xx")
            self._meters.record(REQUESTS, seconds, self._service, operation, kind)
            if ACCESS.isEnabledFor(logging.INFO):
                _log_access(environ, response_head, seconds)
            return body
        finally:
            _restore_context(before)
            log.leave(service)

    def _handle(self, environ: dict[str, Any], start: Any) -> Iterable[bytes]:
        fault = self._check_body(environ)
        if fault is not None:
            set_anonymous_context(environ)
            return _send_error(environ, start, *fault)
        ctx: Context | None = None
        if self._auth is not None:
            environ[SERVICE_KEY] = self._service
            error_response = self._auth.authenticate(environ)
            if error_response is not None:
                set_anonymous_context(environ)
                start(error_response.status, error_response.headers)
                return error_response.body
            if environ.get("HTTP_X_IDENTITY_STATUS") == "Confirmed":
                if not environ.get("HTTP_X_USER_ID"):
                    return _send_error(environ, start, 401, "The token belongs to no user.")
                ctx = Context.from_environ(environ)
                if self._policy is not None:
                    ctx.is_admin = self._policy.is_admin(ctx)
        if ctx is None:
            set_anonymous_context(environ)
        environ["kilonova.context"] = ctx
        return self._app(environ, start)

    def _check_body(self, environ: dict[str, Any]) -> tuple[int, str] | None:
        length = environ.get("CONTENT_LENGTH")
        chunked = "HTTP_TRANSFER_ENCODING" in environ
        if not length and not chunked:
            return None
        if length and chunked:
            return 400, "A request has either Content-Length or Transfer-Encoding, never both."
        if length and not (length.isascii() and length.isdigit() and len(length) < 100):
            return 400, "Content-Length is not a number."
        if length and int(length) <= self._max_body:
            return None
        if self._streamed.has(environ["REQUEST_METHOD"], environ.get("SCRIPT_NAME", "") + environ.get("PATH_INFO", "")):
            return None
        if length:
            return _format_too_large(self._max_body)
        data = environ["wsgi.input"].read(self._max_body + 1)
        if len(data) > self._max_body:
            return _format_too_large(self._max_body)
        environ["wsgi.input"] = io.BytesIO(data)
        environ["CONTENT_LENGTH"] = str(len(data))
        del environ["HTTP_TRANSFER_ENCODING"]
        return None


def _format_too_large(limit: int) -> tuple[int, str]:
    return 413, f"Request is too large. Larger than max_request_body_size ({limit})."


def _send_unavailable(environ: dict[str, Any], start: Any, error: Exception) -> Iterable[bytes]:
    """Send 503 for a transient error (unavailable database, exhausted system resource); re-raise other errors."""
    retry_error = database_unavailable.to_retry_error(
        error, log.truncate(f"{environ['REQUEST_METHOD']} {environ.get('PATH_INFO', '')!r}")
    )
    if retry_error is None:
        raise error
    return _send_error(
        environ,
        lambda *args: start(*args, sys.exc_info()),
        retry_error.status,
        retry_error.text,
        database_unavailable.RETRY_AFTER,
    )


def _send_error(
    environ: dict[str, Any], start: Any, status: int, text: str, extra_headers: Headers = ()
) -> Iterable[bytes]:
    number, headers, body = format_plain_error(status, text, environ)
    start(f"{number} {REASONS[number]}", [*headers, *extra_headers, ("Content-Length", str(len(body)))])
    return () if environ["REQUEST_METHOD"] == "HEAD" else (body,)


_STATUS_CLASSES = {digit: f"{digit}xx" for digit in "12345"}


def _restore_context(before: Any) -> None:
    """Restore the thread's earlier context, for the caller of an in-process request."""
    if before is not None:
        before.update_store()
    elif oslo.get_current() is not None:
        del oslo._request_store.context


def _log_access(environ: dict[str, Any], response_head: list[Any], seconds: float) -> None:
    """Write the access log line. With `use_json`, its parts are logged as separate fields."""
    status, headers = response_head
    length = version = "-"
    for name, value in headers:
        if name == "Content-Length":
            length = value
        elif name == "OpenStack-API-Version":
            version = value.rpartition(" ")[2]
    sent = (environ.get("REMOTE_ADDR", "-"), environ["REQUEST_METHOD"], _get_raw_uri(environ))
    address, method, uri = map(log.truncate, sent)
    extra_fields = environ.get(LOG_FIELDS, {})
    fields = {
        "address": address,
        "method": method,
        "uri": uri,
        "status": status[:3],
        "len": length,
        "microversion": version,
        "time": seconds,
        **extra_fields,
    }
    ACCESS.info(
        '%s "%s %s" status: %s len: %s microversion: %s time: %.6f%s',
        address,
        method,
        uri,
        status[:3],
        length,
        version,
        seconds,
        "".join(f" {name}: {value}" for name, value in extra_fields.items()),
        extra={"extra": fields},
    )


def _get_raw_uri(environ: dict[str, Any]) -> str:
    """Return the URI as the client sent it. Decoding it would let a line feed forge a log line."""
    uri = environ.get("REQUEST_URI") or environ.get("RAW_URI")
    if uri:
        return str(uri)
    query = environ.get("QUERY_STRING")
    path = to_url_path(environ.get("SCRIPT_NAME", "") + environ.get("PATH_INFO", ""))
    return f"{path}?{query}" if query else path
