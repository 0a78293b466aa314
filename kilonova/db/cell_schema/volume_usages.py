"""The table of I/O counters of attached volumes, as of the last volume usage notification."""

import sqlalchemy as sa

from kilonova.db.cell_schema.metadata import metadata
from kilonova.sql.types import Timestamp, Uuid

COUNTERS = ("reads", "read_bytes", "writes", "write_bytes")

volume_usages = sa.Table(
    "volume_usages",
    metadata,
    sa.Column("instance_uuid", Uuid, primary_key=True),
    sa.Column("volume_id", Uuid, primary_key=True),
    sa.Column("refreshed_at", Timestamp, nullable=False, index=True),
    *(sa.Column(name, sa.BigInteger, nullable=False) for name in COUNTERS),  # since the volume was attached
    *(sa.Column(f"guest_{name}", sa.BigInteger, nullable=False) for name in COUNTERS),  # since the guest's last start
)
