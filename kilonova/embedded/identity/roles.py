"""The APIs for roles and for their assignment to users on projects, domains and the system."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kilonova.core.errors import NotFound
from kilonova.embedded.database_access import Row, paginate
from kilonova.embedded.identity import grants, tokens
from kilonova.embedded.identity.api_conventions import (
    ANY_QUERY,
    build_crud_ops,
    common_attributes,
    declare,
    not_found_factory,
    render_list,
)
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.tables import CREDENTIALS, DOMAINS, GRANTS, PROJECTS, ROLES, USERS
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.definition import Attribute, Caller
from kilonova.sql.connection import Connection

_MANAGER_ASSIGNABLE_ROLES = ("manager", "member", "reader")
_TARGETS = {"project": PROJECTS, "domain": DOMAINS}


class GrantNotFound(NotFound):
    code, message = "grant_not_found", "Could not find role assignment with role: {role}, user: {user}."


def _is_visible_to_manager(req: Request) -> bool:
    """Return whether the caller is a manager and the requested role is one that managers may assign."""
    if "manager" not in req.ctx.roles:
        return False
    with req.api.database.read() as connection:
        row = ROLES.get(connection, req.path["id"])
    return row is None or row["name"] in _MANAGER_ASSIGNABLE_ROLES


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    caller.events.append(Revocation())  # implied roles depend on the role's name


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    GRANTS.delete(c, {"role_id": row["id"]})
    ROLES.delete(c, row["id"])
    caller.events.append(Revocation())


ROLE = declare(
    "role", ROLES, (*common_attributes(255), Attribute("domain_id", column="")), update=_update, delete=_delete
)


# -- grants: the kind of target is the first segment of the path ---------------------------------------------------


def _parse_grant(req: Request, connection: Connection) -> Row:
    """Return the role assignment that the URL path names.

    Raises ResourceNotFound if its user, role, project or domain does not exist.
    """
    path = req.path
    kind = req.path_info.split("/")[2].removesuffix("s") if "target_id" in path else "system"
    target_id = path.get("target_id", grants.SYSTEM)
    rows = _TARGETS.get(kind)
    if rows is not None and rows.get(connection, target_id) is None:
        raise not_found_factory(kind)(id=target_id)
    if USERS.get(connection, path["user_id"]) is None:
        raise not_found_factory("user")(id=path["user_id"])
    if "role_id" in path and ROLES.get(connection, path["role_id"]) is None:
        raise not_found_factory("role")(id=path["role_id"])
    return grants.build_key(path["user_id"], kind, target_id, path.get("role_id", ""))


def _add(req: Request) -> None:
    with req.api.database.write() as connection:
        grant = _parse_grant(req, connection)
        if not GRANTS.find(connection, grant):
            GRANTS.insert(connection, grant)
        has_tokens = tokens.has_any(connection, grant["user_id"])
    if has_tokens:  # existing tokens gain the role immediately
        req.api.apply_revocation(Revocation(user_id=grant["user_id"]))


def _check(req: Request) -> None:
    with req.api.database.read() as connection:
        grant = _parse_grant(req, connection)
        if not GRANTS.find(connection, grant):
            raise GrantNotFound(role=grant["role_id"], user=grant["user_id"])


def _revoke(req: Request) -> None:
    with req.api.database.write() as connection:
        grant = _parse_grant(req, connection)
        if not GRANTS.delete(connection, grant):
            raise GrantNotFound(role=grant["role_id"], user=grant["user_id"])
        if grant["target_kind"] == "project":  # a credential may not outlive a role that it was made with
            CREDENTIALS.delete(connection, {"user_id": grant["user_id"], "project_id": grant["target_id"]})
    req.api.apply_revocation(Revocation(user_id=grant["user_id"]))


def _list(req: Request) -> dict[str, Any]:
    with req.api.database.read() as connection:
        grant = _parse_grant(req, connection)
        del grant["role_id"]
        role_ids = [row["role_id"] for row in GRANTS.find(connection, grant)]
        rows = paginate(ROLES.find(connection, {"id": role_ids}), sort=(("id", "asc"),))[0]
    return render_list(req, "roles", handlers.render_many(req, ROLE, rows))


def _build_grant_ops(path: str) -> Iterable[Op]:
    item_path = f"{path}/{{role_id}}"
    yield Op("GET", path, _list, policy="read")
    yield Op("PUT", item_path, _add, policy="admin_required", ok=204, errors=(409,))
    yield Op("HEAD", item_path, _check, policy="read", ok=204)
    yield Op("GET", item_path, _check, policy="read", ok=204)
    yield Op("DELETE", item_path, _revoke, policy="admin_required", ok=204)


# -- all assignments ----------------------------------------------------------------------------------------------


def _parse_filters(query: dict[str, list[str]]) -> Row:
    """Convert query parameters such as `user.id` and `scope.project.id` to a filter on role assignments."""
    where: Row = {}
    for name, column in (("user.id", "user_id"), ("role.id", "role_id")):
        if name in query:
            where[column] = query[name]
    if "group.id" in query:  # there are no groups, so no assignment matches
        where["user_id"] = []
    for kind, name in (("project", "scope.project.id"), ("domain", "scope.domain.id"), ("system", "scope.system")):
        if name in query:
            where |= {"target_kind": kind, "target_id": query[name]}
    return where


def _is_flag_set(query: dict[str, list[str]], name: str) -> bool:
    """Return whether a boolean query parameter is present and neither `0` nor `false`."""
    return name in query and query[name][-1].lower() not in ("0", "false")


def _list_assignments(req: Request) -> dict[str, Any]:
    where = _parse_filters(req.query)
    role_filter = where.pop("role_id", None)
    effective = _is_flag_set(req.query, "effective")
    with req.api.database.read() as connection:
        assignments = GRANTS.find(connection, where)
        roles = ROLES.find(connection)
        names = _load_names(connection, roles) if _is_flag_set(req.query, "include_names") else None
    if effective:
        assignments = _add_implied(assignments, roles)
    assignments = sorted(
        (row for row in assignments if role_filter is None or row["role_id"] in role_filter),
        key=lambda row: tuple(row.values()),
    )
    return render_list(req, "role_assignments", [_render_assignment(req, row, names) for row in assignments])


def _add_implied(assignments: list[Row], roles: list[Row]) -> list[Row]:
    return list(
        {
            (row["user_id"], row["target_kind"], row["target_id"], role["id"]): {**row, "role_id": role["id"]}
            for row in assignments
            for role in grants.expand_implied([row["role_id"]], roles)
        }.values()
    )


def _load_names(connection: Connection, roles: list[Row]) -> dict[str, Row]:
    """Return the names that `include_names` adds, by the id of user, role, project or domain."""
    domains = {row["id"]: {"id": row["id"], "name": row["name"]} for row in DOMAINS.find(connection)}
    named: dict[str, Row] = {row["id"]: {"name": row["name"]} for row in roles}
    named |= {key: {"name": row["name"]} for key, row in domains.items()}
    for row in (*USERS.find(connection), *PROJECTS.find(connection)):
        named[row["id"]] = {"name": row["name"], "domain": domains.get(row["domain_id"], {})}
    return named


def _render_assignment(req: Request, row: Row, names: dict[str, Row] | None) -> dict[str, Any]:
    def reference(key: str) -> dict[str, Any]:
        return {"id": key, **(names.get(key, {}) if names is not None else {})}

    kind, target = row["target_kind"], row["target_id"]
    scope = {"system": {"all": True}} if kind == "system" else {kind: reference(target)}
    target_path = "system" if kind == "system" else f"{kind}s/{target}"
    link = f"{req.base_url}/v3/{target_path}/users/{row['user_id']}/roles/{row['role_id']}"
    return {
        "role": reference(row["role_id"]),
        "user": reference(row["user_id"]),
        "scope": scope,
        "links": {"assignment": link},
    }


OPS = (
    *build_crud_ops(ROLE, _is_visible_to_manager),
    *_build_grant_ops("/v3/projects/{target_id}/users/{user_id}/roles"),
    *_build_grant_ops("/v3/domains/{target_id}/users/{user_id}/roles"),
    *_build_grant_ops("/v3/system/users/{user_id}/roles"),
    Op("GET", "/v3/role_assignments", _list_assignments, policy="read", query=ANY_QUERY),
)
