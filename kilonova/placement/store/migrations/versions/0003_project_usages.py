"""Add the table `project_usages`, filled with the sums of existing allocations by project."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0003"
down_revision = "0002"

_OWNER = "project_id, user_id, coalesce(consumer_type_id, 0)"
_FILL = """
INSERT INTO project_usages (project_id, user_id, consumer_type_id, class_id, slot, used)
SELECT {owner}, class_id, 0, sum(used) FROM consumers JOIN allocations ON consumer_id = consumers.id
GROUP BY {owner}, class_id
UNION ALL
SELECT {owner}, 0, 0, count(DISTINCT consumers.id) FROM consumers JOIN allocations ON consumer_id = consumers.id
GROUP BY {owner}
"""


def upgrade() -> None:
    op.create_table(
        "project_usages",
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("user_id", sa.String(length=255), nullable=False),
        sa.Column("consumer_type_id", sa.Integer(), autoincrement=False, nullable=False),
        sa.Column("class_id", sa.Integer(), autoincrement=False, nullable=False),
        sa.Column("slot", sa.Integer(), autoincrement=False, nullable=False),
        sa.Column("used", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint(
            "project_id", "user_id", "consumer_type_id", "class_id", "slot", name=op.f("pk_project_usages")
        ),
    )
    op.execute(_FILL.format(owner=_OWNER))
