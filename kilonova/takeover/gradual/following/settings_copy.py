"""Copies Nova's flavors, aggregates, key pairs, server groups and quotas again, by writing what differs.

The copy is read before Nova, so a row that only it has was deleted. Concurrent processes can still write an outdated
row, so each compares again until nothing differs.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import cache, partial
from typing import Any, Final

import sqlalchemy as sa

from kilonova.db import api_schema
from kilonova.db.queries import reconciliation
from kilonova.sql import deadlocks
from kilonova.sql.connection import Connection
from kilonova.sql.upsert import is_duplicate
from kilonova.takeover.gradual.sides import Sides, require_shared
from kilonova.takeover.importing import settings_import
from kilonova.takeover.importing.settings_import import Tables
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import Row, insert

FLAVORS: Final = ("flavors", "flavor_extra_specs", "flavor_projects")
AGGREGATES: Final = ("aggregates", "aggregate_hosts", "aggregate_metadata")
GROUPS: Final = ("instance_groups", "instance_group_policy")
KEY_PAIRS: Final = ("key_pairs",)
QUOTAS: Final = ("quotas", "project_user_quotas", "quota_classes")
ALL: Final = (FLAVORS, AGGREGATES, GROUPS, KEY_PAIRS, QUOTAS)
"""The tables that are copied together, each after those that it refers to."""

_WITH_IDS: Final = (
    "flavors",
    "aggregates",
    "instance_groups",
    "key_pairs",
)  # the others are compared by their contents
_ATTEMPTS: Final = 5
_TABLES: Final = api_schema.metadata.tables

Scope = tuple[str, str] | None
"""A column of the first table and its value, such as the user of key pairs. None stands for all rows."""

_Read = Callable[[str, str | None, Collection[Any]], list[Row]]


def refresh(sides: Sides, names: Sequence[str], scope: Scope = None) -> None:
    """Bring some tables up to date. Raises TakeoverRefused, and the errors of the databases."""
    for attempt in range(1, _ATTEMPTS + 1):
        with sides.cells.api.read() as connection:
            ours = _read(partial(_read_own, connection), names, scope)
        with sides.databases.open() as source:
            theirs = settings_import.convert_api(source, {}, Report(), _read(source.api.read, names, scope))
        old, new = ({name: _index(name, rows) for name, rows in tables.items()} for tables in (ours, theirs))
        if all(old[name].keys() == new[name].keys() for name in names):
            return
        try:
            with sides.cells.api.write() as connection:
                require_shared(connection, lock=True)
                for name in names:
                    _write(connection, name, old[name], new[name])
        except sa.exc.DBAPIError as error:
            if attempt == _ATTEMPTS or not (is_duplicate(error) or deadlocks.is_deadlock(error)):
                raise


def _read(read: _Read, names: Sequence[str], scope: Scope) -> Tables:
    if scope is None:
        return {name: read(name, None, ()) for name in names}
    column, value = scope
    parents = [row for row in read(names[0], column, [value]) if row[column] == value]  # Nova ignores the case
    children = {name: next(iter(_TABLES[name].foreign_keys)).parent.name for name in names[1:]}
    return {names[0]: parents} | {
        name: read(name, key, [row["id"] for row in parents]) for name, key in children.items()
    }


def _read_own(connection: Connection, name: str, column: str | None, values: Collection[Any]) -> list[Row]:
    return connection.execute(_build_select(name, column), {"b_values": list(values)}).mappings()


def _index(name: str, rows: list[Row]) -> dict[tuple[Any, ...], Row]:
    return {tuple(row[column] for column in _list_compared(name)): row for row in rows}


def _write(connection: Connection, name: str, old: dict[Any, Row], new: dict[Any, Row]) -> None:
    outdated = {row["id"] for key, row in old.items() if key not in new}
    missing = [{column: row[column] for column in _list_compared(name)} for key, row in new.items() if key not in old]
    changed = {row["id"]: row for row in missing if row.get("id") in outdated}
    for chunk in reconciliation.split_chunks(sorted(outdated - changed.keys())):
        connection.execute(_build_delete(name), {"b_values": chunk})
    for key, row in changed.items():  # in place, because other rows refer to it
        connection.execute(_build_update(name), row | {"b_id": key})
    insert(connection, _TABLES[name], [row for row in missing if row.get("id") not in changed])


@cache
def _list_compared(name: str) -> list[str]:
    generated = () if name in _WITH_IDS else ("id", "created_at", "updated_at")
    return [column.name for column in _TABLES[name].columns if column.name not in generated]


@cache
def _build_select(name: str, column: str | None) -> sa.Select[Any]:
    table = _TABLES[name]
    return (
        table.select().where(table.c[column].in_(sa.bindparam("b_values", expanding=True)))
        if column
        else table.select()
    )


@cache
def _build_delete(name: str) -> sa.Delete:
    return _TABLES[name].delete().where(_TABLES[name].c.id.in_(sa.bindparam("b_values", expanding=True)))


@cache
def _build_update(name: str) -> sa.Update:
    return _TABLES[name].update().where(_TABLES[name].c.id == sa.bindparam("b_id"))
