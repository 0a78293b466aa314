"""Tables of scheduling decisions and the servers they placed. Old decisions are pruned by count and age."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.sql.types import BigId, Timestamp, Uuid

scheduler_decisions = sa.Table(
    "scheduler_decisions",
    metadata,
    sa.Column("id", BigId, primary_key=True, autoincrement=True),
    sa.Column("created_at", Timestamp, nullable=False, index=True),
    sa.Column("request_id", sa.String(64), index=True),
    sa.Column("project_id", sa.String(255), nullable=False),
    sa.Column("scheduler", sa.String(255), nullable=False),  # name of the scheduler that made the decision
    sa.Column("outcome", sa.String(20), nullable=False),
    sa.Column("flavor", sa.String(255), nullable=False),
    sa.Column("server_count", sa.Integer, nullable=False),
    sa.Column("host", sa.String(255), nullable=False),  # host of the first server; empty if none was found
    sa.Column("milliseconds", sa.Float, nullable=False),
    sa.Column("decision", sa.LargeBinary, nullable=False),  # a packed core.decision.Decision of at most 32 KiB
)

scheduler_decision_servers = sa.Table(
    "scheduler_decision_servers",
    metadata,
    sa.Column("decision_id", BigId, primary_key=True, autoincrement=False),
    sa.Column("server_uuid", Uuid, primary_key=True, index=True),
)
