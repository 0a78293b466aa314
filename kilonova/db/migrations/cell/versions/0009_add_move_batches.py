"""Add the `move_batches` table for batch migrations, such as the drain of a host."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0009"
down_revision = "0008"


def upgrade() -> None:
    op.create_table(
        "move_batches",
        sa.Column("id", sa.Integer(), autoincrement=True, nullable=False),
        sa.Column("uuid", types.Uuid, nullable=False),
        sa.Column("kind", sa.String(length=16), nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("status", sa.String(length=16), nullable=False),
        sa.Column("parallel", sa.Integer(), nullable=False),
        sa.Column("servers", types.LongText, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=True),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_move_batches")),
        sa.UniqueConstraint("uuid", name=op.f("uq_move_batches_uuid")),
    )
    with op.batch_alter_table("move_batches", schema=None) as batch_op:
        batch_op.create_index(batch_op.f("ix_move_batches_host"), ["host"], unique=False)
