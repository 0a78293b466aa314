"""Add the parameters for reverting a resize to `migrations`, and an index on its status."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0008"
down_revision = "0007"


def upgrade() -> None:
    with op.batch_alter_table("migrations", schema=None) as batch_op:
        batch_op.add_column(sa.Column("revert", types.Json, nullable=True))
        batch_op.create_index(batch_op.f("ix_migrations_status"), ["status"], unique=False)
