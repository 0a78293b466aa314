"""Queries for the migration records of servers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each, search_cells
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core.errors import Invalid, NotFound
from kilonova.db.queries import migrations
from kilonova.db.queries.migrations import Migration


class MigrationMarkerNotFound(Invalid):
    """The pagination marker is not the UUID of any migration."""

    code, message = "marker_not_found", "marker [{marker}] not found"


class MigrationNotFound(NotFound):
    """The server has no live migration in progress with this id."""

    code, message = "migration_not_found", "Server {server} has no live migration {migration} in progress."


def list_page(api: ApiContext, filters: Mapping[str, Any], marker: str | None, limit: int) -> list[Migration]:
    """Return a page of migrations from all cells, newest first. filters: as for the database query.

    Raises MigrationMarkerNotFound.
    """
    after = _find_marker(api, marker.lower()) if marker else None
    merged: list[Migration] = []
    for _, in_cell in read_each(api, lambda connection: migrations.list_page(connection, filters, after, limit)):
        merged += in_cell or ()
    return sorted(merged, key=lambda migration: migration.sort_key, reverse=True)[:limit]


def _find_marker(api: ApiContext, uuid: str) -> Migration:
    for _, migration in search_cells(api, lambda connection: migrations.get(connection, uuid)):
        if migration is not None:
            return migration
    raise MigrationMarkerNotFound(marker=uuid)


def list_in_progress(api: ApiContext, found: FoundServer) -> list[Migration]:
    """Return a server's in-progress live migrations."""
    if found.cell is None:
        return []
    with api.cells.database(found.cell).read() as connection:
        return migrations.list_live_in_progress(connection, found.uuid)


def get_in_progress(api: ApiContext, found: FoundServer, number: str) -> Migration:
    """Return a server's in-progress live migration by its numeric id. Raises MigrationNotFound."""
    for migration in list_in_progress(api, found):
        if str(migration.id) == number:
            return migration
    raise MigrationNotFound(server=found.uuid, migration=number)
