"""Add the guests that a takeover from Nova has set aside, and the names that Nova has given to ephemeral disks."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0015"
down_revision = "0014"


def upgrade() -> None:
    op.create_table(
        "set_aside_guests",
        sa.Column("id", sa.Integer(), autoincrement=True, nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("guest_uuid", types.Uuid, nullable=False),
        sa.Column("reason", types.LongText, nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_set_aside_guests")),
        sa.UniqueConstraint("guest_uuid", "host", name="set_aside_guests_guest"),
    )
    op.add_column("block_device_mapping", sa.Column("file_name", sa.String(length=32), nullable=True))
