"""Add the table with the state of the way back to Nova."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0010"
down_revision = "0009"


def upgrade() -> None:
    op.create_table(
        "way_back",
        sa.Column("id", sa.Integer(), autoincrement=False, nullable=False),
        sa.Column("state", sa.String(length=16), nullable=True),
        sa.Column("frozen", sa.Boolean(), nullable=False),
        sa.Column("service_version", sa.Integer(), nullable=True),
        sa.Column("baseline", types.LongText, nullable=True),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_way_back")),
    )
