"""Add indexes for filtering lists of limits, projects and users."""

from __future__ import annotations

from alembic import op

revision = "0002"
down_revision = "0001"

_NEW = {
    "identity_limits": ("project_id",),
    "identity_projects": ("name",),
    "identity_users": ("name",),
}  # fmt: skip


def upgrade() -> None:
    for table, columns in _NEW.items():
        for column in columns:
            op.create_index(f"{table}_{column}", table, [column, "id"])
