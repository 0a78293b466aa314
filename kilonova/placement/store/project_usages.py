"""Running totals of each project's resource usage, updated by every claim so that reads need not sum allocations.

The totals are sharded, so that concurrent claims of one project do not wait for each other. There is one shard per slot
(partition) of the change log, and a transaction updates only the shard of the slot that it has locked. A shard's value
may be negative; a project's usage is the sum over all shards.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.placement.store.schema import allocations, change_heads, consumers, project_usages
from kilonova.sql.connection import Connection
from kilonova.sql.denormalized_table_checks import DerivedTable
from kilonova.sql.engine import Database
from kilonova.sql.upsert import build_increment

CONSUMERS: Final = 0
"""A pseudo resource class id, under which the number of consumers with allocations is stored."""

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
"""The amounts to add to the sums, by owner and resource class id."""


def add(connection: Connection, slot: int, changed: Changes) -> None:
    """Add a transaction's usage changes to the running totals of project usage.

    slot: the shard of the totals to update. Each shard is protected by the lock on the same-numbered partition of
    Placement's change log (`store.change_log`). The transaction must hold that lock.
    """
    rows = [
        {"slot": slot, **owner._asdict(), "class_id": class_id, "used": amount}
        for (owner, class_id), amount in sorted(changed.items())
        if amount
    ]
    if rows:
        connection.execute(build_increment(project_usages, ("used",), connection.dialect.name), rows)


def _build_sums_query() -> sa.Select[Any]:
    """Build the query that sums all allocations and counts their consumers, by project, user and consumer type."""
    owner = (
        consumers.c.project_id,
        consumers.c.user_id,
        sa.func.coalesce(consumers.c.consumer_type_id, sa.literal_column("0")),
    )
    joined = consumers.join(allocations, allocations.c.consumer_id == consumers.c.id)
    amounts = sa.select(*owner, allocations.c.class_id, sa.func.sum(allocations.c.used)).select_from(joined)
    number = sa.func.count(consumers.c.id.distinct())
    numbers = sa.select(*owner, sa.literal_column(str(CONSUMERS), sa.Integer), number).select_from(joined)
    both = sa.union_all(amounts.group_by(*owner, allocations.c.class_id), numbers.group_by(*owner)).subquery()
    return sa.select(*(column.label(name) for column, name in zip(both.c, (*_KEY, "used"), strict=True)))


def _build_differences_query() -> sa.Select[Any]:
    """Build the query for sums that disagree with the allocations; one statement reads both consistently."""
    stored = sa.select(*(_U[name] for name in _KEY), -_U.used)
    both = sa.union_all(_build_sums_query(), stored).subquery().c
    key, missing = [both[name] for name in _KEY], sa.func.sum(both.used)
    return sa.select(*key, missing.label("missing")).group_by(*key).having(missing != 0).order_by(*key)


_DIFFERENCES = _build_differences_query()
_FILL = sa.insert(project_usages).from_select(
    ["slot", *_KEY, "used"], sa.select(sa.literal_column("0"), *_build_sums_query().subquery().c)
)


def find_differences(connection: Connection) -> list[Any]:
    """Return the project usage totals that disagree with the allocations; `missing` holds each difference."""
    return connection.execute(_DIFFERENCES).all()


def recompute(connection: Connection) -> None:
    """Recompute all project usage totals from the allocations. Concurrent claims wait, and are added afterwards."""
    connection.execute(_LOCK)
    connection.execute(_DELETE)
    connection.execute(_FILL)


def derived_tables(database: Database) -> list[DerivedTable]:
    """Return the consistency check and repair of the `project_usages` table, for `sql.denormalized_table_checks`."""

    def find() -> list[Any]:
        with database.read() as connection:
            return find_differences(connection)

    def repair(_wrong: object) -> None:
        with database.write() as connection:
            recompute(connection)

    return [DerivedTable(project_usages.name, find, repair)]
