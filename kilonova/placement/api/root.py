"""The version document at `/`, which needs no authentication."""

from __future__ import annotations

from typing import Any

from kilonova.http import versions
from kilonova.http.operation import Op
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.versions import VERSIONS


def show_versions(req: PlacementRequest) -> dict[str, Any]:
    """Show the API's version and its range of microversions."""
    return {
        "versions": [
            {
                "id": "v1.0",
                "status": "CURRENT",
                "min_version": versions.format_version(VERSIONS.minimum),
                "max_version": versions.format_version(VERSIONS.maximum),
                "links": [{"rel": "self", "href": ""}],
            }
        ]
    }


OPS = (
    Op("GET", "/", show_versions, auth=False, summary="Versions"),
    Op("GET", "", show_versions, auth=False, summary="Versions"),
)
