"""The single-row table that tells the cells the transport URL of the top-level (API) message broker."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.db.columns import timestamps

region = sa.Table(
    "region",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=False),  # the only row has the id 1
    sa.Column("transport_url", sa.Text, nullable=False),
    *timestamps(),
)
