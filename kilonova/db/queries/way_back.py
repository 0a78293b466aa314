"""Queries of the way back to Nova after a takeover."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.db.api_schema import host_mappings, takeover, way_back
from kilonova.db.queries.takeover import EXPORTED
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

KEPT: Final = "kept"
"""The API refuses what an export cannot convert."""
GIVEN_UP: Final = "given_up"

_CACHE_SECONDS: Final = 1.0
_READ = sa.select(way_back.c.state, way_back.c.frozen, way_back.c.service_version, way_back.c.baseline)
_INSERT = way_back.insert()
_UPDATE = way_back.update()
_ORIGIN = sa.select(
    sa.select(takeover.c.phase).scalar_subquery().label("phase"),
    sa.select(host_mappings.c.id).limit(1).scalar_subquery().label("host"),
)


@dataclass(frozen=True, slots=True)
class WayBack:
    """The row of `way_back`. The defaults stand for a missing row. Only the cache sets `is_taken`, after an export."""

    state: str | None = None
    frozen: bool = False
    service_version: int | None = None
    baseline: str | None = None
    is_taken: bool = False


def get(api: Database) -> WayBack:
    """Return the stored state."""
    with api.read() as connection:
        return WayBack(*connection.execute(_READ).first() or ())


def update(connection: Connection, **values: Any) -> None:
    """Store some fields of `WayBack`."""
    if connection.execute(_READ).first():
        connection.execute(_UPDATE, values)
    else:
        connection.execute(_INSERT, {"id": 1, **values})


class WayBackCache:
    """The state as of a second ago. Once a cloud has hosts that were not imported, it is never read again."""

    def __init__(self, api: Database | None = None) -> None:
        self._api, self._value, self._expires_at = api, WayBack(), 0.0

    def get(self) -> WayBack:
        """Return the state."""
        if (api := self._api) is not None and clock.monotonic() >= self._expires_at:
            with api.read() as connection:
                origin = connection.execute(_ORIGIN).one()
            if origin.phase is not None:
                self._value = replace(get(api), is_taken=origin.phase == EXPORTED)
            elif origin.host is not None:
                self._api = None
            self._expires_at = clock.monotonic() + _CACHE_SECONDS
        return self._value
