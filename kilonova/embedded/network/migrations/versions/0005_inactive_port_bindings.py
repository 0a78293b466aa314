"""Add the `inactive_port_bindings` table for ports with bindings on several hosts."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0005"
down_revision = "0004"


def upgrade() -> None:
    op.create_table(
        "inactive_port_bindings",
        sa.Column("port_id", types.Uuid, nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("vnic_type", sa.String(length=64), nullable=False),
        sa.Column("profile", types.Json, nullable=False),
        sa.ForeignKeyConstraint(["port_id"], ["ports.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("port_id", "host"),
    )
