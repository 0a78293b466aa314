"""The archive table for rows of deleted servers. Only the archive and purge commands use it."""

import sqlalchemy as sa

from kilonova.db.cell_schema.metadata import metadata
from kilonova.sql.types import BigId, LongText, Timestamp, Uuid

archived_rows = sa.Table(
    "archived_rows",
    metadata,
    sa.Column("id", BigId, primary_key=True, autoincrement=True),
    sa.Column("instance_uuid", Uuid, nullable=False, index=True),
    sa.Column("deleted_at", Timestamp, nullable=False, index=True),  # when the server was deleted
    sa.Column("table_name", sa.String(64), nullable=False),
    sa.Column("record", LongText, nullable=False),  # the row as JSON, by column
)
"""One row for each row that a deleted server had in the other tables."""
