"""The guests of Nova that the agent of their host could not adopt. A guest need not have a server."""

import sqlalchemy as sa

from kilonova.db.cell_schema.metadata import metadata
from kilonova.sql.types import LongText, Uuid

set_aside_guests = sa.Table(
    "set_aside_guests",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("host", sa.String(255), nullable=False),
    sa.Column("guest_uuid", Uuid, nullable=False),
    sa.Column("reason", LongText, nullable=False),  # with the remedy
    sa.UniqueConstraint("guest_uuid", "host", name="set_aside_guests_guest"),
)
