"""Lookup of stored scheduling decisions: paginated, or by decision number, server or request id."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_cell
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, NotFound
from kilonova.core.scheduling.decision import Decision
from kilonova.db.queries import cloud_overview, decisions
from kilonova.db.queries.decisions import DecisionFilter as DecisionFilter
from kilonova.db.queries.decisions import DecisionSummary

_MAX_OLDER: Final = 20
_MAX_DIGITS: Final = 18


class DecisionNotFound(NotFound):
    """There is no stored scheduling decision with this number, or for this server or request."""

    code = "decision_not_found"
    message = "No scheduling decision about {reference} was found. It may not be made yet, or may have expired."


class DecisionMarkerInvalid(Invalid):
    """The pagination marker is not the number of a scheduling decision."""

    code, message = "marker_invalid", "The marker {marker} is not the number of a decision."


@dataclass(frozen=True, slots=True)
class FoundDecision:
    """The newest scheduling decision that matches a lookup. older: the ids of earlier matches, newest first."""

    number: int
    decision: Decision
    older: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class Subject:
    """The first server of a scheduling decision, and the server action that needed a host, such as `resize`.

    name, action: None if no reachable cell has a record of them.
    """

    id: str
    name: str | None
    action: str | None


def find_subjects(api: ApiContext, rows: Sequence[DecisionSummary]) -> dict[int, Subject]:
    """Return the first server and the action of each scheduling decision, by the decision's number."""
    first = decisions.get_first_servers(api.cells.api, [row.id for row in rows])
    servers, requests = sorted(set(first.values())), [row.request_id for row in rows if row.request_id]
    names: dict[str, str] = {}
    actions: dict[tuple[str, str | None], str] = {}
    for cell in api.cells.list_all() if servers else ():
        names |= read_cell(cell, partial(cloud_overview.get_server_names, servers=servers)) or {}
        actions |= read_cell(cell, partial(cloud_overview.get_action_names, servers=servers, requests=requests)) or {}
    return {
        row.id: Subject(server, names.get(server), actions.get((server, row.request_id)))
        for row in rows
        if (server := first.get(row.id))
    }


def list_page(api: ApiContext, filters: DecisionFilter, limit: int, marker: str | None) -> list[DecisionSummary]:
    """Return one page of the stored scheduling decisions that match the filters, newest first.

    marker: the number of the last decision on the previous page. Raises DecisionMarkerInvalid.
    """
    below = _parse_number(marker) if marker is not None else None
    if marker is not None and below is None:
        raise DecisionMarkerInvalid(marker=marker)
    return decisions.list_summaries(api.cells.api, filters, limit, below) if limit else []


def find(api: ApiContext, reference: str) -> FoundDecision:
    """Find a stored scheduling decision by its number, or the newest one for a server or request id.

    Raises DecisionNotFound.
    """
    database = api.cells.api
    numbers: tuple[int, ...]
    if (number := _parse_number(reference)) is not None:
        numbers = (number,)
    elif ids.is_uuid_like(reference):
        numbers = tuple(decisions.list_ids_for_server(database, ids.canonical_uuid(reference), _MAX_OLDER + 1))
    else:
        numbers = tuple(decisions.list_ids_for_request(database, reference[:64], _MAX_OLDER + 1))
    decision = decisions.get(database, numbers[0]) if numbers else None
    if decision is None:
        raise DecisionNotFound(reference=reference)
    return FoundDecision(numbers[0], decision, numbers[1:])


def find_own(api: ApiContext, ctx: Context, reference: str) -> Decision:
    """Find a scheduling decision of the caller's project, or of any project for an administrator.

    reference: a decision number, server id or request id. Raises DecisionNotFound.
    """
    decision = find(api, reference).decision
    if not ctx.is_admin and decision.project_id != ctx.project_id:
        raise DecisionNotFound(reference=reference)
    return decision


def _parse_number(text: str) -> int | None:
    return int(text) if text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS else None
