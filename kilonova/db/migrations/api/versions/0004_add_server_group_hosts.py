"""Add the table that records the hosts of server group members."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0004"
down_revision = "0003"


def upgrade() -> None:
    op.create_table(
        "instance_group_host",
        sa.Column("instance_uuid", types.Uuid, nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("group_id", sa.Integer(), nullable=False),
        sa.ForeignKeyConstraint(
            ["group_id"], ["instance_groups.id"], name=op.f("fk_instance_group_host_group_id"), ondelete="CASCADE"
        ),
        sa.PrimaryKeyConstraint("instance_uuid", "host", name=op.f("pk_instance_group_host")),
    )
    with op.batch_alter_table("instance_group_host", schema=None) as batch_op:
        batch_op.create_index(batch_op.f("ix_instance_group_host_group_id"), ["group_id"], unique=False)

    with op.batch_alter_table("instance_groups", schema=None) as batch_op:
        batch_op.add_column(sa.Column("hosts_recorded", sa.Boolean(), nullable=True))
