"""The error for an unknown pagination marker, shared by the list operations."""

from __future__ import annotations

from kilonova.core.errors import Invalid


class MarkerNotFound(Invalid):
    """The pagination marker is not the id of any item. Nova's clients match on this message text."""

    code, message = "marker_not_found", "marker [{marker}] not found"
