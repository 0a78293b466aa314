"""Column definitions shared by many tables."""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.sql.types import Timestamp


def timestamps() -> tuple[sa.Column[Any], sa.Column[Any]]:
    """Return the columns created_at and updated_at. updated_at is NULL until the first update."""
    return (
        sa.Column("created_at", Timestamp, nullable=False, default=clock.utcnow),
        sa.Column("updated_at", Timestamp, onupdate=clock.utcnow),
    )
