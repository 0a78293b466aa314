"""Create, change and delete a resource in one transaction each, by the rules of its declaration.

Knows no resource by name, and nothing of requests and answers.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from kilonova.core import clock
from kilonova.embedded import list_queries
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.embedded.store import Duplicate, Row, transact
from kilonova.sql.connection import Connection

T = TypeVar("T")
_NONE: Row = {}


def fetch(c: Connection, caller: Caller, resource: Resource, key: str, *, lock: bool = False) -> Row:
    """Return the row, if the caller sees it. Raises the resource's NotFound."""
    row = list_queries.one(c, resource.rows.table, caller.sees(resource), key, lock=lock)
    if row is None:
        raise resource.missing(id=key)
    return row


def commit(caller: Caller, work: Callable[[Connection], T]) -> T:
    """The result of `work`, run in a write transaction; the events that it caused go out when that is committed."""

    def attempt(c: Connection) -> T:
        caller.events.clear()
        return work(c)

    result = transact(caller.api.database, attempt)
    if caller.events:
        caller.api.emit(caller.events)
    return result


def new_row(resource: Resource, values: Row) -> Row:
    """Return a complete row: the defaults, the values, and the id and times that the service gives.

    Where the table lets `updated_at` be null, it stays so until the first change.
    """
    now, table = clock.utcnow(), resource.rows.table
    changed = None if "updated_at" in resource.columns and table.c.updated_at.nullable else now
    given = {"id": resource.conventions.new_id(), "created_at": now, "updated_at": changed, "revision_number": 0}
    return resource.defaults | values | given


def make(c: Connection, caller: Caller, resource: Resource, body: Row) -> Row:
    """Return a new resource that the service makes by itself, inside a transaction and outside every quota."""
    row = new_row(resource, resource.conventions.accept(resource, caller, body, "create"))
    _store(c, caller, resource, row)
    return row


def _store(c: Connection, caller: Caller, resource: Resource, row: Row) -> None:
    if resource.create is None:
        resource.insert(c, row)
    else:
        resource.create(c, caller, row)


def create(caller: Caller, resource: Resource, bodies: Sequence[Any], given: Row = _NONE) -> list[Row]:
    """New resources, all or none; answers their rows. Raises what the resource's rules and the quota refuse.

    given: values that the service adds to those of the bodies, such as results of what must not run in a transaction.
    """
    conventions = resource.conventions
    wanted = [conventions.accept(resource, caller, body, "create") | given for body in bodies]

    def work(c: Connection) -> list[Row]:
        made = [new_row(resource, values) for values in wanted]
        for row in made:
            conventions.claim(c, resource, row)
            _store(c, caller, resource, row)
        resource.derive(c, made)
        return made

    try:
        return commit(caller, work)
    except Duplicate as error:
        raise _named(caller, resource, wanted) from error


def _named(caller: Caller, resource: Resource, wanted: Sequence[Row], key: str | None = None) -> Duplicate:
    """Return the error that names the unique values which another resource has.

    key: of the resource that was to have them.
    """
    with caller.api.database.read() as c:
        for row in wanted:
            for names in resource.unique:
                values = {name: row.get(name) for name in names}
                if None not in values.values() and any(found["id"] != key for found in resource.rows.find(c, values)):
                    return Duplicate(_exists(resource.name, values))
    return Duplicate()  # it was deleted a moment ago


def _exists(kind: str, values: Row) -> str:
    """The sentence about a resource with these unique values, such as "The user ci already exists in the domain x."."""
    own, places = [], []
    for name, value in values.items():
        if name.endswith("_id"):
            places.append(f"the {name.removesuffix('_id')} {value}")
        else:
            own.append(value if name == "name" else f"with the {name} {value}")
    where = f" in {' and '.join(places)}" if places else ""
    return f"The {kind.replace('_', ' ')} {' '.join(own)} already exists{where}."


def show(caller: Caller, resource: Resource, key: str) -> Row:
    """Return one row with its computed attributes. Raises the resource's NotFound."""
    with caller.api.database.read() as c:
        row = fetch(c, caller, resource, key)
        resource.derive(c, [row])
    return row


def update(caller: Caller, resource: Resource, key: str, body: Any, given: Row = _NONE) -> Row:
    """Change attributes; answers the new row. Raises NotFound, Forbidden and what the resource's rules refuse.

    given: as in `create`.
    """
    conventions = resource.conventions
    wanted: Row = {}

    def work(c: Connection) -> Row:
        row = fetch(c, caller, resource, key, lock=True)
        conventions.may_change(caller, resource, row)
        changes = conventions.accept(resource, caller, body, "update") | given
        if "extra" in resource.columns:  # what the request does not name stays
            changes["extra"] = row["extra"] | changes["extra"]
        resource.update(c, caller, row, changes)
        wanted.update(row | changes)
        changes |= {"updated_at": clock.utcnow(), "revision_number": row.get("revision_number", 0) + 1}
        resource.rows.update(c, key, resource.only_columns(changes))
        row |= changes
        resource.derive(c, [row])
        return row

    try:
        return commit(caller, work)
    except Duplicate as error:
        raise _named(caller, resource, [wanted], key) from error


def delete(caller: Caller, resource: Resource, key: str) -> None:
    """Remove the resource. Raises NotFound, Forbidden and what the resource's rules refuse."""

    def work(c: Connection) -> None:
        row = fetch(c, caller, resource, key, lock=True)
        resource.conventions.may_delete(caller, resource, row)
        if resource.delete is None:
            resource.rows.remove(c, row)
        else:
            resource.delete(c, caller, row)

    commit(caller, work)
