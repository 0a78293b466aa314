"""Database tables of the embedded volume service. Sizes are in GiB."""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa

from kilonova.embedded.database_access import Rows
from kilonova.embedded.list_queries import index_for_lists
from kilonova.embedded.project_usage import ONE, ProjectUsage, define_usage_table
from kilonova.sql.types import Json, Timestamp, Uuid

METADATA = sa.MetaData()


def _define_table(name: str, *columns: Any) -> sa.Table:
    return sa.Table(
        name,
        METADATA,
        sa.Column("id", Uuid, primary_key=True),
        sa.Column("created_at", Timestamp, nullable=False),
        sa.Column("updated_at", Timestamp),
        *columns,
    )


def _define_owned_table(name: str, *columns: Any) -> sa.Table:
    return _define_table(
        name,
        sa.Column("project_id", sa.String(255), nullable=False),
        sa.Column("user_id", sa.String(255), nullable=False),
        sa.Column("name", sa.String(255)),
        sa.Column("description", sa.String(255)),
        sa.Column("status", sa.String(32), nullable=False),
        sa.Column("size", sa.Integer, nullable=False),
        sa.Column("metadata", Json, nullable=False),
        *columns,
    )


TYPES = _define_table(
    "volume_types",
    sa.Column("name", sa.String(255), nullable=False, unique=True),
    sa.Column("description", sa.String(255)),
    sa.Column("is_public", sa.Boolean, nullable=False),
    sa.Column("extra_specs", Json, nullable=False),
    sa.Column("encryption", Json),
)
TYPE_ACCESS = sa.Table(
    "volume_type_access",
    METADATA,
    sa.Column("volume_type_id", Uuid, sa.ForeignKey("volume_types.id", ondelete="CASCADE"), primary_key=True),
    sa.Column("project_id", sa.String(255), primary_key=True),
)
VOLUMES = _define_owned_table(
    "volumes",
    sa.Column("type_id", Uuid, sa.ForeignKey("volume_types.id", ondelete="RESTRICT"), nullable=False),
    sa.Column("availability_zone", sa.String(255), nullable=False),
    sa.Column("bootable", sa.Boolean, nullable=False),
    sa.Column("multiattach", sa.Boolean, nullable=False),
    sa.Column("readonly", sa.Boolean),
    sa.Column("snapshot_id", Uuid),
    sa.Column("source_volid", Uuid),
    sa.Column("image_metadata", Json),
    sa.Column("host", sa.String(255)),
    sa.Column("migration_status", sa.String(64)),
    sa.Column("name_id", Uuid),
)
SNAPSHOTS = _define_owned_table(
    "snapshots",
    sa.Column("volume_id", Uuid, sa.ForeignKey("volumes.id", ondelete="RESTRICT"), nullable=False),
    sa.Column("progress", sa.String(255)),
    sa.Column("image_metadata", Json),  # those of the volume at that time; null before revision 0009
)
ATTACHMENTS = _define_table(
    "attachments",
    sa.Column("volume_id", Uuid, sa.ForeignKey("volumes.id", ondelete="RESTRICT"), nullable=False),
    sa.Column("project_id", sa.String(255), nullable=False),
    sa.Column("instance_uuid", Uuid),
    sa.Column("status", sa.String(32), nullable=False),
    sa.Column("attach_mode", sa.String(8), nullable=False),
    sa.Column("mountpoint", sa.String(255)),
    sa.Column("attached_host", sa.String(255)),
    sa.Column("connector", Json),
    sa.Column("attached_at", Timestamp),
)
for _listed in (VOLUMES, SNAPSHOTS, ATTACHMENTS):
    index_for_lists(_listed)
QUOTAS = sa.Table(
    "quotas",
    METADATA,
    sa.Column("project_id", sa.String(255), primary_key=True),
    sa.Column("limits", Json, nullable=False),
)
QUOTA_CLASSES = sa.Table(
    "quota_classes",
    METADATA,
    sa.Column("name", sa.String(255), primary_key=True),
    sa.Column("limits", Json, nullable=False),
)
JOBS = sa.Table(
    "volume_jobs",
    METADATA,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("kind", sa.String(16), nullable=False),
    sa.Column("subject", Uuid, nullable=False),
    sa.Column("source", sa.String(255)),
    sa.Column("target", sa.String(255), nullable=False),
)
USAGE = ProjectUsage(
    define_usage_table(METADATA),
    {VOLUMES: {"volumes": ONE, "gigabytes": "size"}, SNAPSHOTS: {"snapshots": ONE, "gigabytes": "size"}},
)
"""The resources that quotas limit. As in Cinder, snapshots count towards the gigabytes."""

types = Rows(TYPES)
type_access = Rows(TYPE_ACCESS, key="volume_type_id")
volumes = Rows(VOLUMES, usage=USAGE)
snapshots = Rows(SNAPSHOTS, usage=USAGE)
attachments = Rows(ATTACHMENTS)
jobs = Rows(JOBS)
quotas = Rows(QUOTAS, key="project_id")
quota_classes = Rows(QUOTA_CLASSES, key="name")
