"""Records of the usage audit: for each host and period, how many notifications about its servers were sent."""

import sqlalchemy as sa

from kilonova.db.cell_schema.metadata import metadata
from kilonova.db.columns import timestamps
from kilonova.sql.types import Timestamp

usage_audits = sa.Table(
    "usage_audits",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("host", sa.String(255), nullable=False),
    sa.Column("period_beginning", Timestamp, nullable=False),
    sa.Column("period_ending", Timestamp, nullable=False),
    sa.Column("state", sa.String(16), nullable=False),  # RUNNING or DONE
    sa.Column("instances", sa.Integer, nullable=False, default=0),
    sa.Column("errors", sa.Integer, nullable=False, default=0),
    sa.Column("message", sa.String(255), nullable=False),
    *timestamps(),
    sa.UniqueConstraint("period_ending", "period_beginning", "host", name="usage_audits_period_host"),
)
