"""Tables of server groups: their policy, their members, and the members' hosts (for affinity checks)."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.db.columns import timestamps
from kilonova.sql.types import LongText, Uuid

instance_groups = sa.Table(
    "instance_groups",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("uuid", Uuid, nullable=False, unique=True),
    sa.Column("name", sa.String(255), nullable=False),
    sa.Column("user_id", sa.String(255), nullable=False),
    sa.Column("project_id", sa.String(255), nullable=False, index=True),
    *timestamps(),
    # whether `instance_group_host` has the hosts of all members; NULL in groups older than that table
    sa.Column("hosts_recorded", sa.Boolean, default=True),
)

instance_group_policy = sa.Table(
    "instance_group_policy",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("group_id", sa.ForeignKey("instance_groups.id", ondelete="CASCADE"), nullable=False, unique=True),
    sa.Column("policy", sa.String(255), nullable=False),
    sa.Column("rules", LongText, nullable=False),
)

instance_group_member = sa.Table(
    "instance_group_member",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("group_id", sa.ForeignKey("instance_groups.id", ondelete="CASCADE"), nullable=False),
    sa.Column("instance_uuid", Uuid, nullable=False, index=True),
    *timestamps(),
    sa.UniqueConstraint("group_id", "instance_uuid", name="instance_group_member_instance"),
)

instance_group_host = sa.Table(
    "instance_group_host",
    metadata,
    sa.Column("instance_uuid", Uuid, primary_key=True),
    sa.Column("host", sa.String(255), primary_key=True),  # a server has two rows while it migrates
    sa.Column("group_id", sa.ForeignKey("instance_groups.id", ondelete="CASCADE"), nullable=False, index=True),
)
