"""Application credentials: secrets that let a user log in to one project with a subset of their roles."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.core.errors import Conflict, Forbidden, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.access_rules import REQUESTED_RULES, store_rules
from kilonova.embedded.identity.api_conventions import NAME, declare, parse_expiry
from kilonova.embedded.identity.listing import build_query, list_resources
from kilonova.embedded.identity.model import Op, Request, Revocation, Token
from kilonova.embedded.identity.policy import NotAuthorized, get_caller_token, get_user_target, refuse_trust_token
from kilonova.embedded.identity.roles import ROLE_REFERENCES, resolve_role_ids, summarize_role
from kilonova.embedded.identity.tables import CREDENTIALS, ROLES, USERS
from kilonova.embedded.identity.tokens import load_access_rules, revoke_all
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.definition import Attribute
from kilonova.http.fields import Bool, Field, Null, Obj, Str, wrap
from kilonova.http.views import ABSENT
from kilonova.sql.connection import Connection

_LOCK_USER = (
    sa.select(USERS.table.c.id).where(USERS.table.c.id == sa.bindparam("user", type_=sa.String)).with_for_update()
)
_CREATE = wrap(
    "application_credential",
    Obj(
        Field("name", NAME, required=True),
        Field("description", Str(null=True)),
        Field("secret", Str(max=4096, null=True)),
        Field("expires_at", Str(null=True)),
        Field("roles", ROLE_REFERENCES),
        Field("unrestricted", Bool(strict=True, null=True)),
        Field("access_rules", REQUESTED_RULES),
        Field("system", Null),
        Field("project_id", Str()),  # Keystone replaces these two
        Field("id", Str()),
    ),
)


class NeedsProject(Invalid):
    code, message = "needs_project", "An application credential is made with a token for a project."


class RoleNotHeld(Invalid):
    code, message = "role_not_held", "The roles must be some of those of the token; {role} is not."


class CredentialRestricted(Forbidden):
    code = "credential_restricted"
    message = "A restricted application credential may not make or remove application credentials."


class TooManyCredentials(Forbidden):
    code = "too_many_application_credentials"
    message = (
        "Unable to create another application credential: the user has {limit}, which is all that "
        "[application_credential] user_limit allows."
    )


class NameTaken(Conflict):
    code, message = "duplicate", "The application credential {name} of the user already exists."


def _require_unrestricted_token(req: Request) -> Token:
    refuse_trust_token(req)
    token = get_caller_token(req)
    if token.credential is not None and not token.credential["unrestricted"]:
        raise CredentialRestricted
    return token


def _create(req: Request) -> dict[str, Any]:
    token, body = _require_unrestricted_token(req), req.body["application_credential"]
    if token.system:
        raise NotAuthorized(who="tokens for a project")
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
        "unrestricted": body.get("unrestricted"),
        "expires_at": None if body.get("expires_at") is None else parse_expiry(body["expires_at"]),
    }
    with req.api.database.write() as connection:
        row["role_ids"] = _choose_role_ids(connection, token, body.get("roles", ()))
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


def _choose_role_ids(connection: Connection, token: Token, requested: Sequence[Row]) -> list[str]:
    """Return the requested roles with those that they imply, or else the token's. Raises RoleNotHeld."""
    held = [role["id"] for role in token.roles]
    role_ids = resolve_role_ids(connection, requested)
    if missing := set(role_ids) - set(held):
        raise RoleNotHeld(role=min(missing))
    return [role["id"] for role in grants.expand_implied(role_ids, token.roles)] if role_ids else held


def _find(req: Request) -> Row:
    refuse_trust_token(req)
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
        row["roles"] = list(map(summarize_role, held))
        row["access_rules"] = list(load_access_rules(connection, row) or ())


def _list(req: Request) -> Row:
    refuse_trust_token(req)
    return list_resources(req, CREDENTIAL, {"user_id": req.path["user_id"]}, by_name=True)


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
    derive=_derive,
    links=_build_links,
)
_PATH = "/v3/users/{user_id}/application_credentials"
OPS = (
    Op("GET", _PATH, _list, policy="global_read_or_owner", target=get_user_target, query=build_query("name")),
    Op("POST", _PATH, _create, policy="owner", target=get_user_target, body=_CREATE, ok=201, errors=(409,)),
    Op("GET", f"{_PATH}/{{id}}", lambda req: handlers.render_one(req, CREDENTIAL, _find(req)),
       policy="global_read_or_owner", target=get_user_target),
    Op("DELETE", f"{_PATH}/{{id}}", _delete, policy="global_admin_or_owner", target=get_user_target, ok=204),
)  # fmt: skip
