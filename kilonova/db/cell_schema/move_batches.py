"""The table of move batches: operations that migrate all servers off a host, such as a drain.

A batch has the same uuid as the workflow that runs it.
"""

import sqlalchemy as sa

from kilonova.db.cell_schema.metadata import metadata
from kilonova.db.columns import timestamps
from kilonova.sql.types import LongText, Uuid

move_batches = sa.Table(
    "move_batches",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("uuid", Uuid, nullable=False, unique=True),
    sa.Column("kind", sa.String(16), nullable=False),
    sa.Column("host", sa.String(255), nullable=False, index=True),
    sa.Column("status", sa.String(16), nullable=False),
    sa.Column("parallel", sa.Integer, nullable=False),
    sa.Column("servers", LongText, nullable=False),  # JSON; only the workflow changes it while that runs
    *timestamps(),
)
