"""Add the `volume_usages` table of volume I/O counters."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0006"
down_revision = "0005"


def upgrade() -> None:
    op.create_table(
        "volume_usages",
        sa.Column("instance_uuid", types.Uuid, nullable=False),
        sa.Column("volume_id", types.Uuid, nullable=False),
        sa.Column("refreshed_at", types.Timestamp, nullable=False),
        sa.Column("reads", sa.BigInteger(), nullable=False),
        sa.Column("read_bytes", sa.BigInteger(), nullable=False),
        sa.Column("writes", sa.BigInteger(), nullable=False),
        sa.Column("write_bytes", sa.BigInteger(), nullable=False),
        sa.Column("guest_reads", sa.BigInteger(), nullable=False),
        sa.Column("guest_read_bytes", sa.BigInteger(), nullable=False),
        sa.Column("guest_writes", sa.BigInteger(), nullable=False),
        sa.Column("guest_write_bytes", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint("instance_uuid", "volume_id", name=op.f("pk_volume_usages")),
    )
    with op.batch_alter_table("volume_usages", schema=None) as batch_op:
        batch_op.create_index(batch_op.f("ix_volume_usages_refreshed_at"), ["refreshed_at"], unique=False)
