"""The users API: list, show, create, update, delete, and change one's own password."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kilonova.core import clock
from kilonova.core.errors import Invalid
from kilonova.embedded.database_access import BadFilter, Row
from kilonova.embedded.identity.api_conventions import (
    ENABLED,
    ID,
    NAME,
    OPTIONAL_DESCRIPTION,
    Access,
    add_extra,
    build_crud_ops,
    check_name_free,
    check_unchanged,
    declare,
    declare_name,
)
from kilonova.embedded.identity.delegation import is_user_enabled, remove_trusts
from kilonova.embedded.identity.listing import BOOLEAN, NOTHING, build_query
from kilonova.embedded.identity.login_throttle import user_account
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.options import USER_OPTIONS, get_options, merge_options
from kilonova.embedded.identity.projects import DOMAIN_ID, check_domain, get_domain_values
from kilonova.embedded.identity.tables import ACCESS_RULES, CREDENTIALS, DOMAINS, GRANTS, MEMBERSHIPS, USERS
from kilonova.embedded.identity.tokens import BadCredentials, revoke_all
from kilonova.embedded.list_queries import Conditions
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Attribute, Caller
from kilonova.http.client_address import get_client_address
from kilonova.http.fields import Any_, Arr, Field, Obj, Str, wrap
from kilonova.http.views import ABSENT
from kilonova.sql.connection import Connection

_PASSWORD = wrap(
    "user", Obj(Field("password", Str(max=4096), required=True), Field("original_password", Str(), required=True))
)


class PasswordLocked(Invalid):
    code, message = "password_locked", "The user has the option lock_password: only an administrator sets the password."


class DefaultProjectIsDomain(Invalid):
    code, message = "default_project_is_domain", "The default project of a user cannot be a domain."


def remove_users(connection: Connection, keys: list[str]) -> None:
    """Delete users with their role assignments, memberships, application credentials, trusts and tokens."""
    for party in ("trustor_user_id", "trustee_user_id"):
        remove_trusts(connection, {party: keys})
    for rows in (GRANTS, MEMBERSHIPS, CREDENTIALS, ACCESS_RULES):
        rows.delete(connection, {"user_id": keys})
    revoke_all(connection, user_id=keys)
    USERS.delete(connection, {"id": keys})


def _compute_columns(req: Request) -> Row:
    """Return the computed columns of a user request: the domain of a new user and the password hash.

    This runs before the transaction, because hashing is slow.
    """
    body, verifier = req.body["user"], req.api.verifier
    if "password" not in body:
        return get_domain_values(req, "user")
    password = body["password"]
    return get_domain_values(req, "user") | {"password_hash": None if password is None else verifier.hash(password)}


def _check_default_project(c: Connection, values: Row) -> None:
    if values.get("default_project_id") and DOMAINS.get(c, values["default_project_id"]):
        raise DefaultProjectIsDomain


def _create(c: Connection, caller: Caller, row: Row) -> None:
    check_domain(c, row)
    _check_default_project(c, row)
    check_name_free(c, USERS, row, row)
    USER.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    check_name_free(c, USERS, row, changes)
    merge_options(row, changes)
    check_unchanged(row, changes, "domain_id")
    _check_default_project(c, changes)
    if "password_hash" in changes or not changes.get("enabled", True):
        revoke_all(c, user_id=row["id"])
    caller.events.append(Revocation(user_id=row["id"]))


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    remove_users(c, [row["id"]])
    caller.events.append(Revocation(user_id=row["id"]))


def _change_password(req: Request) -> None:
    """Change a password. As in Keystone, the original password is the only proof, so this counts as a login."""
    body, api, key = req.body["user"], req.api, req.path["user_id"]
    with api.database.read() as c:
        row = USERS.get(c, key)
        hashed = row["password_hash"] if row and is_user_enabled(c, row) else None
    is_valid = api.throttle.check(
        get_client_address(req.environ),
        user_account(key, known=row is not None),
        lambda: api.verifier.matches(body["original_password"], hashed),
    )
    if row is None or not is_valid:
        raise BadCredentials
    if get_options(row).get("lock_password"):
        raise PasswordLocked
    caller = Caller(api, None, frozenset(), user_id=key)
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
    declare_name(255),
    OPTIONAL_DESCRIPTION,
    ENABLED,
    Attribute("password", Str(max=4096, null=True), column="", at={}),
    Attribute("federated", Arr(Any_, max=0), column="", at={}),  # there are no identity providers
    DOMAIN_ID,
    USER_OPTIONS,
    Attribute("default_project_id", Str(max=64, null=True), get=_get_default_project),
    Attribute("password_expires_at", column=""),
)
USER = declare("user", USERS, _ATTRIBUTES, filters=_FILTERS, create=_create, update=_update, delete=_delete)
_QUERY = build_query(*_FILTERS, "marker", domain_id=ID, enabled=BOOLEAN, name=NAME)
_ACCESS = Access("read", "admin_required", in_domain=True, is_own=lambda req: req.ctx.user_id == req.path["id"])
_CRUD = build_crud_ops(USER, _QUERY, _ACCESS, _compute_columns)
OPS = (
    *(_CRUD | {"update": add_extra(_CRUD["update"], USER)}).values(),
    Op("POST", "/v3/users/{user_id}/password", _change_password, body=_PASSWORD, ok=204, errors=(429,), auth=False),
)
