"""The resources that projects use, as sums that claims keep, so that nobody adds up all allocations of a project.

Each slot of the change log has its own sums, which may be negative: what a project uses is the total of all slots. A
transaction changes the sums of its slot after it has locked the slot, so that claims of one project do not wait for
each other.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.placement.store.schema import allocations, change_heads, consumers, project_usages
from kilonova.sql.connection import Connection
from kilonova.sql.derived import DerivedTable
from kilonova.sql.engine import Database
from kilonova.sql.upsert import adding

CONSUMERS: Final = 0
"""Stands for a resource class: the number of consumers with allocations is kept like an amount."""

_U = project_usages.c
_KEY: Final = ("project_id", "user_id", "consumer_type_id", "class_id")
_LOCK = sa.select(change_heads.c.slot).order_by(change_heads.c.slot).with_for_update()
_DELETE = sa.delete(project_usages)


class Owner(NamedTuple):
    """The project, user and type of a consumer; consumer_type_id is 0 for one without a type."""

    project_id: str
    user_id: str
    consumer_type_id: int


Changes = Mapping[tuple[Owner, int], int]
"""What is added to the sums, by owner and resource class."""


def add(connection: Connection, slot: int, changed: Changes) -> None:
    """Change the sums of a slot, which the transaction has locked."""
    rows = [
        {"slot": slot, **owner._asdict(), "class_id": class_id, "used": amount}
        for (owner, class_id), amount in sorted(changed.items())
        if amount
    ]
    if rows:
        connection.execute(adding(project_usages, ("used",), connection.dialect.name), rows)


def _counted() -> sa.Select[Any]:
    """Add up all allocations, and counts their consumers."""
    owner = (
        consumers.c.project_id,
        consumers.c.user_id,
        sa.func.coalesce(consumers.c.consumer_type_id, sa.literal_column("0")),
    )
    of = consumers.join(allocations, allocations.c.consumer_id == consumers.c.id)
    amounts = sa.select(*owner, allocations.c.class_id, sa.func.sum(allocations.c.used)).select_from(of)
    number = sa.func.count(consumers.c.id.distinct())
    numbers = sa.select(*owner, sa.literal_column(str(CONSUMERS)), number).select_from(of)
    both = sa.union_all(amounts.group_by(*owner, allocations.c.class_id), numbers.group_by(*owner)).subquery()
    return sa.select(*(column.label(name) for column, name in zip(both.c, (*_KEY, "used"), strict=True)))


def _differences() -> sa.Select[Any]:
    """Return the sums that do not agree with the allocations. One statement sees both as they were at one moment."""
    kept = sa.select(*(_U[name] for name in _KEY), -_U.used)
    both = sa.union_all(_counted(), kept).subquery().c
    key, missing = [both[name] for name in _KEY], sa.func.sum(both.used)
    return sa.select(*key, missing.label("missing")).group_by(*key).having(missing != 0).order_by(*key)


_DIFFERENCES = _differences()
_FILL = sa.insert(project_usages).from_select(
    ["slot", *_KEY, "used"], sa.select(sa.literal_column("0"), *_counted().subquery().c)
)


def differences(connection: Connection) -> list[Any]:
    """Return the sums that do not agree with the allocations, each with what is `missing` in it."""
    return connection.execute(_DIFFERENCES).all()


def recompute(connection: Connection) -> None:
    """Replace all sums by those of the allocations. Claims that have not committed yet wait, and add theirs after."""
    connection.execute(_LOCK)
    connection.execute(_DELETE)
    connection.execute(_FILL)


def derived_tables(database: Database) -> list[DerivedTable]:
    """Return the table of sums, for `sql.derived`."""

    def find() -> list[Any]:
        with database.read() as connection:
            return differences(connection)

    def repair(_wrong: object) -> None:
        with database.write() as connection:
            recompute(connection)

    return [DerivedTable(project_usages.name, find, repair)]
