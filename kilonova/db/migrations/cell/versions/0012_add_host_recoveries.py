"""Add the table of host recoveries."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0012"
down_revision = "0011"


def upgrade() -> None:
    op.create_table(
        "host_recoveries",
        sa.Column("id", sa.Integer(), autoincrement=True, nullable=False),
        sa.Column("uuid", types.Uuid, nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("last_heartbeat", types.Timestamp, nullable=False),
        sa.Column("agent_epoch", sa.BigInteger(), nullable=False),
        sa.Column("status", sa.String(length=16), nullable=False),
        sa.Column("events", types.LongText, nullable=False),
        sa.Column("batch", types.Uuid, nullable=True),
        sa.Column("owner", sa.String(length=255), nullable=True),
        sa.Column("attempted_at", types.Timestamp, nullable=True),
        sa.Column("responds", sa.Boolean(), nullable=True),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=True),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_host_recoveries")),
        sa.UniqueConstraint("uuid", name=op.f("uq_host_recoveries_uuid")),
        sa.UniqueConstraint("host", "last_heartbeat", name="host_recoveries_host_heartbeat"),
    )
    with op.batch_alter_table("host_recoveries", schema=None) as batch_op:
        batch_op.create_index(batch_op.f("ix_host_recoveries_status"), ["status"], unique=False)
