"""The table of host recoveries: one row for each time that a host has stopped reporting, or an operator fences it."""

import sqlalchemy as sa

from kilonova.db.cell_schema.metadata import metadata
from kilonova.db.columns import timestamps
from kilonova.sql.types import LongText, Timestamp, Uuid

host_recoveries = sa.Table(
    "host_recoveries",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("uuid", Uuid, nullable=False, unique=True),
    sa.Column("host", sa.String(255), nullable=False),
    sa.Column("last_heartbeat", Timestamp, nullable=False),
    sa.Column("agent_epoch", sa.BigInteger, nullable=False),
    sa.Column("status", sa.String(16), nullable=False, index=True),
    sa.Column("events", LongText, nullable=False),  # JSON
    sa.Column("batch", Uuid),
    sa.Column("owner", sa.String(255)),
    sa.Column("attempted_at", Timestamp),
    sa.Column("responds", sa.Boolean),
    *timestamps(),
    sa.Column("ordered", sa.Boolean, nullable=False, server_default=sa.false()),
    sa.UniqueConstraint("host", "last_heartbeat", name="host_recoveries_host_heartbeat"),
)
