"""Add the `quota_usages` table and fill it with each project's current usage."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0004"
down_revision = "0003"

_RESOURCES = {
    "network": "networks",
    "subnet": "subnets",
    "port": "ports",
    "router": "routers",
    "floatingip": "floating_ips",
    "security_group": "security_groups",
    "security_group_rule": "security_group_rules",
}


def upgrade() -> None:
    op.create_table(
        "quota_usages",
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("resource", sa.String(length=32), nullable=False),
        sa.Column("used", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint("project_id", "resource"),
    )
    for resource, table in _RESOURCES.items():
        op.execute(
            "INSERT INTO quota_usages (project_id, resource, used) "
            f"SELECT project_id, '{resource}', COUNT(*) FROM {table} WHERE project_id <> '' GROUP BY project_id"
        )
