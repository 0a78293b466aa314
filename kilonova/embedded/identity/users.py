"""The users API: list, show, create, update, delete, and change one's own password."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kilonova.core import clock
from kilonova.core.errors import Invalid
from kilonova.embedded.database_access import BadFilter, Row
from kilonova.embedded.identity.api_conventions import (
    ENABLED,
    NOTHING,
    build_crud_ops,
    check_unchanged,
    common_attributes,
    declare,
)
from kilonova.embedded.identity.delegation import remove_trusts
from kilonova.embedded.identity.login_throttle import user_account
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.options import USER_OPTIONS, get_options, merge_options
from kilonova.embedded.identity.policy import get_user_target
from kilonova.embedded.identity.projects import DOMAIN_ID, check_domain, get_domain_values
from kilonova.embedded.identity.tables import ACCESS_RULES, CREDENTIALS, GRANTS, MEMBERSHIPS, USERS
from kilonova.embedded.identity.tokens import BadCredentials, revoke_all
from kilonova.embedded.list_queries import Conditions
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Attribute, Caller, get_caller
from kilonova.http.client_address import get_client_address
from kilonova.http.fields import Field, Obj, Str, wrap
from kilonova.http.views import ABSENT
from kilonova.sql.connection import Connection

_PASSWORD = wrap(
    "user", Obj(Field("password", Str(1, 4096), required=True), Field("original_password", Str(), required=True))
)


class PasswordLocked(Invalid):
    code, message = "password_locked", "The user has the option lock_password: only an administrator sets the password."


def remove_user(connection: Connection, user_id: str) -> None:
    """Delete a user with their role assignments, memberships, application credentials, trusts and tokens."""
    for party in ("trustor_user_id", "trustee_user_id"):
        remove_trusts(connection, {party: user_id})
    for rows in (GRANTS, MEMBERSHIPS, CREDENTIALS, ACCESS_RULES):
        rows.delete(connection, {"user_id": user_id})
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
    merge_options(row, changes)
    check_unchanged(row, changes, "domain_id")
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
    if get_options(row).get("lock_password"):
        raise PasswordLocked
    crud.update(caller, USER, row["id"], {}, {"password_hash": api.verifier.hash(body["password"])})


def _get_default_project(row: Row, req: Request) -> Any:
    """Return the user's default project id, or ABSENT to omit the key if there is none, like Keystone."""
    return ABSENT if row["default_project_id"] is None else row["default_project_id"]


def _filter_by_expiry(values: Sequence[str]) -> Conditions:
    """Check a filter such as `lt:2026-01-31T12:00:00Z`. It matches no user, because passwords do not expire."""
    for text in values:
        word, _, rest = text.partition(":")
        try:
            clock.from_iso(rest if word in ("lt", "lte", "gt", "gte", "eq", "neq") else text)
        except (ValueError, OverflowError):
            raise BadFilter(name="password_expires_at", value=text) from None
    return NOTHING


_FILTERS = {"password_expires_at": _filter_by_expiry} | dict.fromkeys(
    ("idp_id", "protocol_id", "unique_id"),
    lambda values: NOTHING,  # there are no federated users
)
_ATTRIBUTES = (
    *common_attributes(255),
    ENABLED,
    Attribute("password", Str(1, 4096, null=True), column="", at={}),
    DOMAIN_ID,
    USER_OPTIONS,
    Attribute("default_project_id", Str(max=64, null=True), get=_get_default_project),
    Attribute("password_expires_at", column=""),
)
USER = declare("user", USERS, _ATTRIBUTES, filters=_FILTERS, create=_create, update=_update, delete=_delete)
OPS = (
    *build_crud_ops(USER, lambda req: req.ctx.user_id == req.path["id"], _compute_columns),
    Op("POST", "/v3/users/{user_id}/password", _change_password, policy="owner", target=get_user_target,
       body=_PASSWORD, ok=204, errors=(429,)),
)  # fmt: skip
