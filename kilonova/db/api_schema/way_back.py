"""The single-row table with the state of the way back to Nova. It is empty unless a takeover has written it."""

import sqlalchemy as sa

from kilonova.db.api_schema.metadata import metadata
from kilonova.sql.types import LongText

way_back = sa.Table(
    "way_back",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=False),  # the only row has the id 1
    sa.Column("state", sa.String(16)),  # kept or given_up; NULL if an earlier release has begun the takeover
    sa.Column("frozen", sa.Boolean, nullable=False, default=False),
    sa.Column("service_version", sa.Integer),  # of the oldest nova-compute at the switch
    sa.Column("baseline", LongText),  # JSON: digests of the databases at the switch; NULL if Nova's are outdated
)
