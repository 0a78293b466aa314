"""The derived (denormalized) tables of the API and cell databases, with their checks and repairs.

`sql.denormalized_table_checks` defines the DerivedTable type.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial

from kilonova.cells import group_hosts
from kilonova.cells.cell_databases import Cells
from kilonova.db.queries import quota_usage
from kilonova.db.queries.listing import server_addresses
from kilonova.sql.connection import Connection
from kilonova.sql.denormalized_table_checks import DerivedTable
from kilonova.sql.engine import Database


def list_api_tables(cells: Cells) -> list[DerivedTable]:
    """Return the API database's denormalized tables, such as group members' hosts, which mirror the cells."""
    return [
        _build_keyed_table("quota_usages", cells.api, _find_projects_with_wrong_usage, quota_usage.repair),
        DerivedTable(
            "instance_group_host", partial(group_hosts.find_differences, cells), partial(group_hosts.apply, cells.api)
        ),
    ]


def list_cell_tables(database: Database) -> list[DerivedTable]:
    """Return the derived tables of a cell's database."""
    return [_build_keyed_table("instance_addresses", database, server_addresses.find_drift, server_addresses.repair)]


def list_all_tables(cells: Cells) -> list[DerivedTable]:
    """Return the derived tables of the API database and of all cells."""
    return [*list_api_tables(cells), *(table for cell in cells for table in list_cell_tables(cell.database))]


def _find_projects_with_wrong_usage(connection: Connection) -> list[str]:
    return sorted({row.project_id for row in quota_usage.find_drift(connection)})


def _build_keyed_table(
    name: str, database: Database, find: Callable[[Connection], list[str]], correct: Callable[[Connection, str], object]
) -> DerivedTable:
    """Build the check and the repair of a denormalized table from two queries.

    find: returns the keys of the wrong rows.
    correct: fixes the rows of one key. Each key gets a short transaction of its own.
    """

    def find_keys() -> list[str]:
        with database.read() as connection:
            return find(connection)

    def repair(keys: Collection[str]) -> None:
        for key in keys:
            with database.write() as connection:
                correct(connection, key)

    return DerivedTable(name, find_keys, repair)
