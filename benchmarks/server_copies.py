"""Fills a stopped cloud with servers, by copying the rows of servers that were created through its API.

The code does not depend on the schema. In every SQLite database of the state directory, a row belongs to a server if it
holds the server's id, or the id of another row that belongs to the server: an address belongs to a server through its
port. Copies get their own ids, names, MAC and IP addresses. Totals, such as the used part of an inventory, are
adjusted.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

NAME = "grown-{:04d}-0000000"
"""Name of a server that is to be copied, by its number. Copies have their own number in the last seven digits."""
NETWORK = "127.128.0.0/9"
"""Range of the network of the servers' ports."""

_FIRST, _SIZE, _BLOCK = 0x7F800000, 0x800000, 1024  # the range above, and the part of it that each copy gets
_ID = r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"
_SAME_LENGTH = rf"{_ID}|fa:16:3e(?=:)|(?<=grown-\d\d\d\d-)0000000"
_TEXT = re.compile(rf"({_SAME_LENGTH}|127(?:\.\d+){{3}}|(?<=0{{24}})7f[0-9a-f]{{6}})")
_BINARY = re.compile(f"({_SAME_LENGTH})")  # formats with lengths in them would break if those changed

Totals = dict[tuple[str, str, tuple[Any, ...]], dict[str, int]]
"""Integers of a row, by database, table and values of a unique key."""


@dataclass(frozen=True, slots=True)
class Table:
    """The columns and keys of an SQLite table.

    integers: integer columns that are not part of a key.
    number: the integer primary key.
    unique: each set of columns that is unique.
    references: for each foreign key column, the table and column that it refers to.
    """

    name: str
    columns: tuple[str, ...]
    integers: tuple[str, ...]
    number: str | None
    unique: tuple[tuple[str, ...], ...]
    references: dict[str, tuple[str, str]]


def read_totals(state: Path) -> Totals:
    """Read all integer columns that may be usage totals. Call it before the servers to copy are created."""
    result: Totals = {}
    for path in _list_databases(state):
        with closing(sqlite3.connect(path)) as connection:
            for table in _list_tables(connection):
                result |= {(path.stem, table.name, key): values for key, _, values in _iter_integers(connection, table)}
    return result


def add_copies(state: Path, servers: Iterable[str], copies: int, before: Totals | None = None) -> None:
    """Add `copies` copies of all database rows that belong to the given servers.

    before: the totals from before the servers were created; None if no total counts the servers, as for deleted
    servers.
    """
    connections = {path.stem: sqlite3.connect(path) for path in _list_databases(state)}
    for connection in connections.values():
        connection.execute("PRAGMA synchronous = OFF")
    ids = set(servers)
    known = 0
    while len(ids) > known:  # rows of one database have ids that those of another refer to
        known = len(ids)
        for connection in connections.values():
            ids |= _select_rows(connection, ids)
    for name, connection in connections.items():
        connection.create_function("renamed", 2, _build_renamer(ids), deterministic=True)
        chosen = [table for table in _list_tables(connection) if _has_selected_rows(connection, table.name)]
        steps = {table.name: _build_id_offset(connection, table) for table in chosen if table.number}
        for table in chosen:
            _copy(connection, table, steps, copies)
        if before is not None:
            _increase_totals(connection, name, chosen, before, copies)
        connection.commit()
        connection.close()


# -- the schema -----------------------------------------------------------------------------------------------------


def _list_databases(state: Path) -> list[Path]:
    return sorted(state.rglob("*.db"))


def _list_tables(connection: sqlite3.Connection) -> list[Table]:
    """Return all tables of a database; tables without foreign keys come first."""
    tables = []
    names = connection.execute("SELECT name FROM main.sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'")
    for (name,) in names.fetchall():
        info = connection.execute(f'PRAGMA main.table_info("{name}")').fetchall()
        kinds = {column: kind.upper() for _, column, kind, *_ in info}
        primary = tuple(row[1] for row in sorted(info, key=lambda row: row[5]) if row[5])
        indexes = connection.execute(f'PRAGMA main.index_list("{name}")').fetchall()
        unique = [
            tuple(row[2] for row in connection.execute(f'PRAGMA index_info("{index[1]}")'))
            for index in indexes
            if index[2]
        ]
        keys = tuple(dict.fromkeys([primary, *unique] if primary else unique))
        integers = tuple(
            column for column, kind in kinds.items() if "INT" in kind and not any(column in key for key in keys)
        )
        references = {row[3]: (row[2], row[4]) for row in connection.execute(f'PRAGMA main.foreign_key_list("{name}")')}
        number = primary[0] if len(primary) == 1 and "INT" in kinds[primary[0]] else None
        tables.append(Table(name, tuple(kinds), integers, number, keys, references))
    return sorted(tables, key=lambda table: len(table.references))


# -- rows that belong to servers ------------------------------------------------------------------------------------


def _select_rows(connection: sqlite3.Connection, ids: set[str]) -> set[str]:
    """Copy the rows that contain any of the ids into temporary tables `of <table>`; return those rows' own ids."""
    connection.execute("CREATE TEMP TABLE IF NOT EXISTS ids (id TEXT PRIMARY KEY)")
    connection.executemany("INSERT OR IGNORE INTO ids VALUES (?)", [(value_id,) for value_id in ids])
    row_ids = set()
    for table in _list_tables(connection):
        belongs = [f'substr("{column}", 1, 36) IN (SELECT id FROM ids)' for column in table.columns]
        for column, (target, key) in table.references.items():
            if target != table.name and _has_selected_rows(connection, target):
                belongs.append(f'"{column}" IN (SELECT "{key}" FROM "of {target}")')
        connection.execute(f'DROP TABLE IF EXISTS temp."of {table.name}"')
        connection.execute(
            f'CREATE TEMP TABLE "of {table.name}" AS SELECT * FROM main."{table.name}" WHERE {" OR ".join(belongs)}'
        )
        for (column,) in (key for key in table.unique if len(key) == 1):
            values = connection.execute(f'SELECT substr("{column}", 1, 36) FROM "of {table.name}"')
            row_ids |= {value for (value,) in values if re.fullmatch(_ID, str(value))}
    return row_ids


def _has_selected_rows(connection: sqlite3.Connection, table: str) -> bool:
    exists = connection.execute("SELECT 1 FROM temp.sqlite_master WHERE name = ?", (f"of {table}",)).fetchone()
    return bool(exists and connection.execute(f'SELECT 1 FROM "of {table}" LIMIT 1').fetchone())


# -- their copies ---------------------------------------------------------------------------------------------------


def _build_id_offset(connection: sqlite3.Connection, table: Table) -> str:
    """Return an SQL expression for the offset that gives each copy's rows unused integer ids."""
    low, high = connection.execute(
        f'SELECT min("{table.number}"), max("{table.number}") FROM "of {table.name}"'
    ).fetchone()
    (last,) = connection.execute(f'SELECT max("{table.number}") FROM main."{table.name}"').fetchone()
    return f"{last + 1 - low} + (copy - 1) * {high - low + 1}"


def _copy(connection: sqlite3.Connection, table: Table, steps: dict[str, str], copies: int) -> None:
    values = []
    for column in table.columns:
        target, _ = table.references.get(column, (None, None))
        is_text = f"typeof(\"{column}\") IN ('text', 'blob')"
        changes = f'SELECT 1 FROM "of {table.name}" WHERE {is_text} AND renamed("{column}", 1) <> "{column}" LIMIT 1'
        if column == table.number:
            values.append(f'"{column}" + {steps[table.name]}')
        elif (
            target in steps
            and connection.execute(f'SELECT 1 FROM "of {table.name}" WHERE typeof("{column}") = \'integer\'').fetchone()
        ):
            values.append(f'"{column}" + {steps[target]}')
        elif connection.execute(changes).fetchone():
            values.append(f'renamed("{column}", copy)')
        else:
            values.append(f'"{column}"')
    names = ", ".join(f'"{column}"' for column in table.columns)
    connection.execute(
        "WITH RECURSIVE copies (copy) AS (SELECT 1 UNION ALL SELECT copy + 1 FROM copies WHERE copy < ?)"
        f' INSERT INTO main."{table.name}" ({names})'
        f' SELECT {", ".join(values)} FROM copies CROSS JOIN "of {table.name}"',
        (copies,),
    )


def _build_renamer(ids: set[str]) -> Callable[[Any, int], Any]:
    """Return an SQL function that replaces the ids, names and addresses in a value by those of a given copy."""

    @cache
    def parts(value: str | bytes) -> list[str]:
        return _TEXT.split(value) if isinstance(value, str) else _BINARY.split(value.decode("latin-1"))

    def renamed(value: Any, copy: int) -> Any:
        if not isinstance(value, str | bytes):
            return value
        pieces = list(parts(value))
        for index in range(1, len(pieces), 2):  # re.split puts the matches at the odd indices
            pieces[index] = _new_name(pieces[index], copy, ids)
        text = "".join(pieces)
        return text if isinstance(value, str) else text.encode("latin-1")

    return renamed


def _new_name(name: str, copy: int, ids: set[str]) -> str:
    if name == "0000000":
        return f"{copy:07d}"
    if name == "fa:16:3e":
        number = 0x163E ^ (copy & 0xFFFF)
        return f"fa:{number >> 8:02x}:{number & 0xFF:02x}"
    if len(name) == 36:
        return f"{int(name[:8], 16) ^ (copy * 2654435761 & 0xFFFFFFFF):08x}{name[8:]}" if name in ids else name
    if "." not in name:
        return f"{_new_address(int(name, 16), copy):08x}"
    return ".".join(map(str, _new_address(int.from_bytes(map(int, name.split("."))), copy).to_bytes(4)))


def _new_address(address: int, copy: int) -> int:
    return _FIRST + (address - _FIRST + copy * _BLOCK) % _SIZE if address >= _FIRST else address


# -- totals ---------------------------------------------------------------------------------------------------------


def _iter_integers(
    connection: sqlite3.Connection, table: Table
) -> Iterator[tuple[tuple[Any, ...], tuple[str, ...], dict[str, int]]]:
    """Yield for each row and unique key: the key's values, its columns, and the row's non-key integers."""
    if not table.integers:
        return
    for key in table.unique:
        columns = ", ".join(f'"{column}"' for column in (*key, *table.integers))
        for row in connection.execute(f'SELECT {columns} FROM main."{table.name}"').fetchall():
            yield row[: len(key)], key, dict(zip(table.integers, row[len(key) :], strict=True))


def _increase_totals(
    connection: sqlite3.Connection, database: str, chosen: list[Table], before: Totals, copies: int
) -> None:
    """Increase the usage totals by the original servers' usage, once per copy.

    Totals are in rows that do not belong to servers, but whose key (project and user, for example) occurs in rows that
    do.
    """
    groups = {column for table in chosen for column in table.columns} - {"id"}
    for table in _list_tables(connection):
        if table in chosen:
            continue
        for values, key, integers in _iter_integers(connection, table):
            named = set(key) - {"slot"}  # some totals are kept in several parts
            if not named or not named <= groups:
                continue
            old = before.get((database, table.name, values), {})
            for column, value in integers.items():
                if value and value != old.get(column, 0):
                    where = " AND ".join(f'"{key_column}" = ?' for key_column in key)
                    grown = (value - (old.get(column) or 0)) * copies
                    connection.execute(
                        f'UPDATE main."{table.name}" SET "{column}" = "{column}" + ? WHERE {where}', (grown, *values)
                    )
