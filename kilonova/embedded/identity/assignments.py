"""The APIs that assign roles to users and groups on projects, domains and the system."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid, NotFound
from kilonova.embedded.database_access import Row, paginate
from kilonova.embedded.identity import grants, tokens
from kilonova.embedded.identity.api_conventions import not_found_factory
from kilonova.embedded.identity.listing import render_list
from kilonova.embedded.identity.model import Op, Request, Revocation
from kilonova.embedded.identity.policy import authorize_in_domain
from kilonova.embedded.identity.roles import ROLE, is_assignable_by_manager
from kilonova.embedded.identity.tables import (
    DOMAINS,
    GROUPS,
    NO_DOMAIN,
    PROJECTS,
    ROLES,
    USERS,
)
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.definition import get_caller
from kilonova.sql.connection import Connection

_TABLES = {"project": PROJECTS, "domain": DOMAINS, "user": USERS, "group": GROUPS, "role": ROLES}


class GrantNotFound(NotFound):
    code, message = "grant_not_found", "Could not find role assignment with role: {role}, {actor}: {id}."


class RoleOfOtherDomain(Forbidden):
    code, message = "role_of_other_domain", "Role {role} belongs to the domain {domain}, and is assigned only there."


class RoleNotGlobal(Invalid):
    code, message = "role_not_global", "Role {role} belongs to a domain, and cannot be assigned on the system."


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


KINDS = {
    (kind.actor, kind.target_kind): kind
    for actor in grants.ACTORS
    for kind in (
        *(_GrantKind(scope, actor, inherited=False) for scope in ("project", "domain", "system")),
        *(_GrantKind(scope, actor, inherited=True) for scope in grants.BELOW),
    )
}
"""The kinds of grant, by actor and the `target_kind` of their rows."""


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
    """Raise RoleOfOtherDomain or RoleNotGlobal for a domain's role on another domain's project, or on the system."""
    domain = (ROLES.get(c, grant["role_id"]) or {}).get("domain_id", NO_DOMAIN)
    project = PROJECTS.get(c, grant["target_id"]) if kind.scope == "project" else None
    if domain != NO_DOMAIN and kind.scope == "system":
        raise RoleNotGlobal(role=grant["role_id"])
    if project is not None and domain not in (NO_DOMAIN, project["domain_id"]):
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
    req.api.apply_revocation(Revocation(user_id=grant.get("user_id")))


def _list_roles(kind: _GrantKind, req: Request) -> Row:
    with req.api.database.read() as c:
        grant = _parse_grant(kind, req, c)
        del grant["role_id"]
        role_ids = [row["role_id"] for row in grants.ACTORS[kind.actor].find(c, grant)]
        rows = paginate(ROLES.find(c, {"id": role_ids}), sort=(("id", "asc"),))[0]
    return render_list(req, "roles", handlers.render_many(req, ROLE, rows))


def _authorize(kind: _GrantKind, req: Request) -> None:
    """Check the policy. A domain's readers and managers need the holder and the target to be in their domain."""
    domain_ids: list[str | None] = [None]
    if req.ctx.domain_id and kind.scope != "system":
        with req.api.database.read() as c:
            role = ROLES.get(c, req.path.get("role_id", ""))
            holder = _TABLES[kind.actor].get(c, req.path[f"{kind.actor}_id"]) or {}
            target = _TABLES[kind.scope].get(c, req.path["target_id"]) or {}
        if req.op.method in ("GET", "HEAD") or (role and is_assignable_by_manager(role)):
            domain_ids = [holder.get("domain_id"), target.get("domain_id", target.get("id"))]
    authorize_in_domain(req, req.op.also[0], "reader" if req.op.method in ("GET", "HEAD") else "manager", *domain_ids)


def _build_grant_ops(kind: _GrantKind) -> Iterator[Op]:
    path, op = kind.format_path("/{role_id}"), partial(Op, target=partial(_authorize, kind))
    read, write = ("global_read", "global_admin") if kind.scope == "system" else ("read", "admin_required")
    if kind.target_kind != grants.BELOW["project"]:  # Keystone has no such list
        yield op("GET", kind.format_path(""), partial(_list_roles, kind), also=(read,))
    yield op("PUT", path, partial(_add, kind), also=(write,), ok=204, errors=(409,))
    yield op("HEAD", path, partial(_check, kind), also=(read,), ok=204)
    yield op("GET", path, partial(_check, kind), also=(read,), ok=204)
    yield op("DELETE", path, partial(_revoke, kind), also=(write,), ok=204)


OPS = tuple(op for kind in KINDS.values() for op in _build_grant_ops(kind))
