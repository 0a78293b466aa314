"""Replace the single-column indexes with composite indexes for paginated lists."""

from __future__ import annotations

from alembic import op

revision = "0002"
down_revision = "0001"

_NEW = {
    "attachments": ("attach_mode", "attached_at", "attached_host", "created_at", "instance_uuid", "mountpoint",
        "project_id", "status", "updated_at", "volume_id"),
    "snapshots": ("created_at", "description", "name", "project_id", "size", "status", "updated_at", "user_id",
        "volume_id"),
    "volumes": ("availability_zone", "bootable", "created_at", "description", "multiattach", "name",
        "project_id", "readonly", "size", "snapshot_id", "source_volid", "status", "type_id", "updated_at",
        "user_id"),
}  # fmt: skip
_OLD = {
    "attachments": ("instance_uuid", "project_id", "volume_id"),
    "snapshots": ("project_id", "volume_id"),
    "volumes": ("project_id", "type_id"),
}  # fmt: skip


def upgrade() -> None:
    for table, columns in _NEW.items():
        for column in columns:
            op.create_index(f"{table}_{column}", table, list(dict.fromkeys((column, "created_at", "id"))))
    # Drop the old indexes last, because foreign keys need an index on MariaDB.
    for table, columns in _OLD.items():
        for column in columns:
            op.drop_index(f"ix_{table}_{column}", table)
