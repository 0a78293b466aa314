"""The WSGI application of the web UI: serves its HTML, and its files, sign-in and API calls below `/page`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final
from urllib.parse import quote

from kilonova.core.errors import KilonovaError
from kilonova.http import middleware
from kilonova.http.app import App, HttpService, StartResponse, mount
from kilonova.http.error_format import REASONS, ComputeErrorFormat
from kilonova.http.session_path import strip_session_prefix
from kilonova.webui import session_cookie, static_files
from kilonova.webui.operations import NO_STORE, OPS
from kilonova.webui.sign_in import WebUiContext

WsgiApp = Callable[[dict[str, Any], StartResponse], Iterable[bytes]]

_JAVA: Final = "text/html, image/gif, image/jpeg"
"""The beginning of the Accept header that Java's HTTP client sends by default."""
_OPERATION_PATHS: Final = frozenset(f"/page{op.path}" for op in OPS)
_SESSION_APIS: Final = ("/compute/", "/scheduler/", "/lab/", "/load-balancer/")
"""The APIs that a session can call. The identity API is not among them, because it would give scripts credentials."""
_ERRORS: Final = ComputeErrorFormat(media_types=("application/json",))


def make_app(page: WebUiContext, apis: WsgiApp, settings: middleware.MiddlewareSettings) -> WsgiApp:
    """Build the WSGI application that serves the web UI and passes all other requests to `apis`."""
    service = HttpService("page", OPS, page, _ERRORS)
    operations: WsgiApp = mount(
        {"page": middleware.build_pipeline(App(service), service="page", settings=settings)}, apis
    )

    def dispatch(environ: dict[str, Any], start: StartResponse) -> Iterable[bytes]:
        path = environ.get("PATH_INFO") or "/"
        if (rest := strip_session_prefix(path)) != path:
            if rest.startswith(_SESSION_APIS):
                return _call_with_session(apis, rest, environ, start)
            return operations(environ, start)
        fallback: WsgiApp = operations if path in _OPERATION_PATHS else apis
        if environ["REQUEST_METHOD"] not in ("GET", "HEAD"):
            return fallback(environ, start)
        if path.startswith("/page/") and (name := path.removeprefix("/page/")) in static_files.list_names():
            return static_files.send(name, page.consoles, environ, start)
        if path.endswith("/openapi.json") and "HTTP_X_KILONOVA_PAGE" in environ:
            return static_files.send_compressed(apis, environ, start)
        if path == "/" and not _is_browser(environ.get("HTTP_ACCEPT", "")):
            return apis(environ, lambda status, headers, *more: start(status, [*headers, ("Vary", "Accept")], *more))
        if (path.removesuffix("/") or "/") in static_files.DOCUMENTS:
            return _send_document(page, environ, start)
        return fallback(environ, start)

    return dispatch


def _call_with_session(apis: WsgiApp, path: str, environ: dict[str, Any], start: StartResponse) -> Iterable[bytes]:
    """Pass a request on to the API at `path`, with the session's token in the place of the cookie and its key."""
    try:
        token = session_cookie.read_token(environ)
    except KilonovaError as error:
        status, headers, body = _ERRORS.format_fault(error.status, error.text, environ, None)
        start(f"{status} {REASONS[status]}", [*headers, ("Content-Length", str(len(body)))])
        return () if environ["REQUEST_METHOD"] == "HEAD" else (body,)
    del environ["HTTP_COOKIE"], environ["HTTP_X_KILONOVA_SESSION"]
    environ.update(PATH_INFO=path, HTTP_X_AUTH_TOKEN=token)
    # Unlike with a token in a header, a proxy might not notice that the response is for one user only.
    return apis(environ, lambda status, headers, *more: start(status, [*headers, NO_STORE], *more))


def _is_browser(accept: str) -> bool:
    types = static_files.parse_accept(accept)
    return "text/html" in types and "application/json" not in types and not accept.startswith(_JAVA)


def _send_document(page: WebUiContext, environ: dict[str, Any], start: StartResponse) -> Iterable[bytes]:
    """Send an HTML page of the web UI.

    A URL with a missing or extra trailing slash is redirected instead, because the page's relative links would break.
    """
    path = environ.get("PATH_INFO", "")
    if path in static_files.DOCUMENTS:
        return static_files.send(static_files.DOCUMENTS[path], page.consoles, environ, start)
    uri = environ.get("REQUEST_URI") or environ.get("SCRIPT_NAME", "")
    prefix = quote(uri.partition("?")[0].rpartition("/")[2], safe="%")
    start("302 Found", [("Location", f"..{path[:-1]}" if path else f"./{prefix}/"), ("Content-Length", "0")])
    return ()
