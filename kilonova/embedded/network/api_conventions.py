"""Neutron's API conventions, shared by all network resources: request bodies, list filters and access."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Collection, Sequence
from dataclasses import field
from typing import Any

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import Row
from kilonova.embedded.external_events import Event
from kilonova.embedded.network import errors, field_types, listing, quotas
from kilonova.embedded.network.field_types import PROJECT, TEXT
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import (
    REQUIRED,
    WRITERS,
    Attribute,
    Caller,
    Conventions,
    Resource,
    When,
    get_caller,
)
from kilonova.embedded.resource.policy import RolePolicy
from kilonova.http import operation
from kilonova.http.validate import BodyInvalid
from kilonova.http.views import Getter
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

ADMINS, MANAGERS, SERVICES, SERVICES_ONLY = "administrators", "managers", "services", "services only"
POLICY = RolePolicy(
    {
        ADMINS: frozenset(("admin",)),
        MANAGERS: frozenset(("admin", "manager")),
        SERVICES: frozenset(("admin", "service")),
        SERVICES_ONLY: frozenset(("service",)),
        "get_l3-agents": frozenset(("admin",)),
        "get_dhcp-agents": frozenset(("admin",)),
    },
    errors.PolicyNotAuthorized,
)
"""The roles required for restricted attributes and lists."""

INTERNAL_ROLES = frozenset(("admin", "service"))
"""The roles that the service uses when it creates resources on its own behalf."""


def is_internal(caller: Caller) -> bool:
    """Return whether the service acts on its own behalf, and not for a request."""
    return caller.roles is INTERNAL_ROLES


@dataclass(frozen=True)
class NetworkContext:
    """The network service's shared dependencies and settings, available to every handler.

    emit: a function that queues events for compute without blocking.
    guaranteed: a callback for when a QoS guarantee or a physical network is added.
    list_compute_zones: a function that asks compute for the names of its availability zones.

    has_dataplane: True if the guests are real VMs; the data plane then decides when a server's port is ACTIVE.
    changed: an event that is set after each write request if `has_dataplane`, to wake the data plane.
    """

    database: Database
    emit: Callable[[Sequence[Event]], None]
    auto_cidr: str
    guaranteed: Callable[[], None] = lambda: None
    has_dataplane: bool = False
    list_compute_zones: Callable[[], Collection[str]] = tuple
    changed: threading.Event = field(default_factory=threading.Event)


Op = operation.Op[NetworkContext, Any]
Request = operation.Request[NetworkContext, Any]
"""Operations of the network service, and the requests that their handlers take."""


# -- who may change a resource -----------------------------------------------------------------------------------


def require_writer(caller: Caller, resource: Resource, row: Row | None = None) -> None:
    """Raise PolicyNotAuthorized if the caller has read-only access."""
    if caller.roles.isdisjoint(WRITERS) and not caller.manages_all(resource):
        raise errors.PolicyNotAuthorized(action=f"changing a {resource.name}")


def require_owner(caller: Caller, resource: Resource, row: Row) -> None:
    """Raise PolicyNotAuthorized unless the caller may write and owns or administers the resource."""
    require_writer(caller, resource)
    if not (caller.manages_all(resource) or row["project_id"] == caller.project_id):
        raise errors.PolicyNotAuthorized(action=f"changing {resource.name} {row['id']}")


def check_revision(caller: Caller, row: Row) -> None:
    """Raise RevisionNumberConstraintFailed if the request's `If-Match` header names another revision of the resource.

    Raises HTTPBadRequest for a header that is neither `*` nor `revision_number=N`.
    """
    if caller.if_match in (None, "*"):
        return
    match = _IF_MATCH.fullmatch(caller.if_match or "")
    if match is None or "revision_number" not in row:
        raise errors.BadRequest("If-Match takes revision_number=N, for a resource that has revisions.")
    if int(match[1]) != row["revision_number"]:
        raise errors.RevisionNumberConstraintFailed(expected=int(match[1]), current=row["revision_number"])


_IF_MATCH = re.compile(r'"?revision_number=(-?[0-9]{1,18})"?')


def build_revision(row: Row, changes: Row) -> Row:
    """Return changes to a resource, with those that make them its next revision."""
    return changes | {"updated_at": clock.utcnow(), "revision_number": row["revision_number"] + 1}


def store_revision(c: Connection, resource: Resource, row: Row, changes: Row) -> Row:
    """Store changes to a locked resource as its next revision, and return the new row."""
    changes = build_revision(row, changes)
    resource.rows.update(c, row["id"], changes)
    return row | changes


def change_resource(req: Request, resource: Resource, get_changes: Callable[[Connection, Caller, Row], Row]) -> Row:
    """Lock the resource in the URL path, store the changes that a function computes, and return the new row."""
    caller = get_caller(req)

    def work(c: Connection) -> Row:
        row = crud.fetch(c, caller, resource, req.path["id"], lock=True)
        resource.conventions.may_change(caller, resource, row)
        check_revision(caller, row)
        row = store_revision(c, resource, row, get_changes(c, caller, row))
        resource.derive(c, [row])
        return row

    return crud.commit(caller, work)


# -- bodies ------------------------------------------------------------------------------------------------------


def parse_body(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    """Validate a request body and convert it to column values, failing at the first invalid attribute.

    Raises HTTPBadRequest, InvalidInput or PolicyNotAuthorized.
    """
    if when == "create":
        require_writer(caller, resource)
    if not isinstance(body, dict):
        raise errors.HTTPBadRequest(f"The body of {resource.name} must be a map.")
    unknown = sorted(str(name) for name in body if name not in resource.named)
    if unknown:
        raise errors.HTTPBadRequest(f"Unrecognized attribute(s) '{', '.join(unknown)}'.")
    if {"project_id", "tenant_id"} <= body.keys() and body["project_id"] != body["tenant_id"]:
        raise errors.HTTPBadRequest("project_id and tenant_id do not match.")
    values = {}
    for name, raw_value in body.items():
        attribute = resource.named[name]
        values[attribute.stored or name] = _parse_value(resource, caller, attribute, raw_value, when)
    return _complete(resource, caller, values) if when == "create" else values


def _parse_value(resource: Resource, caller: Caller, attribute: Attribute, raw_value: Any, when: When) -> Any:
    name, rule = attribute.name, attribute.set_by
    if not attribute.is_settable(when):
        raise errors.HTTPBadRequest(f"Attribute '{name}' cannot be set in this request.")
    try:
        value = resource.read(name, raw_value)
    except BodyInvalid as error:
        raise errors.InvalidInput(error.text) from error
    except ValueError as error:
        raise errors.InvalidInput(reason=f"'{name}': {error}") from error
    refused = rule is not None and caller.roles.isdisjoint(POLICY.rules[rule])
    if refused and (when == "update" or value != attribute.default):
        raise errors.PolicyNotAuthorized(action=f"setting '{name}' of a {resource.name}")
    return value


def _complete(resource: Resource, caller: Caller, values: Row) -> Row:
    """Check the required attributes of a create request, and add `project_id` for project-owned resources."""
    required = (a for a in resource.attributes if a.default is REQUIRED)
    missing = next((a.name for a in required if (a.stored or a.name) not in values), None)
    if missing:
        raise errors.HTTPBadRequest(f"Required attribute '{missing}' not specified.")
    if not resource.owned:
        return values
    owner = values.get("project_id") or caller.project_id
    if owner is None:
        raise errors.HTTPBadRequest("A project is needed: name one as project_id, or use a token that has one.")
    if owner != caller.project_id and not caller.manages_all(resource):
        raise errors.HTTPBadRequest("Only administrators may name another project than their own.")
    return values | {"project_id": owner}


# -- the declaration's common parts ------------------------------------------------------------------------------


def _build_time_getter(name: str) -> Getter:
    return lambda row, req: clock.iso_z(row[name])


CONVENTIONS = Conventions(
    parse_body,
    listing.build_search,
    listing.render_page,
    require_owner,
    require_owner,
    quotas.check,
    check_precondition=check_revision,
)
OWNED = (
    Attribute("id"),
    Attribute("project_id", PROJECT, set="create"),
    Attribute("tenant_id", PROJECT, set="create", column="project_id"),
)
"""Attributes of every resource."""
STANDARD = (
    *OWNED,
    Attribute("description", TEXT, ""),
    Attribute("created_at", get=_build_time_getter("created_at")),
    Attribute("updated_at", get=_build_time_getter("updated_at")),
    Attribute("revision_number"),
)
"""Attributes of resources that have revisions."""
NAME = Attribute("name", field_types.NAME, "")
TAGS = Attribute("tags", default=[], get=lambda row, req: row["tags"] or [])
"""The `tags` attribute, which only the tags API can change."""
NAMED = (*STANDARD, NAME, TAGS)
"""Attributes of resources that have a name."""
