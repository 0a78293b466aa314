"""Add the columns with which a restored database is noticed, and the guests that its records do not explain."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql.types import Json, Timestamp

revision = "0017"
down_revision = "0016"


def upgrade() -> None:
    op.add_column("agents", sa.Column("beat", sa.BigInteger(), nullable=False, server_default="0"))
    op.add_column("agents", sa.Column("witness_count", sa.Integer(), nullable=True))
    op.add_column("agents", sa.Column("restored_at", Timestamp, nullable=True))
    op.add_column("agents", sa.Column("unchecked", sa.Boolean(), nullable=False, server_default=sa.false()))
    op.create_table(
        "stray_guests",
        sa.Column("guest_uuid", sa.String(length=36), nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("display_name", sa.String(length=255), nullable=False),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("volumes", Json, nullable=False),
        sa.Column("offloaded", sa.Boolean(), nullable=False),
        sa.PrimaryKeyConstraint("guest_uuid", "host", name=op.f("pk_stray_guests")),
    )
