"""Scheduler queries other than host states: compute service versions, and image properties of servers."""

from __future__ import annotations

from collections import Counter

import sqlalchemy as sa

from kilonova.db.cell_schema import instances, services
from kilonova.sql.engine import Database

_PREFIX = "image_"
_lowest = sa.select(sa.func.min(services.c.version)).where(
    services.c.binary == "nova-compute", services.c.deleted == sa.false()
)
_images = sa.select(instances.c.host, instances.c.system_metadata).where(
    instances.c.host.is_not(None), instances.c.deleted == sa.false()
)


def get_min_compute_version(cell: Database) -> int | None:
    """Return the lowest version of the cell's compute services; None if it has none."""
    with cell.read() as connection:
        version = connection.execute(_lowest).scalar()
    return None if version is None else int(version)


def count_image_properties(cell: Database) -> dict[str, Counter[tuple[str, str]]]:
    """Count, for each host, how many of its servers have each image property (name, value)."""
    counts: dict[str, Counter[tuple[str, str]]] = {}
    with cell.read() as connection:
        for host, metadata in connection.execute(_images):
            properties = {key: str(value) for key, value in metadata.items() if key.startswith(_PREFIX)}
            counts.setdefault(host, Counter()).update(
                (key.removeprefix(_PREFIX), value) for key, value in properties.items()
            )
    return counts
