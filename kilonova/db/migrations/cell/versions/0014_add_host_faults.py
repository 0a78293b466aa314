"""Add the fault of a host whose agent still sends heartbeats, and the recoveries that an operator orders for it."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0014"
down_revision = "0013"


def upgrade() -> None:
    op.add_column("services", sa.Column("fault", sa.String(length=32), nullable=True))
    op.add_column("host_recoveries", sa.Column("ordered", sa.Boolean(), nullable=False, server_default=sa.false()))
