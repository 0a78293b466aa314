"""The table of Manila shares that are attached to servers."""

import sqlalchemy as sa

from kilonova.db.cell_schema.metadata import metadata
from kilonova.db.columns import timestamps
from kilonova.sql.types import LongText, Uuid

share_mapping = sa.Table(
    "share_mapping",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("uuid", Uuid, nullable=False, unique=True),
    sa.Column("instance_uuid", Uuid, nullable=False),
    sa.Column("share_id", Uuid, nullable=False, index=True),
    sa.Column("status", sa.String(32), nullable=False),
    sa.Column("tag", sa.String(255), nullable=False),
    sa.Column("export_location", LongText, nullable=False),
    sa.Column("share_proto", sa.String(32), nullable=False),
    sa.Column("access_to", sa.String(255)),  # the host's address, or the user of CEPHFS; null: no access
    *timestamps(),
    sa.UniqueConstraint("instance_uuid", "share_id", name="share_mapping_share"),
    sa.UniqueConstraint("instance_uuid", "tag", name="share_mapping_tag"),
)
