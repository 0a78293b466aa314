"""Moves a deployment's own endpoints when its region changes, as with a new cloud file or an older snapshot."""

from __future__ import annotations

from kilonova.embedded.identity.tables import DEFAULT_ENDPOINTS, ENDPOINTS, LIMITS, REGIONS, REGISTERED_LIMITS
from kilonova.sql.engine import Database


def move_default_endpoints(database: Database, region: str) -> None:
    """Put the endpoints that the bootstrap has created into a region, and delete a region that this leaves unused."""
    with database.read() as c:
        moved = [row for row in DEFAULT_ENDPOINTS.find(c) if row["region_id"] != region]
    if not moved:
        return
    with database.write() as c:
        if REGIONS.get(c, region) is None:
            REGIONS.insert(c, {"id": region})
        for row in moved:
            ENDPOINTS.update(c, {"id": row["endpoint_id"], "region_id": row["region_id"]}, {"region_id": region})
            DEFAULT_ENDPOINTS.update(c, row["endpoint_id"], {"region_id": region})
        for old in {row["region_id"] for row in moved}:
            is_used = any(rows.any(c, {"region_id": old}) for rows in (ENDPOINTS, LIMITS, REGISTERED_LIMITS))
            if not is_used and not REGIONS.any(c, {"parent_region_id": old}):
                REGIONS.delete(c, old)
