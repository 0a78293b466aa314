"""Add the `archived_rows` table, the archive of deleted servers."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0005"
down_revision = "0004"


def upgrade() -> None:
    op.create_table(
        "archived_rows",
        sa.Column("id", types.BigId, autoincrement=True, nullable=False),
        sa.Column("instance_uuid", types.Uuid, nullable=False),
        sa.Column("deleted_at", types.Timestamp, nullable=False),
        sa.Column("table_name", sa.String(length=64), nullable=False),
        sa.Column("record", types.LongText, nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_archived_rows")),
    )
    with op.batch_alter_table("archived_rows", schema=None) as batch_op:
        batch_op.create_index(batch_op.f("ix_archived_rows_deleted_at"), ["deleted_at"], unique=False)
        batch_op.create_index(batch_op.f("ix_archived_rows_instance_uuid"), ["instance_uuid"], unique=False)
