"""Keeps the ids that Kilonova generates above Nova's, because its cells have the rows of both.

A server keeps its id on both sides, since its domain is named after it. So when Nova gets a server of Kilonova, its
counter passes Kilonova's, which must first move on.
"""

from __future__ import annotations

from datetime import datetime
from typing import Final

import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.db import cell_schema
from kilonova.sql import external_database
from kilonova.sql.engine import Database
from kilonova.takeover import records
from kilonova.takeover.problems import TakeoverRefused
from kilonova.takeover.rows import INTEGERS
from kilonova.takeover.snapshot import Snapshot, get_url

_FLOOR: Final = "first server id"  # a fact of the cell: Nova's ids are below it, and Kilonova's new ones are not
_SERVER_GAP: Final = 2**22
_GAPS: Final = dict.fromkeys(
    (
        "compute_nodes", "instance_actions", "instance_actions_events", "instance_faults", "migrations", "services",
        "share_mapping",
    ),
    100_000_000,
)  # fmt: skip
_IN_FLIGHT: Final = 10_000  # ids that transactions may have taken and not committed


def separate(cell: Database) -> None:
    """Advance the counters of a new copy. Raises TakeoverRefused."""
    for name, gap in _GAPS.items():
        _advance(cell, name, gap)
    _raise_floor(cell, 0)


def make_room(cell: Database, nova: Snapshot, added: list[int]) -> None:
    """Prepare the counters of both sides for the ids of servers that are new to Nova. nova: a writable transaction."""
    if max(added, default=0) >= (floor := records.read_fact(cell, _FLOOR)):
        floor = _raise_floor(cell, floor)
    if added:
        _set_counter(nova.connection, nova.tables["instances"], floor - _SERVER_GAP + _IN_FLIGHT)


def _raise_floor(cell: Database, floor: int) -> int:
    floor = _advance(cell, "instances", _SERVER_GAP, floor)
    with cell.write() as connection:
        records.write_fact(connection, _FLOOR, floor)
    return floor


def _advance(cell: Database, name: str, gap: int, start: int = 0) -> int:
    table = cell_schema.metadata.tables[name]
    with external_database.open_for_writing(get_url(cell)) as connection:
        last = max(start, connection.scalar(sa.select(sa.func.max(table.c.id))) or 0) + gap
        if last + gap not in INTEGERS and not isinstance(table.c.id.type, sa.BigInteger):
            raise TakeoverRefused(reason=f"The ids in the table {name} are too high to keep those of both sides apart.")
        if table.foreign_keys and connection.dialect.name != "postgresql":
            connection.exec_driver_sql("SET foreign_key_checks = 0")
        _set_counter(connection, table, last)
        connection.commit()
    return last


def _set_counter(connection: sa.Connection, table: sa.Table, last: int) -> None:
    """Let a table generate only higher ids. ALTER TABLE would block MariaDB, and a rollback reach no other node."""
    if connection.dialect.name == "postgresql":
        sequence = sa.func.pg_get_serial_sequence(table.name, "id")
        connection.execute(sa.select(sa.func.setval(sequence, sa.func.greatest(last, sa.func.nextval(sequence)))))
    elif not connection.scalar(sa.select(sa.func.count()).where(table.c.id >= last)):
        values = {str: ids.new_uuid()[-12:], datetime: clock.utcnow()}
        needed = (column for column in table.c if not column.nullable or column.name == "uuid")
        row = {column.name: values.get(column.type.python_type, 0) for column in needed}
        connection.execute(table.insert(), row | {"id": last})
        connection.execute(table.delete().where(table.c.id == last))
