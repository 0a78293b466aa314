"""The hierarchy of projects: its rules for new and changed projects, and its views in the response for a project."""

from __future__ import annotations

from kilonova.core.errors import Forbidden, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.limits import LIMIT
from kilonova.embedded.identity.listing import is_flag_set
from kilonova.embedded.identity.model import Request
from kilonova.embedded.identity.tables import DOMAINS, LIMITS, PROJECTS
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.definition import Resource
from kilonova.sql.connection import Connection

MAX_DEPTH = 5
"""The levels of projects in a domain; the default of Keystone's `max_project_tree_depth`."""


class ParentUnusable(Invalid):
    code, message = "parent_unusable", "A project cannot be created below {parent_id}: {reason}."


class ParentInOtherDomain(Invalid):
    code, message = "parent_in_other_domain", "The parent {parent_id} is not in the project's domain, {domain_id}."


class HierarchyForbidden(Forbidden):
    code, message = "hierarchy_forbidden", "The hierarchy of projects does not allow this: {reason}."


class ViewsConflict(Invalid):
    code, message = "views_conflict", "Use either {name}_as_list or {name}_as_ids."


def _list_parents(c: Connection, project: Row, *, lock: bool = False) -> list[Row]:
    """Return the projects above a project, the nearest first. Its domain is not among them."""
    chain = [project]
    while (key := chain[-1].get("parent_id")) and (parent := PROJECTS.get(c, key, lock=lock)):
        chain.append(parent)
    return chain[1:]


def check_new(c: Connection, row: Row) -> None:
    """Raise ParentUnusable, ParentInOtherDomain or HierarchyForbidden if a project cannot be at its place."""
    parents, domain = _list_parents(c, row, lock=True), DOMAINS.get(c, row["domain_id"])
    if domain is None or not (parents or DOMAINS.get(c, row["parent_id"])):
        raise ParentUnusable(parent_id=row["parent_id" if domain else "domain_id"], reason="it does not exist")
    if (parents[0]["domain_id"] if parents else row["parent_id"]) != row["domain_id"]:
        raise ParentInOtherDomain(parent_id=row["parent_id"], domain_id=row["domain_id"])
    if not all(parent["enabled"] for parent in (*parents, domain)):
        raise ParentUnusable(parent_id=row["parent_id"], reason="it, or something above it, is disabled")
    if len(parents) >= MAX_DEPTH:
        raise HierarchyForbidden(reason=f"a domain has at most {MAX_DEPTH} levels of projects")


def check_update(c: Connection, row: Row, changes: Row) -> None:
    """Raise HierarchyForbidden for a move, or if an enabled project would be below a disabled one.

    As in Keystone, an update without `enabled` counts as one that enables the project.
    """
    if changes.pop("parent_id", row["parent_id"]) != row["parent_id"]:
        raise HierarchyForbidden(reason="a project cannot get another parent")
    enabled = changes.get("enabled", True)
    if enabled and not row["enabled"]:
        above = (*_list_parents(c, row), *DOMAINS.find(c, {"id": row["domain_id"]}))
        if not all(parent["enabled"] for parent in above):
            raise HierarchyForbidden(reason="a project or domain above the project is disabled")
    if row["enabled"] and not enabled and any(below["enabled"] for below in grants.list_descendants(c, row["id"])):
        raise HierarchyForbidden(reason="disable the projects below it first")


def build_views(req: Request, resource: Resource, project: Row) -> Row:
    """Return the members `parents` and `subtree` that the query asks for. Raises ViewsConflict.

    The lists have only the projects on which the caller has a role; the trees of ids are complete.
    """
    views: Row = {}
    with req.api.database.read() as c:
        for name in ("parents", "subtree"):
            as_list, as_ids = is_flag_set(req, f"{name}_as_list"), is_flag_set(req, f"{name}_as_ids")
            if as_list and as_ids:
                raise ViewsConflict(name=name)
            if as_list or as_ids:
                rows = _list_parents(c, project) if name == "parents" else grants.list_descendants(c, project["id"])
                to_ids = _nest_parents if name == "parents" else _nest_subtree
                views[name] = _render_own(req, c, resource, rows) if as_list else to_ids(project, rows)
    return views


def _nest_parents(project: Row, parents: list[Row]) -> Row | None:
    tree: Row | None = None
    for row in (*reversed(parents), project):
        tree = {row["parent_id"]: tree} if row["parent_id"] else None
    return tree


def _nest_subtree(project: Row, descendants: list[Row]) -> Row | None:
    children: dict[str, Row] = {}
    for row in reversed(descendants):  # the deepest first
        children.setdefault(row["parent_id"], {})[row["id"]] = children.get(row["id"])
    return children.get(project["id"])


def _render_own(req: Request, c: Connection, resource: Resource, rows: list[Row]) -> list[Row]:
    own = set(grants.list_target_ids(c, str(req.ctx.user_id), "project"))
    documents = handlers.render_many(req, resource, [row for row in rows if row["id"] in own])
    for document in documents if is_flag_set(req, "include_limits") else ():
        limits = handlers.render_many(req, LIMIT, LIMITS.find(c, {"project_id": document["id"]}))
        document["limits"] = [{name: value for name, value in one.items() if name != "links"} for one in limits]
    return [{"project": document} for document in documents]
