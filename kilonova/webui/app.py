"""The WSGI application of the web UI: serves its HTML, and its static files and sign-in operations below `/page`."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any, Final
from urllib.parse import quote

from kilonova.http import middleware
from kilonova.http.app import App, HttpService, StartResponse, mount
from kilonova.http.client_address import get_client_address
from kilonova.http.error_format import ComputeErrorFormat
from kilonova.http.fields import Field, Obj, Str
from kilonova.http.operation import Op, Request, Response
from kilonova.webui import sign_in, static_files
from kilonova.webui.sign_in import WebUiContext

WsgiApp = Callable[[dict[str, Any], StartResponse], Iterable[bytes]]
PageRequest = Request[WebUiContext, None]

_JAVA: Final = "text/html, image/gif, image/jpeg"
"""The beginning of the Accept header that Java's HTTP client sends by default."""


def describe(req: PageRequest) -> dict[str, Any]:
    """List the APIs served at the web UI's address, and say whether one-time sign-in keys are accepted."""
    return {"services": req.api.services, "keys": req.api.owner is not None}


def sign_in_with_password(req: PageRequest) -> Response:
    """Sign in with a password."""
    return _build_session_response(sign_in.by_password(req.api, _get_client_address(req), **req.body))


def sign_in_with_credential(req: PageRequest) -> Response:
    """Sign in with an application credential."""
    return _build_session_response(sign_in.by_credential(req.api, _get_client_address(req), req.body))


def sign_in_with_key(req: PageRequest) -> Response:
    """Sign in with a one-time key."""
    host = re.sub(r":\d+$", "", req.header("Host") or "").strip("[]")
    return _build_session_response(sign_in.by_key(req.api, _get_client_address(req), host, req.body["key"]))


def sign_out(req: PageRequest) -> None:
    """Revoke the token of the request."""
    sign_in.revoke(req.api, _get_client_address(req), req.header("X-Auth-Token") or "")


def _get_client_address(req: PageRequest) -> str:
    return (get_client_address(req.environ) or "127.0.0.1").partition("/")[0]


def _build_session_response(session: dict[str, Any]) -> Response:
    return Response({"session": session}, headers=(("Cache-Control", "no-store"),))


def _required_fields(*names: str) -> list[Field]:
    return [Field(name, Str(1, 4096), required=True) for name in names]


_PASSWORD = Obj(*_required_fields("user", "password", "project"), Field("domain", Str(1, 255)))
_CREDENTIAL = Obj(*_required_fields("id", "secret"))

OPS: Final = (
    Op("GET", "/cloud", describe, auth=False),
    Op("POST", "/sign-in/password", sign_in_with_password, body=_PASSWORD, auth=False, errors=(503,)),
    Op("POST", "/sign-in/credential", sign_in_with_credential, body=_CREDENTIAL, auth=False, errors=(503,)),
    Op("POST", "/sign-in/key", sign_in_with_key, body=Obj(*_required_fields("key")), auth=False, errors=(503,)),
    Op("POST", "/sign-out", sign_out, auth=False, ok=204, errors=(503,)),
)
_OPERATION_PATHS: Final = frozenset(f"/page{op.path}" for op in OPS)


def make_app(page: WebUiContext, apis: WsgiApp, settings: middleware.MiddlewareSettings) -> WsgiApp:
    """Build the WSGI application that serves the web UI and passes all other requests to `apis`."""
    service = HttpService("page", OPS, page, ComputeErrorFormat(media_types=("application/json",)))
    operations = mount({"page": middleware.build_pipeline(App(service), service="page", settings=settings)}, apis)

    def dispatch(environ: dict[str, Any], start: StartResponse) -> Iterable[bytes]:
        path = environ.get("PATH_INFO") or "/"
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
