"""Add a `tags` column to every network resource."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0006"
down_revision = "0005"

_TABLES = (
    "floating_ips", "networks", "ports", "qos_policies", "routers", "security_group_rules", "security_groups", "subnets"
)  # fmt: skip


def upgrade() -> None:
    for table in _TABLES:
        op.add_column(table, sa.Column("tags", types.Json, nullable=True))
