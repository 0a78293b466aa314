"""Tables of request specs (permanent) and build requests (deleted once the server has a cell)."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.db.columns import timestamps
from kilonova.sql.types import LongText, Uuid

request_specs = sa.Table(
    "request_specs",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("instance_uuid", Uuid, nullable=False, unique=True),
    sa.Column("spec", LongText, nullable=False),  # core.request_spec.RequestSpec as JSON
    *timestamps(),
)

build_requests = sa.Table(
    "build_requests",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("instance_uuid", Uuid, nullable=False, unique=True),
    sa.Column("project_id", sa.String(255), nullable=False, index=True),
    sa.Column("instance", LongText, nullable=False),  # JSON of the row that `instances` will get
    sa.Column("block_device_mappings", LongText, nullable=False),
    sa.Column("tags", LongText, nullable=False),
    *timestamps(),
)
