"""API handlers under `/v3/auth`: issue, validate and revoke tokens, and list the available scopes."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Any

from kilonova.core.errors import Forbidden
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants, tokens
from kilonova.embedded.identity.api_conventions import ANY_QUERY
from kilonova.embedded.identity.catalogue import build_catalogue
from kilonova.embedded.identity.domains import DOMAIN
from kilonova.embedded.identity.listing import list_resources
from kilonova.embedded.identity.login import login
from kilonova.embedded.identity.model import Op, Request, Token
from kilonova.embedded.identity.policy import get_caller_token
from kilonova.embedded.identity.projects import list_user_projects
from kilonova.embedded.identity.roles import summarize_role
from kilonova.http.client_address import get_client_address
from kilonova.http.fields import AnyOf, Arr, Enum, Field, Obj, Str, wrap
from kilonova.http.operation import Response

_NAMES = (Field("id", Str()), Field("name", Str()))
_DOMAIN = Obj(*_NAMES, open=True, min=1)
_IN_DOMAIN = Obj(*_NAMES, Field("domain", _DOMAIN), open=True)
_IDENTITY = Obj(
    Field("methods", Arr(Str()), required=True),
    Field("password", Obj(Field("user", _IN_DOMAIN.plus(Field("password", Str()))), open=True)),
    Field("token", wrap("id", Str(), open=True)),
    Field("application_credential", Obj(*_NAMES, Field("secret", Str()), Field("user", _IN_DOMAIN), open=True)),
    open=True,
)
_SCOPE = Obj(
    Field("project", _IN_DOMAIN),
    Field("domain", _DOMAIN),
    Field("system", Obj(Field("all", Enum(True)), open=True)),
    Field("OS-TRUST:trust", Obj(Field("id", Str()), open=True)),
    open=True,
)
_AUTH = Obj(Field("identity", _IDENTITY, required=True), Field("scope", AnyOf(_SCOPE, Enum("unscoped"))), open=True)
_LOGIN = wrap("auth", _AUTH, open=True)


class NoCatalogue(Forbidden):
    code, message = "no_catalogue", "Only a token for a project can ask for the catalogue."


def _format_timestamp(moment: datetime) -> str:
    return moment.isoformat(timespec="microseconds") + "Z"


def _to_reference(row: Row) -> dict[str, Any]:
    return {"id": row["id"], "name": row["name"]}


def _render_trust(trust: Row) -> dict[str, Any]:
    users = {name: {"id": trust[f"{name}_id"]} for name in ("trustor_user", "trustee_user")}
    return {"id": trust["id"], "impersonation": trust["impersonation"], **users}


def render_token(req: Request, token: Token) -> dict[str, Any]:
    """Return the `token` object of a response.

    It includes the service catalogue unless the query has `nocatalog` or the token is unscoped.
    """
    document: dict[str, Any] = {
        "methods": list(token.methods),
        "user": {**_to_reference(token.user), "domain": _to_reference(token.user_domain), "password_expires_at": None},
        "audit_ids": [token.audit_id, *filter(None, [token.audit_chain_id])],
        "issued_at": _format_timestamp(token.issued_at),
        "expires_at": _format_timestamp(token.expires_at),
    }
    if token.project is not None and token.project_domain is not None:
        document["project"] = {**_to_reference(token.project), "domain": _to_reference(token.project_domain)}
        document |= {"OS-TRUST:trust": _render_trust(token.trust)} if token.trust else {"is_domain": False}
    elif token.domain is not None:
        document["domain"] = _to_reference(token.domain)
    elif token.system:
        document["system"] = {"all": True}
    else:
        return document
    document["roles"] = list(map(summarize_role if token.trust else _to_reference, token.roles))
    if token.credential is not None:
        document["application_credential"] = {
            **_to_reference(token.credential),
            "restricted": not token.credential["unrestricted"],
            **({} if token.access_rules is None else {"access_rules": list(token.access_rules)}),
        }
    if "nocatalog" not in req.query:
        with req.api.database.read() as connection:
            document["catalog"] = build_catalogue(connection, token)
    return document


def _issue(req: Request) -> Response:
    secret, token = login(req.api, req.body["auth"], get_client_address(req.environ))
    return Response(
        {"token": render_token(req, token)}, headers=(("X-Subject-Token", secret), ("Vary", "X-Auth-Token"))
    )


def _get_subject_token(req: Request, rule: str, *, expired: bool = False) -> tuple[str, Token]:
    """Return the X-Subject-Token header and its token, after checking that the caller may access it.

    Users may access their own tokens; other users' tokens require `rule`. Raises TokenNotFound or NotAuthorized.
    """
    secret = req.header("X-Subject-Token") or ""
    token = tokens.find(req.api, secret, allow_expired=expired)
    if not secret or (token is not None and token.user["id"] != req.ctx.user_id):
        req.authorize(rule)
    if token is None:
        raise tokens.TokenNotFound
    return secret, token


def _allows_expired(req: Request) -> bool:
    return req.query.get("allow_expired", [""])[0].lower() in ("1", "t", "true", "on", "y", "yes")


def _enforces_access_rules(req: Request) -> bool:
    return bool(re.fullmatch(r"[1-9][0-9]*(\.[0-9]*)?", req.header("OpenStack-Identity-Access-Rules") or ""))


def _validate(req: Request) -> Response:
    secret, token = _get_subject_token(req, "service_or_read", expired=_allows_expired(req))
    if token.access_rules is not None and not _enforces_access_rules(req):
        raise tokens.TokenNotFound  # the caller would not enforce the rules
    return Response(
        {"token": render_token(req, token)}, headers=(("X-Subject-Token", secret), ("Vary", "X-Auth-Token"))
    )


def _check(req: Request) -> Response:
    secret, _ = _get_subject_token(req, "read", expired=_allows_expired(req))
    return Response(headers=(("X-Subject-Token", secret), ("Vary", "X-Auth-Token")))


def _revoke(req: Request) -> None:
    secret, _ = _get_subject_token(req, "admin_required")
    cascade = req.query.get("cascade", [""])[0].lower() not in ("0", "f", "false", "off", "n", "no")
    tokens.revoke(req.api, secret, cascade=cascade)


def _show_catalogue(req: Request) -> dict[str, Any]:
    token = get_caller_token(req)
    if token.project is None:
        raise NoCatalogue
    with req.api.database.read() as connection:
        return {"catalog": build_catalogue(connection, token), "links": {"self": req.url}}


def _list_projects(req: Request) -> dict[str, Any]:
    return list_user_projects(req, str(req.ctx.user_id))


def _list_domains(req: Request) -> dict[str, Any]:
    with req.api.database.read() as connection:
        keys = grants.list_target_ids(connection, str(req.ctx.user_id), "domain")
    return list_resources(req, DOMAIN, {"id": keys}, by_name=True)


def _list_system_scopes(req: Request) -> dict[str, Any]:
    with req.api.database.read() as connection:
        targets = grants.list_target_ids(connection, str(req.ctx.user_id), "system")
    return {"system": [{"all": True}] if targets else [], "links": {"self": req.url}}


_TOKENS = "/v3/auth/tokens"
OPS = (
    Op("POST", _TOKENS, _issue, body=_LOGIN, query=ANY_QUERY, ok=201, errors=(429,), auth=False),
    Op("GET", _TOKENS, _validate, query=ANY_QUERY),
    Op("HEAD", _TOKENS, _check, query=ANY_QUERY, ok=200),
    Op("DELETE", _TOKENS, _revoke, query=ANY_QUERY, ok=204),
    Op("GET", "/v3/auth/catalog", _show_catalogue),
    Op("GET", "/v3/auth/projects", _list_projects),
    Op("GET", "/v3/auth/domains", _list_domains),
    Op("GET", "/v3/auth/system", _list_system_scopes),
)
