"""Add the `quota_usages` table and populate it from the instance mappings."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0005"
down_revision = "0004"


def upgrade() -> None:
    op.create_table(
        "quota_usages",
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("user_id", sa.String(length=255), nullable=False),
        sa.Column("instances", sa.Integer(), nullable=False),
        sa.Column("cores", sa.Integer(), nullable=False),
        sa.Column("ram", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint("project_id", "user_id", name=op.f("pk_quota_usages")),
    )
    op.execute(
        "INSERT INTO quota_usages (project_id, user_id, instances, cores, ram) "
        "SELECT project_id, user_id, COUNT(*), SUM(vcpus), SUM(memory_mb) FROM instance_mappings "
        "WHERE queued_for_delete = false GROUP BY project_id, user_id"
    )
    op.execute(  # the per-project totals
        "INSERT INTO quota_usages (project_id, user_id, instances, cores, ram) "
        "SELECT project_id, '', SUM(instances), SUM(cores), SUM(ram) FROM quota_usages GROUP BY project_id"
    )
