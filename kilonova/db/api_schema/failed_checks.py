"""The table of the processes whose readiness checks fail. Each process writes its own row, for `kilonova status`."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.sql.types import LongText, Timestamp

failed_checks = sa.Table(
    "failed_checks",
    metadata,
    sa.Column("id", sa.String(32), primary_key=True),  # random; containers may share a host name and a pid
    sa.Column("process", sa.String(32), nullable=False),  # the name of its command, such as `conductor`
    sa.Column("host", sa.String(255), nullable=False),
    sa.Column("pid", sa.Integer, nullable=False),
    sa.Column("ready", sa.Boolean, nullable=False),
    sa.Column("checks", LongText, nullable=False),  # JSON: the cause of each failure, by the check's name
    sa.Column("reported_at", Timestamp, nullable=False),
)
