"""Add an index of the instance mappings that are not queued for deletion."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0006"
down_revision = "0005"


def upgrade() -> None:
    not_deleted = sa.column("queued_for_delete", sa.Boolean) == sa.false()
    op.create_index(
        "instance_mappings_living", "instance_mappings", ["queued_for_delete", "id"], sqlite_where=not_deleted
    )
