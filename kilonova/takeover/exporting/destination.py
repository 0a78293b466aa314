"""Writes a database whose tables OpenStack's own tools have made, for an export or for a host that is handed back."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

import sqlalchemy as sa

from kilonova.sql import external_database
from kilonova.sql.error_kinds import format_error
from kilonova.sql.urls import mask_password
from kilonova.takeover.exporting import column_limits, unique_keys
from kilonova.takeover.exporting.column_limits import TextLimits
from kilonova.takeover.problems import Obstacle, Repair, Report, TakeoverRefused
from kilonova.takeover.rows import Row, advance_sequences

SUBJECT: Final = "subject"
"""The key of a row that says to what it belongs, if its columns do not."""
CHANGE_IT: Final = "Change or delete it through Kilonova's API."

_JSON_COLUMNS: Final = frozenset((
    "connection_info", "cpu_info", "device_metadata", "extra_info", "flavor", "keypairs", "network_info",
    "numa_topology", "pci_requests", "resources", "rules", "spec", "supported_instances", "trusted_certs", "vcpu_model",
))  # fmt: skip
_API_LENGTHS: Final = {"tags": ("tag", 60)}
"""Columns that are wider than the values which Nova's API can address."""
_SUBJECTS: Final = {
    "aggregates": "aggregate {uuid}",
    "compute_nodes": "host {host}",
    "flavors": "flavor {flavorid}",
    "host_mappings": "host {host}",
    "instance_groups": "server group {uuid}",
    "instances": "server {uuid}",
    "key_pairs": "key pair {name} of user {user_id}",
    "project_user_quotas": "quota of user {user_id} in project {project_id}",
    "quota_classes": "quota class {class_name}",
    "quotas": "quota of project {project_id}",
    "resource_providers": "resource provider {uuid}",
    "services": "host {host}",
    "tags": "server {resource_id}",
    "task_log": "host {host}",
}


def describe_row(table: str, row: Row) -> str:
    """Return what a row belongs to, as the subject of a conversion or an obstacle."""
    if table in _SUBJECTS:
        return _SUBJECTS[table].format_map(row)
    return row.get(SUBJECT) or (f"server {row['instance_uuid']}" if row.get("instance_uuid") else f"a row of {table}")


class Destination:
    """A transaction with the definitions of its tables. Methods raise DatabaseUnreachable and DatabaseRejected.

    report: gets the conversions, and an obstacle for each row that cannot be stored.
    """

    def __init__(self, connection: sa.Connection, tables: Mapping[str, sa.Table], report: Report) -> None:
        self.connection, self.tables, self.report = connection, tables, report
        with external_database.translate_errors(connection.engine.url):
            if connection.dialect.name == "sqlite":  # its driver begins none for a savepoint, which would then commit
                connection.exec_driver_sql("BEGIN")
            self.limits = column_limits.read_limits(connection, tables)
        for name in _API_LENGTHS.keys() & tables.keys():
            column, length = _API_LENGTHS[name]
            self.limits[name][column] = replace(self.limits[name][column], characters=length)
        self._resolvers = {
            (name, key): unique_keys.KeyResolver(key, self.limits[name], partial(self.fetch_sort_keys, name))
            for name in unique_keys.KEYS.keys() & tables.keys()
            for key in unique_keys.KEYS[name]
        }

    def require_empty(self, names: Iterable[str], *, is_repeated: bool = False) -> None:
        """Raise TakeoverRefused if one of the tables has a row. is_repeated: the cloud has been given back."""
        advice = "The cloud has been given back already." if is_repeated else "Create them anew."
        for name in names:
            if self.connection.execute(self.tables[name].select().limit(1)).first():
                raise TakeoverRefused(
                    reason=f"The database {mask_password(self.connection.engine.url)} has rows in {name}. An export"
                    f" fills only new databases, on which no service has run. {advice}"
                )

    def fetch_sort_keys(self, table: str, column: str, texts: Collection[str]) -> dict[str, str]:
        """Return a key for each text that the column can store. Texts that it takes for equal have the same."""
        with external_database.translate_errors(self.connection.engine.url):
            limits = self.limits[table].get(column, TextLimits())
            return column_limits.fetch_sort_keys(self.connection, limits, texts)

    def insert(self, name: str, rows: Sequence[Row]) -> list[Row]:
        """Insert the values of the rows for which the table has a column, converted as needed, and return them."""
        pairs = self.convert(name, rows)
        with external_database.translate_errors(self.connection.engine.url):
            self._write(self.tables[name], pairs)
        return [fitted for fitted, _ in pairs]

    def convert(self, name: str, rows: Sequence[Row]) -> list[tuple[Row, Row]]:
        """Return the rows that `insert` would write, each with its original."""
        columns = [column.name for column in self.tables[name].columns if any(column.name in row for row in rows)]
        pairs = [(fitted, row) for row in rows if (fitted := self._fit(name, columns, row)) is not None]
        for key in unique_keys.KEYS.get(name, ()) if rows else ():
            pairs = self._resolve(name, key, pairs)
        return pairs

    def finish(self) -> None:
        """Let the database generate ids above the inserted ones."""
        advance_sequences(self.connection, self.tables.values())

    def _fit(self, name: str, columns: Sequence[str], row: Row) -> Row | None:
        fitted: dict[str, Any] = {column: row.get(column) for column in columns}
        if "deleted" in self.tables[name].c:  # Nova reads no row in which it is NULL
            fitted["deleted"] = row.get("deleted") or 0
        for column, limits in self.limits[name].items():
            if not isinstance(value := fitted.get(column), str):
                continue
            if column not in _JSON_COLUMNS:
                fitted[column], changes = limits.fit(value)
                for what in changes:
                    self.report.repairs.append(Repair(describe_row(name, row), what, f"{name}.{column}"))
                continue
            fitted[column] = limits.escape_json(value)
            if not limits.holds(fitted[column]):
                problem = f"Its document is too large for {name}.{column}."
                self.report.obstacles.append(Obstacle(describe_row(name, row), problem, CHANGE_IT))
                return None
        return fitted

    def _resolve(self, name: str, key: unique_keys.UniqueKey, pairs: list[tuple[Row, Row]]) -> list[tuple[Row, Row]]:
        left_out = set()
        changes = self._resolvers[name, key].resolve([row for row, _ in pairs], [row for _, row in pairs])
        for index, value in changes:
            fitted, original = pairs[index]
            detail = f"{name}.{key.column} {original[key.column]!r}"
            if value is None:
                left_out.add(index)
                self.report.repairs.append(Repair(describe_row(name, original), unique_keys.MERGED, detail))
            else:
                fitted[key.column] = value
                detail += f" is now {value!r}"
                self.report.repairs.append(Repair(describe_row(name, original), unique_keys.RENAMED, detail))
        return [pair for index, pair in enumerate(pairs) if index not in left_out]

    def _write(self, table: sa.Table, pairs: Sequence[tuple[Row, Row]]) -> None:
        """Insert rows. If the database refuses them, halve them until each refused row is found."""
        if not pairs:
            return
        try:
            with self.connection.begin_nested():
                self.connection.execute(table.insert(), [fitted for fitted, _ in pairs])
        except (sa.exc.IntegrityError, sa.exc.DataError) as error:
            if len(pairs) == 1:
                problem = f"The table {table.name} refuses its row: {format_error(error)}."
                self.report.obstacles.append(Obstacle(describe_row(table.name, pairs[0][1]), problem, CHANGE_IT))
            else:
                self._write(table, pairs[: len(pairs) // 2])
                self._write(table, pairs[len(pairs) // 2 :])
