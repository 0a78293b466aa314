"""Add the release of Kilonova that a conductor or scheduler runs to its service record."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0013"
down_revision = "0012"


def upgrade() -> None:
    op.add_column("services", sa.Column("kilonova_release", sa.String(length=64), nullable=True))
