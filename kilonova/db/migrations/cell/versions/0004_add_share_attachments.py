"""Add the `share_mapping` table for Manila shares attached to servers."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0004"
down_revision = "0003"


def upgrade() -> None:
    op.create_table(
        "share_mapping",
        sa.Column("id", sa.Integer(), autoincrement=True, nullable=False),
        sa.Column("uuid", types.Uuid, nullable=False),
        sa.Column("instance_uuid", types.Uuid, nullable=False),
        sa.Column("share_id", types.Uuid, nullable=False),
        sa.Column("status", sa.String(length=32), nullable=False),
        sa.Column("tag", sa.String(length=255), nullable=False),
        sa.Column("export_location", types.LongText, nullable=False),
        sa.Column("share_proto", sa.String(length=32), nullable=False),
        sa.Column("access_to", sa.String(length=255), nullable=True),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=True),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_share_mapping")),
        sa.UniqueConstraint("instance_uuid", "share_id", name="share_mapping_share"),
        sa.UniqueConstraint("instance_uuid", "tag", name="share_mapping_tag"),
        sa.UniqueConstraint("uuid", name=op.f("uq_share_mapping_uuid")),
    )
    with op.batch_alter_table("share_mapping", schema=None) as batch_op:
        batch_op.create_index(batch_op.f("ix_share_mapping_share_id"), ["share_id"], unique=False)
