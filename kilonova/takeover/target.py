"""Checks that Kilonova's databases may receive an import from Nova, and pairs their cells with Nova's."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import sqlalchemy as sa

from kilonova.bus.transport_url import parse_location
from kilonova.cells.cell_databases import CELL0, Cells
from kilonova.cells.cell_urls import ConfiguredUrls
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import cell_mappings, takeover
from kilonova.db.schema_sync import require_cell
from kilonova.sql import urls
from kilonova.sql.connectivity import translate_errors
from kilonova.sql.engine import Database
from kilonova.takeover import records, way_back
from kilonova.takeover.importing.importer import Target
from kilonova.takeover.importing.settings_import import API_TABLES
from kilonova.takeover.problems import TakeoverRefused
from kilonova.takeover.rows import Row
from kilonova.takeover.source import NovaSource, get_cell_name

NO_COPY: Final = "There is no copy. Run `kilonova import nova` first."


def prepare(source: NovaSource, cells: Cells, ours: ConfiguredUrls, theirs: ConfiguredUrls) -> Target:
    """Mark Kilonova's databases as a copy of Nova's. Raises what `check` does."""
    is_new, found = takeover.get_phase(cells.api) is None, check(source, cells, ours, theirs)
    records.prepare(cells.api)
    with cells.api.write() as connection:
        if is_new:
            takeover.set_phase(connection, takeover.COPYING)
            way_back.begin(connection)
        records.write_fact(
            connection, records.SOURCES, {"cells": found.cell_uuids, "locations": list_locations(source)}
        )
    return found


def check(source: NovaSource, cells: Cells, ours: ConfiguredUrls, theirs: ConfiguredUrls) -> Target:
    """Check that Kilonova's databases may receive a pass. Raises TakeoverRefused, and the errors of `require_cell`.

    ours, theirs: the URLs in the configuration files of Kilonova and Nova.
    """
    is_new, registered = check_api(cells.api), cell_mappings.list_all(cells.api)
    pairs = pair_cells([cell.mapping for cell in source.cells], [row._mapping for row in registered], "Kilonova")
    check_brokers(source, [row.transport_url for row in registered if row.uuid != CELL0], ours, theirs)
    for cell in cells.list_all():
        with translate_errors(cell.database):
            require_cell(cell.database)
            if is_new:
                _require_empty(cell.database, cell_schema.metadata, ("instances", "services"))
    known = records.read_fact(cells.api, records.SOURCES)
    if known and known["cells"] != pairs:
        raise TakeoverRefused(
            reason="Kilonova's databases are a copy of another Nova, or its cells have changed. Use new databases."
        )
    return Target(cells, pairs)


def check_api(api: Database) -> bool:
    """Return whether no pass has begun. Raises TakeoverRefused if the API database may not receive one."""
    phase = takeover.get_phase(api)
    if phase == takeover.SHARED:
        raise TakeoverRefused(reason="The cloud is shared with Nova, and Kilonova's API keeps the copy up to date.")
    if phase not in (None, takeover.COPYING):
        raise TakeoverRefused(
            reason="The switch has been made, and another pass would undo all that has happened since. To start"
            " again, use new databases."
        )
    if phase is None:
        _require_empty(api, api_schema.metadata, (*API_TABLES, "instance_mappings"))
    return phase is None


def list_locations(source: NovaSource) -> list[str]:
    """Return where Nova's databases are, the API database first."""
    return [
        locate(database.connection.engine.url) for database in (source.api, *(cell.database for cell in source.cells))
    ]


def locate(url: sa.URL | str) -> str:
    """Return the server and the name of a database, which are the same for all its users."""
    parsed = urls.parse(url) if isinstance(url, str) else url
    return f"{parsed.host or ''}:{parsed.port or ''}/{parsed.database}"


def pair_cells(sources: Sequence[Row], targets: Sequence[Row], product: str) -> dict[str, str]:
    """Return the UUID of each cell's counterpart: that of the same name, or the only one. Raises TakeoverRefused."""
    by_name = {get_cell_name(row): row["uuid"] for row in targets}
    ordinary = [[row for row in rows if row["uuid"] != CELL0] for rows in (sources, targets)]
    if len(ordinary[0]) == len(ordinary[1]) == 1:
        by_name[get_cell_name(ordinary[0][0])] = ordinary[1][0]["uuid"]
    names = [get_cell_name(row) for row in sources]
    if len(set(names)) < len(names):
        raise TakeoverRefused(reason="Two cells have the same name. Rename one with `cell_v2 update_cell`.")
    if missing := [name for name in names if name not in by_name]:
        command = "map_cell0" if missing[0] == "cell0" else f"create_cell --name {missing[0]}"
        program = "kilonova cell" if product == "Kilonova" else "nova-manage cell_v2"
        raise TakeoverRefused(
            reason=f"{product} has no cell {missing[0]}. Register it with `{program} {command}`, and run `db sync`"
            " again."
        )
    return {row["uuid"]: by_name[name] for row, name in zip(sources, names, strict=True)}


def check_brokers(source: NovaSource, of_cells: Sequence[str], ours: ConfiguredUrls, theirs: ConfiguredUrls) -> None:
    """Raise TakeoverRefused if Kilonova's transport URL, or one of its cells', is one of Nova's."""
    used = [
        theirs.transport,
        *(
            theirs.show_transport_url(cell.mapping["transport_url"] or "")
            for cell in source.cells
            if cell.uuid != CELL0
        ),
    ]
    wanted = [ours.transport, *map(ours.show_transport_url, of_cells)]
    if {parse_location(url) for url in used if url} & {parse_location(url) for url in wanted if url}:
        raise TakeoverRefused(
            reason="Kilonova's transport_url names a virtual host of the broker that Nova uses. Their messages"
            " differ: give Kilonova its own."
        )


def _require_empty(database: Database, metadata: sa.MetaData, tables: Sequence[str]) -> None:
    with database.connect_for_inspection() as connection:
        for name in tables:
            if connection.execute(metadata.tables[name].select().limit(1)).first():
                masked = urls.mask_password(database.url)
                raise TakeoverRefused(
                    reason=f"The database {masked} has rows in {name}, which an import would delete. Use new"
                    " databases, and start no conductor or scheduler on them."
                )
