"""Stop SQLite from reusing the ids of deleted rows.

SQLite gave the id of a deleted last row to the next row. With AUTOINCREMENT it remembers the highest id of each table,
which requires recreating the table. The other databases never reused ids.
"""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0002"
down_revision = "0001"

_TABLES = ("traits", "resource_classes", "consumer_types", "resource_providers", "consumers", "allocations")
_FORGET = sa.text("DELETE FROM sqlite_sequence WHERE name = 'resource_providers'")
_START = sa.text(
    "INSERT INTO sqlite_sequence (name, seq) SELECT 'resource_providers', max(id)"
    " FROM (SELECT id FROM resource_providers UNION ALL SELECT provider_id FROM changes UNION ALL SELECT 0)"
)
"""The change log knows the ids of deleted providers."""


def upgrade() -> None:
    if op.get_bind().dialect.name != "sqlite":
        return
    for table in _TABLES:
        with op.batch_alter_table(table, recreate="always", table_kwargs={"sqlite_autoincrement": True}):
            pass
    op.execute(_FORGET)
    op.execute(_START)
