"""Add the `tls_port` column to console tokens."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0007"
down_revision = "0006"


def upgrade() -> None:
    with op.batch_alter_table("console_auth_tokens", schema=None) as batch_op:
        batch_op.add_column(sa.Column("tls_port", sa.Integer(), nullable=True))
