"""Application credentials: secrets that let a user log in to one project with a subset of their roles."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.core.errors import Conflict, Forbidden, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.access_rules import REQUESTED_RULES, store_rules
from kilonova.embedded.identity.api_conventions import ANY_QUERY, CONVENTIONS, declare, parse_expiry
from kilonova.embedded.identity.model import Op, Request, Revocation, Token
from kilonova.embedded.identity.policy import get_caller_token, get_user_target
from kilonova.embedded.identity.tables import CREDENTIALS, ROLES, USERS
from kilonova.embedded.identity.tokens import load_access_rules, revoke_all
from kilonova.embedded.list_queries import match_columns
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.definition import Attribute, Caller, Resource, Search
from kilonova.http.fields import Arr, Bool, Field, Obj, Str, wrap
from kilonova.http.views import ABSENT
from kilonova.sql.connection import Connection

_LOCK_USER = (
    sa.select(USERS.table.c.id).where(USERS.table.c.id == sa.bindparam("user", type_=sa.String)).with_for_update()
)
_ROLE = Obj(Field("id", Str(1, 64)), Field("name", Str(1, 255)), open=True, min=1)
_CREATE = wrap(
    "application_credential",
    Obj(
        Field("name", Str(1, 255), required=True),
        Field("description", Str(null=True)),
        Field("secret", Str(1, 4096, null=True)),
        Field("expires_at", Str(null=True)),
        Field("roles", Arr(_ROLE, null=True)),
        Field("unrestricted", Bool(strict=True, null=True)),
        Field("access_rules", REQUESTED_RULES),
        Field("project_id", Str(null=True)),
    ),
)


class NeedsProject(Invalid):
    code, message = "needs_project", "An application credential is made with a token for a project."


class RoleNotHeld(Invalid):
    code, message = "role_not_held", "The roles must be some of those of the token; {role} is not."


class CredentialRestricted(Forbidden):
    code = "credential_restricted"
    message = "A restricted application credential may not make, show or remove application credentials."


class TooManyCredentials(Forbidden):
    code = "too_many_application_credentials"
    message = (
        "Unable to create another application credential: the user has {limit}, which is all that "
        "[application_credential] user_limit allows."
    )


class NameTaken(Conflict):
    code, message = "duplicate", "The application credential {name} of the user already exists."


def _require_unrestricted_token(req: Request) -> Token:
    token = get_caller_token(req)
    if token.credential is not None and not token.credential["unrestricted"]:
        raise CredentialRestricted
    return token


def _create(req: Request) -> dict[str, Any]:
    token, body = _require_unrestricted_token(req), req.body["application_credential"]
    if token.project is None:
        raise NeedsProject
    secret = body.get("secret") or ids.new_password(64)
    row = {
        "id": ids.new_hex(),
        "name": body["name"],
        "description": body.get("description"),
        "user_id": token.user["id"],
        "project_id": token.project["id"],
        "secret_hash": req.api.verifier.hash(secret),
        "role_ids": _resolve_role_ids(token, body.get("roles")),
        "unrestricted": bool(body.get("unrestricted")),
        "expires_at": parse_expiry(body["expires_at"]) if body.get("expires_at") else None,
    }
    with req.api.database.write() as connection:
        _check_limit(connection, row["user_id"], req.api.settings.application_credentials)
        if CREDENTIALS.find(connection, {"user_id": row["user_id"], "name": row["name"]}):
            raise NameTaken(name=row["name"])
        row["access_rule_ids"] = store_rules(connection, row["user_id"], body.get("access_rules") or ())
        CREDENTIALS.insert(connection, row)
        _derive(connection, [row])
    return {"application_credential": CREDENTIAL.view.render(row, req) | {"secret": secret}}


def _check_limit(connection: Connection, user_id: str, limit: int) -> None:
    """Raise TooManyCredentials if the user has reached the limit of application credentials.

    Locks the user's row, so that concurrent requests cannot exceed the limit together.
    """
    connection.execute(_LOCK_USER, {"user": user_id})
    if 0 <= limit <= len(CREDENTIALS.find(connection, {"user_id": user_id})):
        raise TooManyCredentials(limit=limit)


def _resolve_role_ids(token: Token, requested: list[dict[str, str]] | None) -> list[str]:
    if not requested:
        return [role["id"] for role in token.roles]
    role_ids = []
    for reference in requested:
        role = next(
            (
                role
                for role in token.roles
                if role["id"] == reference.get("id", role["id"]) and role["name"] == reference.get("name", role["name"])
            ),
            None,
        )
        if role is None:
            raise RoleNotHeld(role=reference.get("name") or reference.get("id"))
        role_ids.append(role["id"])
    return list(dict.fromkeys(role_ids))


def _find(req: Request) -> Row:
    with req.api.database.read() as connection:
        row = CREDENTIALS.get(connection, req.path["id"])
        if row is None or row["user_id"] != req.path["user_id"]:
            raise CREDENTIAL.missing(id=req.path["id"])
        _derive(connection, [row])
    return row


def _delete(req: Request) -> None:
    _require_unrestricted_token(req)
    row = _find(req)
    with req.api.database.write() as connection:
        CREDENTIALS.delete(connection, row["id"])
        revoke_all(connection, credential_id=row["id"])
    req.api.apply_revocation(Revocation(user_id=row["user_id"]))


def _derive(connection: Connection, rows: list[Row]) -> None:
    """Add `roles` and `access_rules` to credential rows from their stored ids, skipping deleted roles."""
    roles = {role["id"]: role for role in ROLES.find(connection)}
    for row in rows:
        held = (roles[key] for key in row["role_ids"] if key in roles)
        row["roles"] = [{"id": role["id"], "name": role["name"], "domain_id": None} for role in held]
        row["access_rules"] = list(load_access_rules(connection, row) or ())


def _search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for the application credentials of the user in the URL path."""
    name = {"name": req.query["name"]} if "name" in req.query else {}
    return Search(match_columns({"user_id": req.path["user_id"]} | name), (("name", False),))


def _build_links(row: Row, req: Request) -> Row:
    return {"self": f"{req.base_url}/v3/users/{row['user_id']}/application_credentials/{row['id']}"}


def _format_expiry(row: Row, req: Request) -> str | None:
    return clock.iso_micro(row["expires_at"])


CREDENTIAL = declare(
    "application_credential",
    CREDENTIALS,
    (
        *(Attribute(name) for name in ("name", "description", "user_id", "project_id", "unrestricted")),
        Attribute("roles", column=""),
        Attribute("access_rules", column="", get=lambda row, req: row["access_rules"] or ABSENT),
        Attribute("system", column=""),
        Attribute("expires_at", get=_format_expiry),
    ),
    replace(CONVENTIONS, search=_search),
    derive=_derive,
    links=_build_links,
)
_PATH = "/v3/users/{user_id}/application_credentials"
OPS = (
    Op(
        "GET", _PATH, handlers.build_list_handler(CREDENTIAL), policy="read_or_owner", target=get_user_target,
        query=ANY_QUERY,
    ),
    Op("POST", _PATH, _create, policy="owner", target=get_user_target, body=_CREATE, ok=201, errors=(409,)),
    Op("GET", f"{_PATH}/{{id}}", lambda req: handlers.render_one(req, CREDENTIAL, _find(req)), policy="read_or_owner",
       target=get_user_target),
    Op("DELETE", f"{_PATH}/{{id}}", _delete, policy="admin_or_owner", target=get_user_target, ok=204),
)  # fmt: skip
