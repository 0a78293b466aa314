"""Reads the instance actions of a server and their events."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.pagination import MarkerNotFound
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core.errors import NotFound
from kilonova.db.queries import actions


class ActionNotFound(NotFound):
    """The server has no action of this request id."""

    code, message = "action_not_found", "Action {request} on instance {server} not found"


def list_actions(
    api: ApiContext,
    found: FoundServer,
    *,
    since: datetime | None = None,
    before: datetime | None = None,
    marker: str | None = None,
    limit: int | None = None,
) -> list[Any]:
    """List a server's instance actions updated within a time range, newest first, starting after `marker`."""
    if found.cell is None:
        return []
    rows = actions.list_for_server(api.cells.database(found.cell), found.server.uuid)
    if marker is not None:
        position = next((index for index, row in enumerate(rows) if row.request_id == marker), None)
        if position is None:
            raise MarkerNotFound(marker=marker)
        rows = rows[position + 1 :]
    return actions.filter_by_period(rows, since, before)[:limit]


def get_action(api: ApiContext, found: FoundServer, request_id: str) -> tuple[Any, list[Any]]:
    """Return an instance action by request id, with its events, newest first. Raises ActionNotFound."""
    if found.cell is not None:
        row = actions.get_with_events(api.cells.database(found.cell), found.server.uuid, request_id)
        if row is not None:
            return row
    raise ActionNotFound(request=request_id, server=found.server.uuid)
