"""Add the owners of hosts and servers, for a cloud that Kilonova shares with Nova."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0016"
down_revision = "0015"


def upgrade() -> None:
    for table in ("instances", "services"):
        op.add_column(table, sa.Column("owner", sa.String(length=16), nullable=True))
