"""Queries of the top-level message broker's transport URL, for conductors of cells with their own broker."""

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


def get_transport_url(db: Database) -> str | None:
    """Return the published transport URL, or None if no top-level service has started yet."""
    with db.read() as connection:
        url = connection.execute(_READ).scalar()
    return None if url is None else str(url)


def publish_transport_url(db: Database, url: str) -> None:
    """Store the top-level transport URL in the API database, unless it is unchanged."""
    if get_transport_url(db) == url:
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
