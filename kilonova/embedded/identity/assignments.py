"""The APIs that assign roles to users and groups on projects, domains and the system, and that list assignments."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from kilonova.core.errors import Forbidden, Invalid, NotFound
from kilonova.embedded.database_access import Row, paginate
from kilonova.embedded.identity import grants, tokens
from kilonova.embedded.identity.api_conventions import ANY_QUERY, is_flag_set, not_found_factory, render_list
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.roles import ROLE
from kilonova.embedded.identity.tables import (
    CREDENTIALS,
    DOMAINS,
    GROUPS,
    MEMBERSHIPS,
    NO_DOMAIN,
    PROJECTS,
    ROLES,
    USERS,
)
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.definition import get_caller
from kilonova.sql.connection import Connection

_TABLES = {"project": PROJECTS, "domain": DOMAINS, "user": USERS, "group": GROUPS, "role": ROLES}
_SCOPE_FILTERS = {"project": "scope.project.id", "domain": "scope.domain.id", "system": "scope.system"}
_INHERITED_TO = "OS-INHERIT:inherited_to"


class GrantNotFound(NotFound):
    code, message = "grant_not_found", "Could not find role assignment with role: {role}, {actor}: {id}."


class RoleOfOtherDomain(Forbidden):
    code, message = "role_of_other_domain", "Role {role} belongs to the domain {domain}, and is assigned only there."


class FiltersConflict(Invalid):
    code, message = "filters_conflict", "The filter {name} cannot be combined with {other}."


@dataclass(frozen=True)
class _GrantKind:
    """A kind of grant, with URLs of its own.

    scope: project, domain or system.
    actor: user or group.
    inherited: the grant applies to the projects below its target.
    """

    scope: str
    actor: str
    inherited: bool

    @property
    def target_kind(self) -> str:
        return grants.BELOW[self.scope] if self.inherited else self.scope

    def format_path(self, item: str) -> str:
        """Return the URL template of a grant, or of the list of roles if `item` is empty."""
        target = "system" if self.scope == "system" else f"{self.scope}s/{{target_id}}"
        path = f"{target}/{self.actor}s/{{{self.actor}_id}}/roles{item}"
        return f"/v3/OS-INHERIT/{path}/inherited_to_projects" if self.inherited else f"/v3/{path}"


_KINDS = {
    (kind.actor, kind.target_kind): kind
    for actor in grants.ACTORS
    for kind in (
        *(_GrantKind(scope, actor, inherited=False) for scope in _SCOPE_FILTERS),
        *(_GrantKind(scope, actor, inherited=True) for scope in grants.BELOW),
    )
}


# -- single grants -----------------------------------------------------------------------------------------------


def _parse_grant(kind: _GrantKind, req: Request, c: Connection) -> Row:
    """Return the role assignment that the URL path names.

    Raises ResourceNotFound if its user, group, role, project or domain does not exist.
    """
    actor_id, role_id = req.path[f"{kind.actor}_id"], req.path.get("role_id")
    for noun, key in ((kind.scope, req.path.get("target_id")), (kind.actor, actor_id), ("role", role_id)):
        if key is not None and _TABLES[noun].get(c, key) is None:
            raise not_found_factory(noun)(id=key)
    target_id = req.path.get("target_id", grants.SYSTEM)
    return grants.build_key(actor_id, kind.target_kind, target_id, role_id or "", kind.actor)


def _check_role_domain(kind: _GrantKind, c: Connection, grant: Row) -> None:
    """Raise RoleOfOtherDomain if the role belongs to a domain, and the target is outside of that domain."""
    domain = (ROLES.get(c, grant["role_id"]) or {}).get("domain_id", NO_DOMAIN)
    project = PROJECTS.get(c, grant["target_id"]) if kind.scope == "project" else None
    if domain not in (NO_DOMAIN, project["domain_id"] if project else grant["target_id"]):
        raise RoleOfOtherDomain(role=grant["role_id"], domain=domain)


def _add(kind: _GrantKind, req: Request) -> None:
    caller, rows = get_caller(req), grants.ACTORS[kind.actor]

    def work(c: Connection) -> None:
        grant = _parse_grant(kind, req, c)
        _check_role_domain(kind, c, grant)
        if not rows.any(c, grant):
            rows.insert(c, grant)
        if kind.actor == "group" or tokens.has_any(c, grant["user_id"]):  # existing tokens gain the role immediately
            caller.events.append(Revocation(user_id=grant.get("user_id")))

    crud.commit(caller, work)


def _find(kind: _GrantKind, req: Request, c: Connection) -> Row:
    grant, rows = _parse_grant(kind, req, c), grants.ACTORS[kind.actor]
    if not rows.any(c, grant):
        raise GrantNotFound(role=grant["role_id"], actor=kind.actor, id=grant[rows.key])
    return grant


def _check(kind: _GrantKind, req: Request) -> None:
    with req.api.database.read() as c:
        _find(kind, req, c)


def _revoke(kind: _GrantKind, req: Request) -> None:
    with req.api.database.write() as c:
        grant = _find(kind, req, c)
        grants.ACTORS[kind.actor].delete(c, grant)
        if (kind.actor, kind.target_kind) == ("user", "project"):  # a credential may not outlive one of its roles
            CREDENTIALS.delete(c, {"user_id": grant["user_id"], "project_id": grant["target_id"]})
    req.api.apply_revocation(Revocation(user_id=grant.get("user_id")))


def _list_roles(kind: _GrantKind, req: Request) -> Row:
    with req.api.database.read() as c:
        grant = _parse_grant(kind, req, c)
        del grant["role_id"]
        role_ids = [row["role_id"] for row in grants.ACTORS[kind.actor].find(c, grant)]
        rows = paginate(ROLES.find(c, {"id": role_ids}), sort=(("id", "asc"),))[0]
    return render_list(req, "roles", handlers.render_many(req, ROLE, rows))


def _build_grant_ops(kind: _GrantKind) -> Iterator[Op]:
    path = kind.format_path("/{role_id}")
    if kind.target_kind != grants.BELOW["project"]:  # Keystone has no such list
        yield Op("GET", kind.format_path(""), partial(_list_roles, kind), policy="read")
    yield Op("PUT", path, partial(_add, kind), policy="admin_required", ok=204, errors=(409,))
    yield Op("HEAD", path, partial(_check, kind), policy="read", ok=204)
    yield Op("GET", path, partial(_check, kind), policy="read", ok=204)
    yield Op("DELETE", path, partial(_revoke, kind), policy="admin_required", ok=204)


# -- all assignments ----------------------------------------------------------------------------------------------


@dataclass(frozen=True, order=True)
class _Assignment:
    """An entry of the list of role assignments.

    link: the path of the grant that it results from.
    group_id: the group through which a user has the role, if any.
    """

    actor: str
    actor_id: str
    scope: str
    target_id: str
    role_id: str
    inherited: bool
    link: str
    group_id: str = ""


def _to_assignment(grant: Row) -> _Assignment:
    actor = "user" if "user_id" in grant else "group"
    kind = _KINDS[actor, grant["target_kind"]]
    link = kind.format_path("/{role_id}").format(**grant)
    return _Assignment(
        actor, grant[f"{actor}_id"], kind.scope, grant["target_id"], grant["role_id"], kind.inherited, link
    )


def _find_direct(c: Connection, query: dict[str, list[str]], targets: list[str] | None) -> list[_Assignment]:
    where = {} if targets is None else {"target_id": targets}
    named = [actor for actor in grants.ACTORS if f"{actor}.id" in query]
    return [
        _to_assignment(grant)
        for actor in named or grants.ACTORS
        for grant in grants.ACTORS[actor].find(c, where | ({f"{actor}_id": query[f"{actor}.id"]} if named else {}))
    ]


def _find_effective(c: Connection, user_ids: list[str] | None) -> list[_Assignment]:
    """Return one assignment for each role that a user has on a target: own, of a group, inherited or implied."""
    if user_ids is None:
        found = [grant for rows in grants.ACTORS.values() for grant in rows.find(c)]
    else:
        found = [grant for user_id in user_ids for grant in grants.find_user_grants(c, user_id)]
    roles, effective = ROLES.find(c), dict[tuple[str, ...], _Assignment]()
    for grant in found:
        source, group = _to_assignment(grant), grant.get("group_id", "")
        users = [row["user_id"] for row in MEMBERSHIPS.find(c, {"group_id": group})] if group else [source.actor_id]
        implied = grants.expand_implied([grant["role_id"]], roles)
        for scope, target in grants.resolve_targets(c, grant):
            for key in ((user, scope, target, role["id"]) for user in users for role in implied):
                effective.setdefault(key, _Assignment("user", *key, source.inherited, source.link, group))
    return [entry for entry in effective.values() if user_ids is None or entry.actor_id in user_ids]


def _check_filters(query: dict[str, list[str]], effective: bool) -> None:
    """Raise FiltersConflict for the combinations of filters that no assignment can match."""
    given = {*query} - (set() if effective else {"effective"})
    for names in (("user.id", "group.id"), ("effective", "group.id"), _SCOPE_FILTERS.values()):
        if len(both := [name for name in names if name in given]) > 1:
            raise FiltersConflict(name=both[0], other=both[1])


def _list_assignments(req: Request) -> Row:
    query, effective = req.query, is_flag_set(req, "effective")
    _check_filters(query, effective)
    scope = next((scope for scope, name in _SCOPE_FILTERS.items() if name in query), None)
    targets = query[_SCOPE_FILTERS[scope]] if scope else None
    with req.api.database.read() as c:
        if targets and scope == "project" and is_flag_set(req, "include_subtree"):
            targets = [*targets, *(row["id"] for key in targets for row in grants.list_descendants(c, key))]
        found = _find_effective(c, query.get("user.id")) if effective else _find_direct(c, query, targets)
        names = _load_names(c) if is_flag_set(req, "include_names") else {}
    matching = (
        entry
        for entry in found
        if targets is None or (entry.scope == scope and entry.target_id in targets)
        if "role.id" not in query or entry.role_id in query["role.id"]
        if entry.inherited or f"scope.{_INHERITED_TO}" not in query
    )
    return render_list(req, "role_assignments", [_render(req, entry, names) for entry in sorted(matching)])


def _load_names(c: Connection) -> dict[str, Row]:
    """Return the names that `include_names` adds, by the id of user, group, role, project or domain."""
    domains = {row["id"]: {"id": row["id"], "name": row["name"]} for row in DOMAINS.find(c)}
    return {
        row["id"]: {"name": row["name"]}
        | ({"domain": domains.get(row["domain_id"], {})} if row.get("domain_id") else {})
        for rows in _TABLES.values()
        for row in rows.find(c)
    }


def _render(req: Request, entry: _Assignment, names: dict[str, Row]) -> Row:
    def reference(key: str) -> Row:
        return {"id": key, **names.get(key, {})}

    scope: Row = {entry.scope: {"all": True} if entry.scope == "system" else reference(entry.target_id)}
    links = {"assignment": req.base_url + entry.link}
    if entry.inherited:
        scope[_INHERITED_TO] = "projects"
    if entry.group_id:
        links["membership"] = f"{req.base_url}/v3/groups/{entry.group_id}/users/{entry.actor_id}"
    return {"role": reference(entry.role_id), entry.actor: reference(entry.actor_id), "scope": scope, "links": links}


OPS = (
    *(op for kind in _KINDS.values() for op in _build_grant_ops(kind)),
    Op("GET", "/v3/role_assignments", _list_assignments, policy="read", query=ANY_QUERY),
)
