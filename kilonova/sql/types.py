"""Column types with the same range and meaning on every database."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import mysql, sqlite

from kilonova.core import json

Timestamp = sa.DateTime().with_variant(mysql.DATETIME(fsp=6), "mysql", "mariadb")
"""Naive UTC with microseconds."""

LongText = sa.Text().with_variant(mysql.MEDIUMTEXT(), "mysql", "mariadb")
"""Text up to 16 MiB: user data, request specs, journals."""


def _parse(text: Any) -> Any:
    return None if text is None else json.loads(text) if isinstance(text, str | bytes) else text


class _SqliteJson(sqlite.JSON):
    """JSON with a faster result processor: SQLAlchemy's own takes a fifth of the time of a server list.

    SQLite gives the column numeric affinity, so a JSON number is returned as a number and not as text.
    """

    def result_processor(self, dialect: object, coltype: object) -> Callable[[Any], Any]:
        return _parse


Json = sa.JSON().with_variant(_SqliteJson(), "sqlite")
"""A JSON document."""

Uuid = sa.String(36)
"""A UUID in lower case with hyphens."""

BigId = sa.BigInteger().with_variant(sa.Integer(), "sqlite")
"""A 64-bit auto-increment key (SQLite auto-increments only INTEGER, which has 64 bits there)."""


def restrict_to_dialects(index: sa.Index, dialects: tuple[str, ...]) -> None:
    """Restrict an index, so that it is created only on databases of these dialects."""
    index.ddl_if(dialect=dialects)  # type: ignore[arg-type]  # a tuple is documented
    index.info["dialects"] = dialects


def exists_in_dialect(item: Any, dialect: str) -> bool:
    """Return whether a schema item is created on this dialect: False for an index restricted to other dialects."""
    return not isinstance(item, sa.Index) or dialect in item.info.get("dialects", (dialect,))


def new_metadata() -> sa.MetaData:
    """Return a MetaData that names all constraints, because a migration can only change named ones."""
    return sa.MetaData(
        naming_convention={
            "ix": "ix_%(column_0_label)s",
            "uq": "uq_%(table_name)s_%(column_0_N_name)s",
            "fk": "fk_%(table_name)s_%(column_0_N_name)s",
            "pk": "pk_%(table_name)s",
        }
    )
