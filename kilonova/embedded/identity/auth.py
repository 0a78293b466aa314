"""API handlers under `/v3/auth`: issue, validate and revoke tokens, and list the available scopes."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from kilonova.core.errors import Forbidden
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants, tokens
from kilonova.embedded.identity.api_conventions import ANY_QUERY, render_list
from kilonova.embedded.identity.catalogue import build_catalogue
from kilonova.embedded.identity.domains import DOMAIN
from kilonova.embedded.identity.login import login
from kilonova.embedded.identity.model import Op, Request, Token
from kilonova.embedded.identity.policy import get_caller_token
from kilonova.embedded.identity.projects import list_accessible_domains, list_user_projects
from kilonova.embedded.resource import handlers
from kilonova.http.client_address import get_client_address
from kilonova.http.fields import Any_, Arr, Field, Obj, Str, wrap
from kilonova.http.operation import Response

_LOGIN = wrap(
    "auth",
    Obj(
        Field("identity", Obj(Field("methods", Arr(Str(), min=1), required=True), open=True), required=True),
        Field("scope", Any_),
        open=True,
    ),
)


class NoCatalogue(Forbidden):
    code, message = "no_catalogue", "An unscoped token has no catalogue."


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
        "audit_ids": [token.audit_id],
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
    document["roles"] = [_to_reference(role) for role in token.roles]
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

    Users may access their own tokens; other users' tokens require `rule`. Raises NotAuthorized if the rule fails, even
    for an unknown token, and TokenNotFound only if the rule passes.
    """
    secret = req.header("X-Subject-Token") or ""
    token = tokens.find(req.api, secret, allow_expired=expired)
    if token is None or token.user["id"] != req.ctx.user_id:
        req.authorize(rule)
    if token is None:
        raise tokens.TokenNotFound
    return secret, token


def _allows_expired(req: Request) -> bool:
    return "allow_expired" in req.query and req.query["allow_expired"][-1].lower() in ("1", "true")


def _validate(req: Request) -> Response:
    secret, token = _get_subject_token(req, "service_or_read", expired=_allows_expired(req))
    if token.access_rules is not None and not req.header("OpenStack-Identity-Access-Rules"):
        raise tokens.TokenNotFound  # the caller would not enforce the rules
    return Response(
        {"token": render_token(req, token)}, headers=(("X-Subject-Token", secret), ("Vary", "X-Auth-Token"))
    )


def _check(req: Request) -> Response:
    secret, _ = _get_subject_token(req, "read", expired=_allows_expired(req))
    return Response(headers=(("X-Subject-Token", secret), ("Vary", "X-Auth-Token")))


def _revoke(req: Request) -> None:
    secret, _ = _get_subject_token(req, "admin_required")
    tokens.revoke(req.api, secret)


def _show_catalogue(req: Request) -> dict[str, Any]:
    token = get_caller_token(req)
    if not token.roles:
        raise NoCatalogue
    with req.api.database.read() as connection:
        return render_list(req, "catalog", build_catalogue(connection, token))


def _list_projects(req: Request) -> dict[str, Any]:
    return list_user_projects(req, str(req.ctx.user_id))


def _list_domains(req: Request) -> dict[str, Any]:
    return render_list(req, "domains", handlers.render_many(req, DOMAIN, list_accessible_domains(req)))


def _list_system_scopes(req: Request) -> dict[str, Any]:
    with req.api.database.read() as connection:
        targets = grants.list_target_ids(connection, str(req.ctx.user_id), "system")
    return render_list(req, "system", [{"all": True}] if targets else [])


_TOKENS = "/v3/auth/tokens"
OPS = (
    Op("POST", _TOKENS, _issue, body=_LOGIN, query=ANY_QUERY, ok=201, errors=(429,), auth=False),
    Op("GET", _TOKENS, _validate, query=ANY_QUERY),
    Op("HEAD", _TOKENS, _check, query=ANY_QUERY, ok=200),
    Op("DELETE", _TOKENS, _revoke, ok=204),
    Op("GET", "/v3/auth/catalog", _show_catalogue),
    Op("GET", "/v3/auth/projects", _list_projects, query=ANY_QUERY),
    Op("GET", "/v3/auth/domains", _list_domains),
    Op("GET", "/v3/auth/system", _list_system_scopes),
)
