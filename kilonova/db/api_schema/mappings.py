"""Tables of cell mappings, host mappings and instance mappings."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.db.columns import timestamps
from kilonova.sql.types import Uuid

cell_mappings = sa.Table(
    "cell_mappings",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("uuid", Uuid, nullable=False, unique=True),
    sa.Column("name", sa.String(255)),
    sa.Column("transport_url", sa.Text, nullable=False),
    sa.Column("database_connection", sa.Text, nullable=False),
    sa.Column("disabled", sa.Boolean, nullable=False, default=False),
    *timestamps(),
)

host_mappings = sa.Table(
    "host_mappings",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("host", sa.String(255), nullable=False, unique=True),
    sa.Column("cell_uuid", Uuid, sa.ForeignKey("cell_mappings.uuid"), nullable=False, index=True),
    *timestamps(),
)

instance_mappings = sa.Table(
    "instance_mappings",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("instance_uuid", Uuid, nullable=False, unique=True),
    sa.Column("cell_uuid", Uuid),  # NULL until the scheduler has selected a host
    sa.Column("project_id", sa.String(255), nullable=False),
    sa.Column("user_id", sa.String(255), nullable=False),
    sa.Column("queued_for_delete", sa.Boolean, nullable=False, default=False),
    # the server's contribution to `quota_usages`, unless it is queued for deletion
    sa.Column("vcpus", sa.Integer, nullable=False, default=0),
    sa.Column("memory_mb", sa.Integer, nullable=False, default=0),
    *timestamps(),
    sa.Index("instance_mappings_project", "project_id", "queued_for_delete"),
    # For reconcilers. SQLite uses this index for `= false` only, so queries with a better index write `IS false`.
    sa.Index("instance_mappings_living", "queued_for_delete", "id", sqlite_where=sa.text("queued_for_delete = 0")),
)
