"""The groups API: groups of users, and their members. Members have the roles of the group."""

from __future__ import annotations

from dataclasses import replace

from kilonova.core.errors import NotFound
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.api_conventions import (
    ANY_QUERY,
    build_crud_ops,
    check_unchanged,
    common_attributes,
    declare,
    render_list,
)
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.policy import get_user_target
from kilonova.embedded.identity.projects import DOMAIN_ID, check_domain, get_domain_values
from kilonova.embedded.identity.tables import GROUP_GRANTS, GROUPS, MEMBERSHIPS
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.embedded.identity.users import USER
from kilonova.embedded.list_queries import match_columns
from kilonova.embedded.resource import crud, handlers, lists
from kilonova.embedded.resource.definition import Caller, Handler, Resource, get_caller
from kilonova.sql.connection import Connection


class NotAMember(NotFound):
    code, message = "not_a_member", "User '{user_id}' not found in group '{group_id}'."


def remove_group(c: Connection, group_id: str) -> None:
    """Delete a group with its memberships and roles. If it had roles, its members' tokens are revoked."""
    if GROUP_GRANTS.delete(c, group_id):
        for member in MEMBERSHIPS.find(c, {"group_id": group_id}):
            revoke_all(c, user_id=member["user_id"])
    MEMBERSHIPS.delete(c, {"group_id": group_id})
    GROUPS.delete(c, group_id)


def _create(c: Connection, caller: Caller, row: Row) -> None:
    check_domain(c, row)
    GROUP.insert(c, row)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    check_unchanged(row, changes, "domain_id")


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    remove_group(c, row["id"])
    caller.events.append(Revocation())


GROUP = declare("group", GROUPS, (*common_attributes(64), DOMAIN_ID), create=_create, update=_update, delete=_delete)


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


def _build_related_handler(owner: Resource, listed: Resource) -> Handler:
    """Return a handler that lists the users of a group, or the groups of a user, with the usual filters."""

    def handler(req: Request) -> Row:
        caller, column = get_caller(req), f"{owner.name}_id"
        search = listed.conventions.search(req, caller, listed)
        with req.api.database.read() as c:
            key = crud.fetch(c, caller, owner, req.path[column])["id"]
            related = match_columns(
                {"id": [row[f"{listed.name}_id"] for row in MEMBERSHIPS.find(c, {column: key})]}, "of"
            )
            page = lists.fetch_page(c, caller, listed, replace(search, conditions=search.conditions & related))
        return render_list(req, listed.plural, handlers.render_many(req, listed, page.rows))

    return handler


_MEMBER = "/v3/groups/{group_id}/users/{user_id}"
OPS = (
    *build_crud_ops(GROUP, given=lambda req: get_domain_values(req, "group")),
    Op("GET", "/v3/groups/{group_id}/users", _build_related_handler(GROUP, USER), policy="read", query=ANY_QUERY),
    Op("PUT", _MEMBER, _add_member, policy="admin_required", ok=204),
    Op("HEAD", _MEMBER, _check_member, policy="read", ok=204),
    Op("GET", _MEMBER, _check_member, policy="read", ok=204),
    Op("DELETE", _MEMBER, _remove_member, policy="admin_required", ok=204),
    Op("GET", "/v3/users/{user_id}/groups", _build_related_handler(USER, GROUP), policy="read_or_owner",
       target=get_user_target, query=ANY_QUERY),
)  # fmt: skip
