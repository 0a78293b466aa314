"""Creates the databases and the tables that an import fills, and registers a cell for each of Nova's."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, NamedTuple

from kilonova.cells import registry
from kilonova.cells.cell_databases import CELL0
from kilonova.cells.cell_urls import ConfiguredUrls
from kilonova.db import schema_sync
from kilonova.db.queries import cell_mappings
from kilonova.sql import migrate, provisioning, urls
from kilonova.sql.connectivity import translate_errors
from kilonova.sql.engine import Database
from kilonova.takeover import target
from kilonova.takeover.problems import TakeoverRefused
from kilonova.takeover.source import NovaSource, get_cell_name


class NewCell(NamedTuple):
    """A cell to register, with the URLs of its database and its broker."""

    name: str
    database: str
    transport: str


def has_tables(url: str) -> bool:
    """Return whether a database exists and has a schema. Raises DatabaseUnreachable and DatabaseRejected."""
    if not provisioning.exists(url):
        return False
    with _open(url) as database:
        return migrate.get_revision(database) not in (None, migrate.INCOMPLETE)


def ensure_tables(url: str, prepare: Callable[[Database], None]) -> None:
    """Create a database and its tables if they are missing. Existing tables are never upgraded."""
    if not has_tables(url):
        provisioning.create(url)
        with _open(url) as database:
            prepare(database)


@contextmanager
def _open(url: str) -> Iterator[Database]:
    database = Database(url, synchronous="full")
    try:
        with translate_errors(database):
            yield database
    finally:
        database.dispose()


def plan(source: NovaSource, registered: Sequence[Any], ours: ConfiguredUrls, theirs: ConfiguredUrls) -> list[NewCell]:
    """Return the cells that Kilonova lacks. Raises TakeoverRefused.

    One gets the URLs of Kilonova's file. The others get these with their names appended.
    """
    names = {get_cell_name(row._mapping) for row in registered}
    cells, taken = (
        [cell for cell in source.cells if cell.uuid != CELL0],
        [row for row in registered if row.uuid != CELL0],
    )
    missing = [] if len(cells) == len(taken) == 1 else [cell for cell in cells if cell.name not in names]
    main = None if taken else max(missing, key=lambda cell: cell.is_configured, default=None)
    missing += [cell for cell in source.cells if cell.uuid == CELL0 and cell.name not in names]
    if missing and not (ours.database and ours.transport):
        raise TakeoverRefused(reason="Kilonova's file needs [database] connection and [DEFAULT] transport_url.")
    planned = []
    for cell in missing:
        ending = "" if cell is main else "_" + re.sub(r"\W", "_", cell.name, flags=re.ASCII)
        address, mark, query = str(ours.transport).partition("?")
        transport = f"{address if address.count('/') > 2 else address + '/'}{ending}{mark}{query}"
        planned.append(
            NewCell(
                cell.name,
                urls.derive_url(str(ours.database), ending) if ending else str(ours.database),
                registry.NO_TRANSPORT if cell.uuid == CELL0 else transport if ending else str(ours.transport),
            )
        )
    target.check_brokers(source, [cell.transport for cell in planned if cell.name != "cell0"], ours, theirs)
    if used := [cell.database for cell in planned if target.locate(cell.database) in target.list_locations(source)]:
        name = urls.mask_password(urls.parse(used[0]))
        raise TakeoverRefused(reason=f"{name} is a database of Nova. Change [database] in Kilonova's file.")
    return planned


def is_due(source: NovaSource, api: Database, ours: ConfiguredUrls, theirs: ConfiguredUrls) -> bool:
    """Return whether `create` would add a cell or its tables. Raises what that does."""
    registered = cell_mappings.list_all(api)
    addresses = (ours.show_database_url(row.database_connection) for row in registered)
    return bool(plan(source, registered, ours, theirs)) or not all(map(has_tables, addresses))


def create(source: NovaSource, api: Database, ours: ConfiguredUrls, theirs: ConfiguredUrls) -> list[NewCell]:
    """Register the missing cells before the first pass, and return them. Each cell gets the tables that it lacks.

    Raises TakeoverRefused, and the errors of the databases.
    """
    if not target.check_api(api):
        return []
    registered = cell_mappings.list_all(api)
    planned = plan(source, registered, ours, theirs)
    existing = [ours.show_database_url(row.database_connection) for row in registered]
    for url in (*existing, *(cell.database for cell in planned)):
        ensure_tables(url, schema_sync.prepare_cell)
        with _open(url) as opened:
            schema_sync.require_cell(opened)
    for name, database, transport in planned:
        if transport == registry.NO_TRANSPORT:
            registry.map_cell0(api, database, ours)
        else:
            registry.create(api, name=name, transport_url=transport, database_connection=database, configured=ours)
    return planned
