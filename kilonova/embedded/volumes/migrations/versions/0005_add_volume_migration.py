"""Add the `host` and `migration_status` columns to volumes."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0005"
down_revision = "0004"


def upgrade() -> None:
    with op.batch_alter_table("volumes", schema=None) as batch_op:
        batch_op.add_column(sa.Column("host", sa.String(length=255), nullable=True))
        batch_op.add_column(sa.Column("migration_status", sa.String(length=64), nullable=True))
        batch_op.create_index("volumes_host", ["host", "created_at", "id"])
        batch_op.create_index("volumes_migration_status", ["migration_status", "created_at", "id"])
