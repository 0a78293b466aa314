"""Tells whether a Placement database is the one behind a Placement API, and not an unused or outdated copy."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.clients.placement import HttpPlacement
from kilonova.placement.store.schema import resource_providers
from kilonova.sql.engine import Database

_GENERATIONS = sa.select(resource_providers.c.uuid, resource_providers.c.generation)


def is_served_by(database: Database, placement: HttpPlacement) -> bool:
    """Return whether the API shows the database's providers, with their generations.

    Each claim changes a generation. The database is read before and after the API, so concurrent changes do not count.
    """
    before = read_generations(database)
    shown = {row["uuid"]: row["generation"] for row in placement.list_providers()}
    after = read_generations(database)
    lasting = before.keys() & after.keys()
    return shown.keys() <= before.keys() | after.keys() and all(
        uuid in shown and before[uuid] <= shown[uuid] <= after[uuid] for uuid in lasting
    )


def read_generations(database: Database) -> dict[str, int]:
    """Return the generations of the database's providers, by UUID."""
    with database.read() as connection:
        return {row.uuid: row.generation for row in connection.execute(_GENERATIONS)}
