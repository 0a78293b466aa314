"""The table with the high availability modes of hosts and aggregates, and with the pause of the whole cloud."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.db.columns import timestamps

ha_modes = sa.Table(
    "ha_modes",
    metadata,
    sa.Column("scope", sa.String(16), primary_key=True),  # host, aggregate or cloud
    sa.Column("name", sa.String(255), primary_key=True),  # a host's name, an aggregate's uuid, or empty
    sa.Column("mode", sa.String(16), nullable=False),
    sa.Column("shared_storage", sa.Boolean, nullable=False),
    sa.Column("user_id", sa.String(255)),
    *timestamps(),
)
