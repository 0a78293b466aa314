"""The single-row table with the phase of a takeover from Nova. It is empty in a deployment that was not imported."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.db.columns import timestamps

takeover = sa.Table(
    "takeover",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=False),  # the only row has the id 1
    sa.Column("phase", sa.String(16), nullable=False),
    *timestamps(),
)
