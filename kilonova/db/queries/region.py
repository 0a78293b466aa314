"""The address of the region's message broker, for conductors of cells that have a broker of their own."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.db.api_schema import region
from kilonova.sql.engine import Database

_ROW = 1
_READ = sa.select(region.c.transport_url).where(region.c.id == _ROW)
_CHANGE = (
    region.update()
    .where(region.c.id == _ROW)
    .values(transport_url=sa.bindparam("b_url"), updated_at=sa.bindparam("b_now"))
)


def transport_url(db: Database) -> str | None:
    """Return the published address, or None if no process of the region has been started yet."""
    with db.read() as connection:
        found = connection.execute(_READ).scalar()
    return None if found is None else str(found)


def publish_transport_url(db: Database, url: str) -> None:
    """Publish the address, unless it is published already."""
    if transport_url(db) == url:
        return
    values = {"b_url": url, "b_now": clock.utcnow()}
    try:
        with db.write() as connection:
            if not connection.execute(_CHANGE, values).rowcount:
                row = {"id": _ROW, "transport_url": url, "created_at": clock.utcnow()}
                connection.execute(region.insert(), row)
    except sa.exc.IntegrityError:  # another process has inserted the row at the same time
        with db.write() as connection:
            connection.execute(_CHANGE, values)
