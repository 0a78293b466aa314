"""The WSGI application of the identity service, which validates the tokens of its requests itself."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from kilonova.core.context import Context
from kilonova.core.errors import Invalid, NotFound
from kilonova.embedded.error_formats import IDENTITY
from kilonova.embedded.identity import (
    access_rules,
    assignment_list,
    assignments,
    auth,
    catalogue,
    credentials,
    domains,
    groups,
    limits,
    projects,
    roles,
    tokens,
    trusts,
    users,
)
from kilonova.embedded.identity.listing import render_list
from kilonova.embedded.identity.model import Identity, Op, Request, Token
from kilonova.embedded.identity.policy import ENVIRON_TOKEN, Policy, get_user_target
from kilonova.embedded.resource.unimplemented import UnimplementedApi, build_empty_list_ops, build_rejected_create_ops
from kilonova.http.app import App, HttpService
from kilonova.http.operation import Response
from kilonova.http.request_checks import BODY_FIRST, MediaTypeUnsupported, check_media_type

_VERSION, _UPDATED = "v3.14", "2020-04-07T00:00:00Z"
_MEDIA = [{"base": "application/json", "type": "application/vnd.openstack.identity-v3+json"}]


def _build_version(req: Request) -> dict[str, Any]:
    links = [{"rel": "self", "href": f"{req.base_url}/v3/"}]
    return {"id": _VERSION, "status": "stable", "updated": _UPDATED, "links": links, "media-types": _MEDIA}


def _list_versions(req: Request) -> Response:
    return Response({"versions": {"values": [_build_version(req)]}}, headers=(("Location", f"{req.base_url}/v3/"),))


def _show_v3(req: Request) -> dict[str, Any]:
    return {"version": _build_version(req)}


NOT_SERVED: tuple[UnimplementedApi, ...] = (
    UnimplementedApi("/v3/credentials", "no second factors and no EC2 keys are kept", "credentials"),
    UnimplementedApi("/v3/users/{user_id}/credentials/OS-EC2", "no EC2 keys are kept", "credentials",
       policy="read_or_owner",
           target=get_user_target),
    UnimplementedApi("/v3/policies", "policy is the services' own"),
    UnimplementedApi("/v3/role_inferences", "admin implies manager implies member implies reader, always"),
    UnimplementedApi("/v3/roles/{id}/implies", "admin implies manager implies member implies reader, always"),
    UnimplementedApi("/v3/domains/{id}/config", "there is one driver, the embedded database"),
    UnimplementedApi("/v3/projects/{id}/tags", "tags are set with the project"),
    UnimplementedApi("/v3/OS-OAUTH1, /v3/OS-OAUTH2, /v3/OS-FEDERATION",
           "tokens come from passwords or credentials"),
    UnimplementedApi("/v3/OS-EP-FILTER, /v3/OS-SIMPLE-CERT, /v3/OS-REVOKE",
           "extensions that compute does not use"),
)  # fmt: skip
"""Unimplemented parts of Keystone's API. Some list requests return an empty list; all others return 404."""


class NotServed(NotFound):
    code, message = "not_served", "{path} is not served by the embedded identity service: {why}."


class NotJson(Invalid):
    code, message = "not_json", "The content type {given!r} is not supported; send application/json."


OPS: tuple[Op, ...] = (
    Op("GET", "", _list_versions, ok=300, auth=False),
    Op("GET", "/", _list_versions, ok=300, auth=False),
    Op("GET", "/v3", _show_v3, auth=False),
    Op("GET", "/v3/", _show_v3, auth=False),
    *auth.OPS,
    *domains.OPS,
    *projects.OPS,
    *users.OPS,
    *groups.OPS,
    *roles.OPS,
    *assignments.OPS,
    *assignment_list.OPS,
    *catalogue.OPS,
    *credentials.OPS,
    *access_rules.OPS,
    *trusts.OPS,
    *limits.OPS,
    *build_empty_list_ops(NOT_SERVED, lambda req, key: render_list(req, key, [])),
)
REFUSED = build_rejected_create_ops(NOT_SERVED, NotServed)

Wsgi = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


def make_app(identity: Identity, auth_uri: str = "") -> Wsgi:
    """Return the identity service's WSGI application, to be mounted under its path prefix.

    auth_uri: the authentication URL that 401 responses advertise.
    """
    checks = tuple(_check_media_type if check is check_media_type else check for check in BODY_FIRST)
    service = HttpService(
        "identity", (*OPS, *REFUSED), identity, IDENTITY, policy=Policy(), auth_uri=auth_uri, checks=checks
    )
    return _AuthMiddleware(identity, App(service))


def _check_media_type(req: Request) -> None:
    """Raise NotJson where other services answer 415."""
    try:
        check_media_type(req)
    except MediaTypeUnsupported as error:
        raise NotJson(given=req.header("Content-Type")) from error


class _AuthMiddleware:
    """WSGI middleware that adds the caller's token and request context to the environment.

    As Keystone does, it also ignores a slash at the end of the path, and answers HEAD wherever GET is served.
    """

    def __init__(self, identity: Identity, app: App) -> None:
        self._identity = identity
        self._app = app

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        # Discard any caller identity that another service has put into the environment.
        environ.pop("kilonova.context", None)
        environ.pop(ENVIRON_TOKEN, None)
        secret = environ.get("HTTP_X_AUTH_TOKEN")
        token = tokens.find(self._identity, secret) if secret else None
        validates = (environ["REQUEST_METHOD"], environ.get("PATH_INFO")) == ("GET", "/v3/auth/tokens")
        if token is not None and (validates or access_rules.is_request_allowed(token, "identity", environ)):
            environ[ENVIRON_TOKEN] = token
            environ["kilonova.context"] = _build_context(token)
        path = environ.get("PATH_INFO", "")
        if path.endswith("/") and path not in ("/", "/v3/"):
            path = environ["PATH_INFO"] = path.rstrip("/")
        found = self._app.router.find(path.split("/")[1:]) if environ["REQUEST_METHOD"] == "HEAD" else None
        if found is None or "HEAD" in found[0].methods:
            return self._app(environ, start_response)
        environ["REQUEST_METHOD"] = "GET"
        try:
            self._app(environ, start_response)
        finally:
            environ["REQUEST_METHOD"] = "HEAD"
        return ()


def _build_context(token: Token) -> Context:
    return Context(
        user_id=token.user["id"],
        user_name=token.user["name"],
        user_domain_id=token.user["domain_id"],
        project_id=token.project["id"] if token.project else None,
        project_name=token.project["name"] if token.project else None,
        project_domain_id=token.project["domain_id"] if token.project else None,
        domain_id=token.domain["id"] if token.domain else None,
        system_scope="all" if token.system else None,
        roles=[role["name"] for role in token.roles],
        overwrite=False,
    )
