"""The list of role assignments: as they are stored, or as they take effect for users."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache, partial

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.api_conventions import ID, not_found_factory
from kilonova.embedded.identity.assignments import KINDS
from kilonova.embedded.identity.listing import is_flag_set, render_list
from kilonova.embedded.identity.model import Op, Request
from kilonova.embedded.identity.policy import authorize_in_domain
from kilonova.embedded.identity.tables import DOMAINS, GROUPS, MEMBERSHIPS, NO_DOMAIN, PROJECTS, ROLES, USERS
from kilonova.http.fields import Param, Query
from kilonova.sql.connection import Connection

_SCOPE_FILTERS = {"project": "scope.project.id", "domain": "scope.domain.id", "system": "scope.system"}
_INHERITED_TO = "OS-INHERIT:inherited_to"
_ID_FILTERS = ("group.id", "role.id", "scope.domain.id", "scope.project.id")


class FiltersConflict(Invalid):
    code, message = "filters_conflict", "The filter {name} cannot be combined with {other}."


class SubtreeNeedsProject(Invalid):
    code, message = "subtree_needs_project", "include_subtree needs the filter scope.project.id."


@dataclass(frozen=True, order=True)
class _Assignment:
    """An entry of the list.

    link: the path of the grant that it results from, with `{}` for the role.
    group_id: the group through which a user has the role. prior_role_id: the role that implies this one.
    """

    actor: str
    actor_id: str
    scope: str
    target_id: str
    role_id: str
    inherited: bool
    link: str
    group_id: str = ""
    prior_role_id: str = ""


def _to_assignment(grant: Row) -> _Assignment:
    actor = "user" if "user_id" in grant else "group"
    kind = KINDS[actor, grant["target_kind"]]
    link = kind.format_path("/{{}}").format(**grant)
    return _Assignment(
        actor, grant[f"{actor}_id"], kind.scope, grant["target_id"], grant["role_id"], kind.inherited, link
    )


def _find_direct(c: Connection, query: dict[str, str], targets: set[str] | None) -> list[_Assignment]:
    where = {} if targets is None else {"target_id": targets}
    named = [actor for actor in grants.ACTORS if f"{actor}.id" in query]
    return [
        _to_assignment(grant)
        for actor in named or grants.ACTORS
        for grant in grants.ACTORS[actor].find(c, where | ({f"{actor}_id": query[f"{actor}.id"]} if named else {}))
    ]


def _iter_effective(c: Connection, user_id: str | None, targets: set[str] | None) -> Iterator[_Assignment]:
    """Yield an assignment for each way in which a user has a global role on a project or domain.

    As in Keystone, roles on the system are omitted.
    """
    if user_id and USERS.get(c, user_id) is None:
        raise not_found_factory("user")(id=user_id)
    found = grants.find_user_grants(c, user_id) if user_id else [g for t in grants.ACTORS.values() for g in t.find(c)]
    names = {role["id"]: role["name"] for role in ROLES.find(c, {"domain_id": NO_DOMAIN})}
    role_ids = {name: key for key, name in names.items()}

    @cache
    def list_targets(kind: str, key: str) -> list[tuple[str, str]]:
        resolved = grants.resolve_targets(c, {"target_kind": kind, "target_id": key})
        return [(scope, one) for scope, one in resolved if scope != "system" and (targets is None or one in targets)]

    list_members = cache(lambda group: [row["user_id"] for row in MEMBERSHIPS.find(c, {"group_id": group})])
    for grant in found:
        source, group = _to_assignment(grant), grant.get("group_id", "")
        role, prior = grant["role_id"], ""
        while role in names:
            for scope, target in list_targets(grant["target_kind"], grant["target_id"]):
                entry = replace(source, scope=scope, target_id=target, role_id=role, prior_role_id=prior)
                users = [user_id] if user_id else list_members(group) if group else [source.actor_id]
                yield from (replace(entry, actor="user", actor_id=user, group_id=group) for user in users)
            role, prior = role_ids.get(grants.IMPLIED.get(names[role], ""), ""), role


def _check_filters(query: dict[str, str], effective: bool) -> None:
    """Raise FiltersConflict for the combinations of filters that no assignment can match, or SubtreeNeedsProject."""
    given = {*query} - {"effective"} | ({"effective"} if effective else set())
    for names in (("user.id", "group.id"), ("effective", "group.id"), _SCOPE_FILTERS.values()):
        if len(both := [name for name in names if name in given]) > 1:
            raise FiltersConflict(name=both[0], other=both[1])
    if effective and "scope.domain.id" in query and query.get(f"scope.{_INHERITED_TO}") == "projects":
        raise FiltersConflict(name="effective", other="inherited roles on a domain")
    if "include_subtree" in query and "scope.project.id" not in query:
        raise SubtreeNeedsProject


def _list_targets(req: Request, c: Connection, scope: str, key: str) -> set[str]:
    """Return the ids that a scope filter selects. Raises ResourceNotFound if they depend on an unknown project."""
    with_subtree = is_flag_set(req, "include_subtree")
    if scope == "project" and (with_subtree or is_flag_set(req, "effective")) and PROJECTS.get(c, key) is None:
        raise not_found_factory("project")(id=key)
    return {key, *(row["id"] for row in (grants.list_descendants(c, key) if with_subtree else ()))}


def _list(req: Request) -> Row:
    query, effective = {name: values[0] for name, values in req.query.items()}, is_flag_set(req, "effective")
    authorize_in_domain(req, "read", "reader", req.ctx.domain_id)
    _check_filters(query, effective)
    scope = next((scope for scope, name in _SCOPE_FILTERS.items() if name in query), None)
    with req.api.database.read() as c:
        targets = _list_targets(req, c, scope, query[_SCOPE_FILTERS[scope]]) if scope else None
        if domain := req.ctx.domain_id:
            own = {domain, *(row["id"] for row in PROJECTS.find(c, {"domain_id": domain}))}
            targets = own if targets is None else own & targets
        found = list(
            _iter_effective(c, query.get("user.id"), targets) if effective else _find_direct(c, query, targets)
        )
        names = _load_names(c) if is_flag_set(req, "include_names") else {}
    inherited = query.get(f"scope.{_INHERITED_TO}")
    matching = (
        entry
        for entry in found
        if scope in (None, entry.scope) and query.get("role.id") in (None, entry.role_id)
        if inherited is None or entry.inherited == (inherited == "projects")
    )
    return render_list(req, "role_assignments", list(map(partial(_render, req, names), sorted(matching))))


def _load_names(c: Connection) -> dict[str, Row]:
    """Return the names that `include_names` adds, by the id of user, group, role, project or domain."""
    domains = {row["id"]: {"id": row["id"], "name": row["name"]} for row in DOMAINS.find(c)}
    return {
        row["id"]: {"name": row["name"]}
        | ({"domain": domains.get(row["domain_id"], {})} if row.get("domain_id") else {})
        for rows in (PROJECTS, DOMAINS, USERS, GROUPS, ROLES)
        for row in rows.find(c)
    }


def _render(req: Request, names: dict[str, Row], entry: _Assignment) -> Row:
    def reference(key: str) -> Row:
        return {"id": key, **names.get(key, {})}

    scope: Row = {entry.scope: {"all": True} if entry.scope == "system" else reference(entry.target_id)}
    links = {"assignment": req.base_url + entry.link.replace("{}", entry.prior_role_id or entry.role_id)}
    if entry.inherited:
        scope[_INHERITED_TO] = "projects"
    if entry.group_id:
        links["membership"] = f"{req.base_url}/v3/groups/{entry.group_id}/users/{entry.actor_id}"
    if entry.prior_role_id:
        links["prior_role"] = f"{req.base_url}/v3/prior_role/{entry.role_id}/implies/{entry.prior_role_id}"
    return {"role": reference(entry.role_id), entry.actor: reference(entry.actor_id), "scope": scope, "links": links}


_QUERY = Query(tuple(Param(name, ID, many=True) for name in _ID_FILTERS), open=True)
OPS = (Op("GET", "/v3/role_assignments", _list, also=("read",), query=_QUERY),)
