"""Generic create, show, update and delete for any `Resource`, one transaction each, independent of HTTP."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from kilonova.core import clock
from kilonova.embedded import list_queries
from kilonova.embedded.database_access import Duplicate, Row, transact
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.sql.connection import Connection

T = TypeVar("T")
_NONE: Row = {}


def fetch(c: Connection, caller: Caller, resource: Resource, key: str, *, lock: bool = False) -> Row:
    """Return a resource's row by id. Raises its NotFound error if it is missing or hidden from the caller."""
    row = list_queries.fetch_one(c, resource.rows.table, caller.build_visibility(resource), key, lock=lock)
    if row is None:
        raise resource.missing(id=key)
    return row


def commit(caller: Caller, work: Callable[[Connection], T]) -> T:
    """Run `work` in a write transaction, emit its events after the commit, and return its result."""

    def attempt(c: Connection) -> T:
        caller.events.clear()
        caller.memo.clear()
        return work(c)

    result = transact(caller.api.database, attempt)
    if caller.events:
        caller.api.emit(caller.events)
    return result


def build_row(resource: Resource, values: Row) -> Row:
    """Build a complete row for a new resource from its defaults, `values`, a new id and timestamps.

    If `updated_at` is nullable, it stays null until the first update.
    """
    now, table = clock.utcnow(), resource.rows.table
    changed = None if "updated_at" in resource.columns and table.c.updated_at.nullable else now
    generated = {"id": resource.conventions.new_id(), "created_at": now, "updated_at": changed, "revision_number": 0}
    return resource.defaults | values | generated


def create_internal(c: Connection, caller: Caller, resource: Resource, body: Row, *, key: str | None = None) -> Row:
    """Create a resource on the service's own behalf, in the caller's transaction and without a quota check.

    key: its id, in place of a new one.
    """
    row = build_row(resource, resource.conventions.accept(resource, caller, body, "create"))
    row["id"] = key or row["id"]
    _store(c, caller, resource, row)
    return row


def _store(c: Connection, caller: Caller, resource: Resource, row: Row) -> None:
    if resource.create is None:
        resource.insert(c, row)
    else:
        resource.create(c, caller, row)


def create(caller: Caller, resource: Resource, bodies: Sequence[Any], given: Row = _NONE) -> list[Row]:
    """Atomically create one resource per body and return the rows.

    Raises any validation or quota error of the resource. given: extra column values computed by the service, such as
    results of work that must not run in a transaction.
    """
    conventions = resource.conventions
    requested = [conventions.accept(resource, caller, body, "create") | given for body in bodies]

    def work(c: Connection) -> list[Row]:
        created = [build_row(resource, values) for values in requested]
        resource.check_bulk(created)
        for row in created:
            conventions.claim(c, resource, row)
            _store(c, caller, resource, row)
        resource.derive(c, created)
        return created

    try:
        return commit(caller, work)
    except Duplicate as error:
        raise _build_duplicate_error(caller, resource, [resource.defaults | row for row in requested]) from error


def _build_duplicate_error(
    caller: Caller, resource: Resource, requested: Sequence[Row], key: str | None = None
) -> Duplicate:
    """Build a Duplicate error that names the unique values already used by another resource.

    key: the id of the resource being updated, which is ignored in the search.
    """
    with caller.api.database.read() as c:
        for row in requested:
            for names in resource.unique:
                values = {name: row.get(name) for name in names}
                if None not in values.values() and any(other["id"] != key for other in resource.rows.find(c, values)):
                    return Duplicate(_format_conflict(resource.name, values))
    return Duplicate()  # the conflicting resource has since been deleted


def _format_conflict(kind: str, values: Row) -> str:
    """Format a conflict message such as "The user ci already exists in the domain x."."""
    own, places = [], []
    for name, value in values.items():
        if name.endswith("_id"):
            places += [f"the {name.removesuffix('_id')} {value}"] if value else []
        else:
            own.append(value if name == "name" else f"with the {name} {value}")
    where = f" in {' and '.join(places)}" if places else ""
    return f"The {kind.replace('_', ' ')} {' '.join(own)} already exists{where}."


def show(caller: Caller, resource: Resource, key: str) -> Row:
    """Return a resource's row with its computed attributes. Raises the resource's NotFound error."""
    with caller.api.database.read() as c:
        row = fetch(c, caller, resource, key)
        resource.derive(c, [row])
    return row


def update(caller: Caller, resource: Resource, key: str, body: Any, given: Row = _NONE) -> Row:
    """Update a resource from a request body and return the new row.

    given: extra column values computed by the service. Raises NotFound, Forbidden or any validation error of the
    resource.
    """
    requested: Row = {}

    def work(c: Connection) -> Row:
        row, changes = _prepare_update(c, caller, resource, key, body, given)
        requested.update(row | changes)
        resource.rows.update(c, key, resource.filter_columns(changes))
        row |= changes
        resource.derive(c, [row])
        return row

    try:
        return commit(caller, work)
    except Duplicate as error:
        raise _build_duplicate_error(caller, resource, [requested], key) from error


def update_internal(c: Connection, caller: Caller, resource: Resource, key: str, body: Row) -> None:
    """Update a resource on the service's own behalf, in the caller's transaction."""
    _, changes = _prepare_update(c, caller, resource, key, body, _NONE)
    resource.rows.update(c, key, resource.filter_columns(changes))


def _prepare_update(
    c: Connection, caller: Caller, resource: Resource, key: str, body: Any, given: Row
) -> tuple[Row, Row]:
    """Lock a resource, check the request and run the update hook; return the old row and the changes to store."""
    row = fetch(c, caller, resource, key, lock=True)
    resource.conventions.may_change(caller, resource, row)
    resource.conventions.check_precondition(caller, row)
    changes = resource.conventions.accept(resource, caller, body, "update") | given
    if "extra" in resource.columns:  # preserve keys that the request omits
        changes["extra"] = (row["extra"] or {}) | changes["extra"]
    resource.update(c, caller, row, changes)
    return row, changes | {"updated_at": clock.utcnow(), "revision_number": row.get("revision_number", 0) + 1}


def delete(caller: Caller, resource: Resource, key: str) -> None:
    """Delete a resource. Raises NotFound, Forbidden or any error of the resource's delete hook."""

    def work(c: Connection) -> None:
        row = fetch(c, caller, resource, key, lock=True)
        resource.conventions.may_delete(caller, resource, row)
        resource.conventions.check_precondition(caller, row)
        if resource.delete is None:
            resource.rows.remove(c, row)
        else:
            resource.delete(c, caller, row)

    commit(caller, work)
