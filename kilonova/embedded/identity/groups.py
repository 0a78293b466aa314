"""The groups API: groups of users, and their members. Members have the roles of the group."""

from __future__ import annotations

from kilonova.core.errors import NotFound
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.api_conventions import (
    DESCRIPTION,
    ID,
    NAME,
    Access,
    build_crud_ops,
    check_name_free,
    check_unchanged,
    declare,
    declare_name,
)
from kilonova.embedded.identity.listing import build_query, list_resources
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.policy import authorize_in_domain
from kilonova.embedded.identity.projects import DOMAIN_ID, authorize_for_user, check_domain, get_domain_values
from kilonova.embedded.identity.tables import GROUP_GRANTS, GROUPS, MEMBERSHIPS, USERS
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.embedded.identity.users import USER
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Caller, Resource, get_caller
from kilonova.sql.connection import Connection


class NotAMember(NotFound):
    code, message = "not_a_member", "User '{user_id}' not found in group '{group_id}'."


def remove_groups(c: Connection, keys: list[str]) -> None:
    """Delete groups with their memberships and roles. The members of those that had roles lose their tokens."""
    for key in keys:
        if GROUP_GRANTS.delete(c, key):
            for member in MEMBERSHIPS.find(c, {"group_id": key}):
                revoke_all(c, user_id=member["user_id"])
    MEMBERSHIPS.delete(c, {"group_id": keys})
    GROUPS.delete(c, {"id": keys})


def _create(c: Connection, caller: Caller, row: Row) -> None:
    check_domain(c, row)
    check_name_free(c, GROUPS, row, row)
    GROUP.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    check_name_free(c, GROUPS, row, changes)
    check_unchanged(row, changes, "domain_id")


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    remove_groups(c, [row["id"]])
    caller.events.append(Revocation())


_ATTRIBUTES = (declare_name(64), DESCRIPTION, DOMAIN_ID)
GROUP = declare("group", GROUPS, _ATTRIBUTES, create=_create, update=_update, delete=_delete)


# -- members -----------------------------------------------------------------------------------------------------


def _parse_membership(c: Connection, req: Request, *, lock: bool = False) -> Row:
    """Return the membership that the URL path names. Raises ResourceNotFound if its group or user does not exist."""
    return {
        f"{resource.name}_id": crud.fetch(c, get_caller(req), resource, req.path[f"{resource.name}_id"], lock=lock)[
            "id"
        ]
        for resource in (GROUP, USER)
    }


def _add_member(req: Request) -> None:
    caller = get_caller(req)

    def work(c: Connection) -> None:
        membership = _parse_membership(c, req, lock=True)
        if not MEMBERSHIPS.any(c, membership):
            MEMBERSHIPS.insert(c, membership)
            caller.events.append(Revocation(user_id=membership["user_id"]))  # tokens gain the roles at once

    crud.commit(caller, work)


def _check_member(req: Request) -> None:
    with req.api.database.read() as c:
        membership = _parse_membership(c, req)
        if not MEMBERSHIPS.any(c, membership):
            raise NotAMember(**membership)


def _remove_member(req: Request) -> None:
    caller = get_caller(req)

    def work(c: Connection) -> None:
        membership = _parse_membership(c, req, lock=True)
        if not MEMBERSHIPS.delete(c, membership):
            raise NotAMember(**membership)
        revoke_all(c, user_id=membership["user_id"])
        caller.events.append(Revocation(user_id=membership["user_id"]))

    crud.commit(caller, work)


def _authorize(req: Request) -> None:
    """Check the policy of a request about members. A domain's token needs the group and the user to be its own."""
    with req.api.database.read() as c:
        named = ((rows, req.path.get(key)) for rows, key in ((GROUPS, "group_id"), (USERS, "user_id")))
        domain_ids = [(rows.get(c, key) or {}).get("domain_id") for rows, key in named if key]
    authorize_in_domain(req, req.op.also[0], "manager" if req.op.method in ("PUT", "DELETE") else "reader", *domain_ids)


def _list_related(req: Request, owner: Resource, listed: Resource) -> Row:
    """List the users of a group, or the groups of a user. A domain's token sees only those of its domain."""
    column = f"{owner.name}_id"
    with req.api.database.read() as c:
        key = crud.fetch(c, get_caller(req), owner, req.path[column])["id"]
        related = [row[f"{listed.name}_id"] for row in MEMBERSHIPS.find(c, {column: key})]
    return list_resources(
        req, listed, {"id": related} | ({"domain_id": req.ctx.domain_id} if req.ctx.domain_id else {})
    )


def _list_groups(req: Request) -> Row:
    body = _list_related(req, USER, GROUP)
    return body | {"groups": [group | {"membership_expires_at": None} for group in body["groups"]]}


_MEMBER = "/v3/groups/{group_id}/users/{user_id}"
_QUERY = build_query("marker", domain_id=ID, name=NAME)
_ACCESS = Access("read", "admin_required", in_domain=True)
OPS = (
    *build_crud_ops(GROUP, _QUERY, _ACCESS, lambda req: get_domain_values(req, "group")).values(),
    Op("GET", "/v3/groups/{group_id}/users", lambda req: _list_related(req, GROUP, USER), target=_authorize,
       also=("read",), query=build_query("domain_id", "enabled", "name", "password_expires_at")),
    Op("PUT", _MEMBER, _add_member, target=_authorize, also=("admin_required",), ok=204),
    Op("HEAD", _MEMBER, _check_member, target=_authorize, also=("read",), ok=204),
    Op("GET", _MEMBER, _check_member, target=_authorize, also=("read",), ok=204),
    Op("DELETE", _MEMBER, _remove_member, target=_authorize, also=("admin_required",), ok=204),
    Op("GET", "/v3/users/{user_id}/groups", _list_groups, target=authorize_for_user, also=("read",),
       query=build_query("name")),
)  # fmt: skip
