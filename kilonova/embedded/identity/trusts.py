"""The trusts API (OS-TRUST): a user, the trustor, lets another, the trustee, use some of their roles on a project."""

from __future__ import annotations

from kilonova.core import clock, ids
from kilonova.core.errors import Conflict, Forbidden, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import delegation, grants
from kilonova.embedded.identity.api_conventions import ANY_QUERY, declare, not_found_factory, parse_expiry
from kilonova.embedded.identity.listing import render_list
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.policy import get_caller_token
from kilonova.embedded.identity.roles import ROLE, ROLE_REFERENCES, resolve_role_ids
from kilonova.embedded.identity.tables import PROJECTS, ROLES, TRUSTS, USERS
from kilonova.embedded.list_queries import count, match_columns
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.definition import REQUIRED, Attribute, get_caller
from kilonova.http.fields import Bool, Int, Str
from kilonova.sql.connection import Connection

MAX_REDELEGATIONS = 3
"""How often a trust can be redelegated in a row; the default of Keystone's `[trust] max_redelegation_count`."""
MAX_PER_TRUSTOR = 1000
"""Keystone has no limit. This one bounds what a member can store; Heat needs one trust for each stack."""
_PATH = "/v3/OS-TRUST/trusts"
_PARTIES = ("trustor_user_id", "trustee_user_id")


class TrustForbidden(Forbidden):
    code, message = "trust_forbidden", "The request for a trust is not allowed: {reason}."


class UsesWithRedelegation(Invalid):
    code, message = "uses_with_redelegation", "A trust that allows redelegation cannot have remaining_uses."


class ExpiryNotInherited(Invalid):
    code, message = "expiry_not_inherited", "A trust that is redelegated from one without an expiry cannot have one."


class TrustExists(Conflict):
    code, message = "trust_exists", "A trust with the same users, project, impersonation and expiry already exists."


def _authorize(req: Request, rule: str, *user_ids: str) -> None:
    """Raise Forbidden unless the caller is one of the users or passes `rule`, with a token that may manage trusts."""
    if req.ctx.user_id not in user_ids:
        req.authorize(rule)
    _check_token(req)


def _check_token(req: Request) -> None:
    token = get_caller_token(req)
    if token.credential is not None:
        raise TrustForbidden(reason="the token is from an application credential")
    if token.domain is not None:
        raise TrustForbidden(reason="the token is for a domain")


# -- creation ----------------------------------------------------------------------------------------------------


def _create(req: Request) -> Row:
    body, token = req.body["trust"], get_caller_token(req)
    _check_token(req)
    if token.system or body["trustor_user_id"] != token.user["id"]:
        raise TrustForbidden(reason="only the trustor creates a trust, and not with a token for the system")
    if body.get("project_id") and not body.get("roles"):
        raise TrustForbidden(reason="a trust for a project needs at least one role")

    def work(c: Connection) -> Row:
        row = _build_row(c, body)
        if token.trust is not None:
            _redelegate(c, token.trust["id"], body, row)
        if body.get("redelegated_trust_id") not in (None, row["redelegated_trust_id"]):
            _fetch(c, body["redelegated_trust_id"])
            raise TrustForbidden(reason="a trust is redelegated only with one of its tokens")
        _check_unique(c, row)
        _make_room(c, row["trustor_user_id"])
        TRUSTS.insert(c, row)
        return _render(req, c, row)

    return crud.commit(get_caller(req), work)


def _build_row(c: Connection, body: Row) -> Row:
    """Return the row of a new trust. Raises ResourceNotFound for its trustee, its project or a role not held."""
    project_id = body.get("project_id") or None
    for user_id in sorted(body[name] for name in _PARTIES):  # the locks keep out a deletion and a duplicate
        if USERS.get(c, user_id, lock=True) is None:
            raise not_found_factory("user")(id=user_id)
    role_ids = resolve_role_ids(c, body.get("roles", ()))
    if project_id and PROJECTS.get(c, project_id, lock=True) is None:
        raise not_found_factory("project")(id=project_id)
    held = grants.list_held_role_ids(c, body["trustor_user_id"], project_id) if project_id else set()
    if missing := [key for key in role_ids if key not in held]:
        raise ROLE.missing(id=missing[0])
    return {name: body.get(name) for name in (*_PARTIES, "impersonation", "remaining_uses")} | {
        "id": ids.new_hex(),
        "project_id": project_id,
        "role_ids": role_ids,
        "expires_at": None
        if body.get("expires_at") is None
        else parse_expiry(body["expires_at"]).replace(microsecond=0),
        "redelegation_count": _get_redelegation_count(body),
        "redelegated_trust_id": None,
        "extra": {name: value for name, value in body.items() if name not in TRUST.named},
    }


def _get_redelegation_count(body: Row) -> int:
    requested: int | None = body.get("redelegation_count")
    if not body.get("allow_redelegation") or requested == 0:
        return 0
    if requested is not None and requested > MAX_REDELEGATIONS:
        raise TrustForbidden(reason=f"redelegation_count is at most {MAX_REDELEGATIONS}")
    if body.get("remaining_uses") is not None:
        raise UsesWithRedelegation
    return requested or MAX_REDELEGATIONS


def _redelegate(c: Connection, parent_id: str, body: Row, row: Row) -> None:
    """Make a new trust a child of the caller's trust. Raises TrustForbidden if it would allow more than its parent."""
    parent = _fetch(c, parent_id, lock=True)
    left, expiry = parent["redelegation_count"] - 1, row["expires_at"] or parent["expires_at"]
    is_count_changed = row["redelegation_count"] and body.get("redelegation_count") not in (None, left)
    for is_broken, reason in (
        (left < 0, "the token's trust cannot be redelegated"),
        (is_count_changed, f"redelegation_count must be omitted, or be {left}"),
        (row["remaining_uses"] is not None, "a redelegated trust cannot have remaining_uses"),
        (parent["expires_at"] and expiry > parent["expires_at"], "it would expire later than the token's trust"),
        (row["project_id"] not in (None, parent["project_id"]), "the token's trust is for another project"),
        (not set(row["role_ids"]) <= set(parent["role_ids"]), "it has a role that the token's trust lacks"),
        (row["impersonation"] and not parent["impersonation"], "the token's trust has no impersonation"),
    ):
        if is_broken:
            raise TrustForbidden(reason=reason)
    if row["expires_at"] and not parent["expires_at"]:
        raise ExpiryNotInherited
    row.update(
        redelegated_trust_id=parent_id, expires_at=expiry, redelegation_count=min(left, row["redelegation_count"])
    )


def _make_room(c: Connection, trustor_id: str) -> None:
    """At the limit, delete a trustor's expired and used-up trusts. Raises TrustForbidden if there are none."""
    own = match_columns({"trustor_user_id": trustor_id})
    if count(c, TRUSTS.table, own) < MAX_PER_TRUSTOR:
        return
    for trust in TRUSTS.find(c, {"trustor_user_id": trustor_id}):
        if delegation.find_usable(c, trust["id"]) is None:
            delegation.remove_trusts(c, {"id": trust["id"]})
    if count(c, TRUSTS.table, own) >= MAX_PER_TRUSTOR:
        raise TrustForbidden(reason=f"a user has at most {MAX_PER_TRUSTOR} trusts")


def _check_unique(c: Connection, row: Row) -> None:
    """Raise TrustExists for a second trust with the same expiry. Without one, trusts may repeat."""
    key = {name: row[name] for name in (*_PARTIES, "project_id", "impersonation", "expires_at")}
    if None not in key.values() and TRUSTS.any(c, key):
        raise TrustExists


# -- reading and deletion ----------------------------------------------------------------------------------------


def _fetch(c: Connection, key: str, *, lock: bool = False) -> Row:
    """Return a trust. Raises TrustNotFound if it is not usable any more, or TrustUnusable."""
    row = delegation.find_usable(c, key, lock=lock)
    if row is None:
        raise delegation.TrustNotFound(id=key)
    delegation.check_intermediaries(c, delegation.list_chain(c, row))
    return row


def _render(req: Request, c: Connection, row: Row) -> Row:
    roles = handlers.render_many(req, ROLE, sorted(ROLES.find(c, {"id": row["role_ids"]}), key=lambda r: r["name"]))
    links = {"self": f"{req.base_url}{_PATH}/{row['id']}/roles", "next": None, "previous": None}
    return {"trust": handlers.render_many(req, TRUST, [row])[0] | {"roles": roles, "roles_links": links}}


def _show(req: Request) -> Row:
    with req.api.database.read() as c:
        row = _fetch(c, req.path["id"])
        _authorize(req, "read", *(row[name] for name in _PARTIES))
        return _render(req, c, row)


def _list_roles(req: Request) -> Row:
    trust = _show(req)["trust"]
    return {"roles": trust["roles"], "links": trust["roles_links"]}


def _show_role(req: Request) -> Row:
    for role in _show(req)["trust"]["roles"]:
        if role["id"] == req.path["role_id"]:
            return {"role": role}
    raise ROLE.missing(id=req.path["role_id"])


def _list(req: Request) -> Row:
    """List the trusts of a trustor, or else of a trustee, or else all; also those that have expired."""
    where = next(({name: req.query[name][0]} for name in _PARTIES if req.query.get(name, [""])[0]), {})
    _authorize(req, "read", *where.values())
    with req.api.database.read() as c:
        rows = TRUSTS.find(c, where) if where or not req.query else []  # in Keystone, other filters match nothing
    return render_list(req, "trusts", handlers.render_many(req, TRUST, sorted(rows, key=lambda row: row["id"])))


def _delete(req: Request) -> None:
    caller = get_caller(req)

    def work(c: Connection) -> None:
        row = _fetch(c, req.path["id"], lock=True)
        _authorize(req, "admin_required", row["trustor_user_id"])
        delegation.remove_trusts(c, {"id": row["id"]})
        caller.events.append(Revocation(user_id=row["trustee_user_id"]))

    crud.commit(caller, work)


def _format_expiry(row: Row, req: Request) -> str | None:
    return None if row["expires_at"] is None else f"{clock.iso_micro(row['expires_at'])}Z"


TRUST = declare(
    "trust",
    TRUSTS,
    (
        *(Attribute(name, Str(), REQUIRED) for name in _PARTIES),
        Attribute("impersonation", Bool(strict=True), REQUIRED),
        Attribute("project_id", Str(null=True)),
        Attribute("roles", ROLE_REFERENCES, column="", at={}),
        Attribute("expires_at", Str(null=True), get=_format_expiry),
        Attribute("remaining_uses", Int(1, 2**31 - 1, null=True, strict=True)),
        Attribute("allow_redelegation", Bool(strict=True, null=True), column="", at={}),
        Attribute("redelegation_count", Int(0, null=True, strict=True)),
        Attribute("redelegated_trust_id", Str(null=True)),
        Attribute("deleted_at", column=""),
    ),
    links=lambda row, req: {"self": f"{req.base_url}{_PATH}/{row['id']}"},
)
OPS = (
    Op("GET", _PATH, _list, also=("read",), query=ANY_QUERY),
    Op("POST", _PATH, _create, body=TRUST.body("create", open=True), ok=201, errors=(409,)),
    Op("GET", _PATH + "/{id}", _show, also=("read",)),
    Op("DELETE", _PATH + "/{id}", _delete, also=("admin_required",), ok=204),
    Op("GET", _PATH + "/{id}/roles", _list_roles, also=("read",)),
    Op("GET", _PATH + "/{id}/roles/{role_id}", _show_role, also=("read",)),
    Op("HEAD", _PATH + "/{id}/roles/{role_id}", _show_role, also=("read",)),
)
