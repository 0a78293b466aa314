"""The domains API: list, show, create, update, delete. A domain must be disabled before it is deleted."""

from __future__ import annotations

from kilonova.core.errors import Forbidden
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.api_conventions import ENABLED, build_crud_ops, common_attributes, declare
from kilonova.embedded.identity.model import Request, Revocation
from kilonova.embedded.identity.projects import remove_project
from kilonova.embedded.identity.tables import DOMAINS, GRANTS, PROJECTS, USERS
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.embedded.identity.users import remove_user
from kilonova.embedded.resource.definition import Attribute, Caller
from kilonova.sql.connection import Connection


class DomainEnabled(Forbidden):
    code, message = "domain_enabled", "Cannot delete a domain that is enabled, please disable it first."


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if not changes.get("enabled", True):
        for user in USERS.find(c, {"domain_id": row["id"]}):
            revoke_all(c, user_id=user["id"])
        for project in PROJECTS.find(c, {"domain_id": row["id"]}):
            revoke_all(c, project_id=project["id"])
        revoke_all(c, domain_id=row["id"])
    caller.events.append(Revocation())


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if row["enabled"]:
        raise DomainEnabled
    for user in USERS.find(c, {"domain_id": row["id"]}):
        remove_user(c, user["id"])
    for project in PROJECTS.find(c, {"domain_id": row["id"]}):
        remove_project(c, project["id"])
    GRANTS.delete(c, {"target_kind": "domain", "target_id": row["id"]})
    revoke_all(c, domain_id=row["id"])
    DOMAINS.delete(c, row["id"])
    caller.events.append(Revocation())


def _is_own_domain(req: Request) -> bool:
    """Return whether the request is for the domain of the caller's user or project.

    Clients look that domain up at login.
    """
    return req.path["id"] in (req.ctx.user_domain_id, req.ctx.project_domain_id)


_ATTRIBUTES = (*common_attributes(64), ENABLED, Attribute("tags", default=[], column=""))
DOMAIN = declare("domain", DOMAINS, _ATTRIBUTES, update=_update, delete=_delete)
OPS = build_crud_ops(DOMAIN, _is_own_domain)
