"""The users API: list, show, create, update, delete, and change one's own password."""

from __future__ import annotations

from typing import Any

from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.api_conventions import ENABLED, build_crud_ops, common_attributes, declare
from kilonova.embedded.identity.login_throttle import user_account
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.policy import get_user_target
from kilonova.embedded.identity.projects import check_domain, get_domain_values
from kilonova.embedded.identity.tables import CREDENTIALS, GRANTS, USERS
from kilonova.embedded.identity.tokens import BadCredentials, revoke_all
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Attribute, Caller, get_caller
from kilonova.http.client_address import get_client_address
from kilonova.http.fields import Field, Obj, Str, wrap
from kilonova.http.views import ABSENT
from kilonova.sql.connection import Connection

_PASSWORD = wrap(
    "user", Obj(Field("password", Str(1, 4096), required=True), Field("original_password", Str(), required=True))
)


def remove_user(connection: Connection, user_id: str) -> None:
    """Delete a user with their role assignments, application credentials and tokens."""
    GRANTS.delete(connection, {"user_id": user_id})
    CREDENTIALS.delete(connection, {"user_id": user_id})
    revoke_all(connection, user_id=user_id)
    USERS.delete(connection, user_id)


def _compute_columns(req: Request) -> Row:
    """Return the computed columns of a user request: the domain of a new user and the password hash.

    This runs before the transaction, because hashing is slow.
    """
    body, verifier = req.body["user"], req.api.verifier
    if "password" not in body:
        return get_domain_values(req, "user")
    password = body["password"]
    return get_domain_values(req, "user") | {"password_hash": None if password is None else verifier.hash(password)}


def _create(c: Connection, caller: Caller, row: Row) -> None:
    check_domain(c, row)
    USER.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if "password_hash" in changes or not changes.get("enabled", True):
        revoke_all(c, user_id=row["id"])
    caller.events.append(Revocation(user_id=row["id"]))


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    remove_user(c, row["id"])
    caller.events.append(Revocation(user_id=row["id"]))


def _change_password(req: Request) -> None:
    body, api = req.body["user"], req.api
    caller = get_caller(req)
    row = crud.show(caller, USER, req.path["user_id"])
    is_valid = api.throttle.check(
        get_client_address(req.environ),
        user_account(row["id"]),
        lambda: api.verifier.matches(body["original_password"], row["password_hash"]),
    )
    if not is_valid:
        raise BadCredentials
    crud.update(caller, USER, row["id"], {}, {"password_hash": api.verifier.hash(body["password"])})


def _get_default_project(row: Row, req: Request) -> Any:
    """Return the user's default project id, or ABSENT to omit the key if there is none, like Keystone."""
    return ABSENT if row["default_project_id"] is None else row["default_project_id"]


_ATTRIBUTES = (
    *common_attributes(255),
    ENABLED,
    Attribute("password", Str(1, 4096, null=True), column="", at={}),
    Attribute("domain_id", Str(max=64, null=True), set="create"),
    Attribute("default_project_id", Str(max=64, null=True), get=_get_default_project),
    Attribute("password_expires_at", column=""),
)
USER = declare("user", USERS, _ATTRIBUTES, create=_create, update=_update, delete=_delete)
OPS = (
    *build_crud_ops(USER, lambda req: req.ctx.user_id == req.path["id"], _compute_columns),
    Op("POST", "/v3/users/{user_id}/password", _change_password, policy="owner", target=get_user_target,
       body=_PASSWORD, ok=204, errors=(429,)),
)  # fmt: skip
