"""The operations below `/page`: sign-in with a session cookie for browsers, and sign-in that returns the token."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from kilonova.http import session_path
from kilonova.http.client_address import get_client_address
from kilonova.http.fields import Field, Obj, Param, Query, Str
from kilonova.http.operation import Op, Request, Response
from kilonova.webui import service_reads, session_cookie, sessions, sign_in
from kilonova.webui.session_cookie import Session
from kilonova.webui.sign_in import Login, WebUiContext

PageRequest = Request[WebUiContext, None]
Method = Callable[[PageRequest], Login]

NO_STORE: Final = ("Cache-Control", "no-store")


def describe(req: PageRequest) -> dict[str, Any]:
    """List the APIs served at the web UI's address, and say if keys are accepted and if guests are simulated."""
    return {"services": req.api.services, "keys": req.api.owner is not None, "simulated": req.api.simulated}


def issue_token(method: Method, req: PageRequest) -> Response:
    """Sign in, and return the token."""
    login = method(req)
    secrets = {"token": login.token} | ({"next_key": login.next_key} if login.next_key else {})
    return Response({"session": login.describe() | secrets}, headers=(NO_STORE,))


def revoke_token(req: PageRequest) -> None:
    """Revoke the token of the request."""
    sign_in.revoke(req.api, _get_client(req), req.header("X-Auth-Token") or "")


def start_session(method: Method, req: PageRequest) -> Response:
    """Sign in, set the session cookie, and return its key."""
    session_cookie.require_own_origin(req.environ)
    login = method(req)
    return _build_response(req, login, sessions.start(login), session_cookie.create_key())


def resume_session(req: PageRequest) -> Response:
    """Show the session of the request, and renew its token if necessary and possible."""
    before = session_cookie.read(req.environ)
    session, login = sessions.resume(req.api, _get_client(req), _get_host(req), before)
    return _build_response(req, login, None if session is before else session, session_cookie.get_key(req.environ))


def switch_project(req: PageRequest) -> Response:
    """Change the project of the session."""
    before = session_cookie.read(req.environ)
    session, login = sessions.switch_project(req.api, _get_client(req), before, req.body["id"])
    return _build_response(req, login, session, session_cookie.get_key(req.environ))


def end_session(req: PageRequest) -> Response:
    """Revoke the session's tokens, and delete its cookie."""
    sessions.end(req.api, _get_client(req), session_cookie.read(req.environ))
    return Response(headers=(session_cookie.build_header(req.environ, None, ""),))


def read_service(name: str, req: PageRequest) -> Response:
    """Read a list or a quota from another service."""
    token, project = session_cookie.read_token(req.environ), req.header("X-Kilonova-Project") or ""
    body = service_reads.read(req.api, _get_client(req), token, project, name, req.query)
    return Response(body, headers=(NO_STORE,))


def _build_response(req: PageRequest, login: Login, changed: Session | None, key: str) -> Response:
    cookie = (session_cookie.build_header(req.environ, changed, key),) if changed else ()
    return Response({"session": sessions.describe(login), "key": key}, headers=(NO_STORE, *cookie))


def _get_client(req: PageRequest) -> str:
    return (get_client_address(req.environ) or "127.0.0.1").partition("/")[0]


def _get_host(req: PageRequest) -> str:
    return re.sub(r":\d+$", "", req.header("Host") or "").strip("[]")


def _required_fields(*names: str) -> list[Field]:
    return [Field(name, Str(1, 4096), required=True) for name in names]


_METHODS: Final[tuple[tuple[str, Obj, Method], ...]] = (
    ("password", Obj(*_required_fields("user", "password", "project"), Field("domain", Str(1, 255))),
     lambda req: sign_in.by_password(req.api, _get_client(req), **req.body)),
    ("credential", Obj(*_required_fields("id", "secret")),
     lambda req: sign_in.by_credential(req.api, _get_client(req), req.body)),
    ("key", Obj(*_required_fields("key")),
     lambda req: sign_in.by_key(req.api, _get_client(req), _get_host(req), req.body["key"])),
)  # fmt: skip
_SESSION: Final = session_path.PREFIX.removeprefix("/page")
_READ_QUERY: Final = Query(tuple(Param(name, Str(1, 255)) for name in service_reads.PARAMETERS), strict=True)

OPS: Final[tuple[Op[WebUiContext, None], ...]] = (
    Op("GET", "/cloud", describe, auth=False),
    *(Op("POST", f"{prefix}/{name}", partial(handler, method), body=body, auth=False, errors=(503,))
      for prefix, handler in (("/sign-in", issue_token), (_SESSION, start_session)) for name, body, method in _METHODS),
    Op("POST", "/sign-out", revoke_token, auth=False, ok=204, errors=(503,)),
    Op("POST", f"{_SESSION}/resume", resume_session, auth=False, errors=(503,)),
    Op("POST", f"{_SESSION}/project", switch_project, body=Obj(*_required_fields("id")), auth=False, errors=(503,)),
    Op("POST", f"{_SESSION}/sign-out", end_session, auth=False, ok=204, errors=(503,)),
    *(Op("GET", f"{_SESSION}/read/{name}", partial(read_service, name), query=_READ_QUERY, auth=False,
         errors=(400, 404, 503)) for name in service_reads.READS),
)  # fmt: skip
