"""The guests that the records do not explain: their server is in no database, or on another host."""

import sqlalchemy as sa

from kilonova.db.cell_schema.metadata import metadata
from kilonova.sql.types import Json, Uuid

stray_guests = sa.Table(
    "stray_guests",
    metadata,
    sa.Column("guest_uuid", Uuid, primary_key=True),
    sa.Column("host", sa.String(255), primary_key=True),
    sa.Column("display_name", sa.String(255), nullable=False),
    sa.Column("project_id", sa.String(255), nullable=False),
    sa.Column("volumes", Json, nullable=False),  # ids
    sa.Column("offloaded", sa.Boolean, nullable=False),  # the host has only the record of a shelved server
)
