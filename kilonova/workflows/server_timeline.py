"""The timeline of a server: its actions, each with its scheduling decisions and the timings of its workflow steps.

Actions, scheduling decisions and workflows are linked by their request id. Ended workflows are stored for an hour, so
older actions show no steps.
"""

from __future__ import annotations

from dataclasses import field
from datetime import UTC, datetime
from typing import Final

from kilonova.cells.cell_databases import API
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import instance_actions
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.decision import Decision
from kilonova.db.queries import decisions
from kilonova.db.queries.actions import FOLLOW_GUEST
from kilonova.db.queries.workflows import journal_history, journal_statements
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.run import now_ms
from kilonova.workflows.engine.stored_steps import get_step_name
from kilonova.workflows.engine.timeline import Period

MAX_ACTIONS: Final = 30
RUNNING: Final = "running"


@dataclass(slots=True)
class ActionTimeline:
    """The timeline of one action on a server. Times are milliseconds since 1970.

    result: "running", "done", "failed" or "cancelled".
    error: why it failed.
    note: what Kilonova has corrected.
    periods: the timings of its workflow steps.
    decisions: the stored scheduling decisions made for the action, by their id.
    """

    name: str
    request_id: str
    start: int
    end: int
    result: str = "done"
    error: str = ""
    note: str = ""
    periods: list[Period] = field(default_factory=list)
    decisions: dict[int, Decision] = field(default_factory=dict)


def to_milliseconds(moment: datetime) -> int:
    """Convert a naive UTC datetime from the database to milliseconds since 1970."""
    return int(moment.replace(tzinfo=UTC).timestamp() * 1000)


def read(api: ApiContext, found: FoundServer) -> list[ActionTimeline]:
    """Return the latest actions on a server, oldest first."""
    timelines = _read_actions(api, found)
    first_of_request = found.uuid  # the workflow `boot` is journaled for the first server of a request
    for number in reversed(decisions.list_ids_for_server(api.cells.api, found.uuid, MAX_ACTIONS)):
        decision = decisions.get(api.cells.api, number)
        if decision is not None and (action := timelines.get(decision.request_id or "")):
            action.decisions[number] = decision
            if decision.server_count > 1:
                first_of_request = decision.servers[0]
    for row in _read_workflows(api, found, first_of_request):
        request = json.loads(row.context).get("request_id") or ""
        if found.cell is None:  # instance actions are stored in cells
            timelines.setdefault(request, ActionTimeline("create", request, to_milliseconds(row.created_at), 0))
        if request in timelines:
            _add_workflow(timelines[request], row)
    return list(timelines.values())


def _read_actions(api: ApiContext, found: FoundServer) -> dict[str, ActionTimeline]:
    """Return the instance actions by the id of their request, oldest first."""
    timelines: dict[str, ActionTimeline] = {}
    for row in reversed(instance_actions.list_actions(api, found, limit=MAX_ACTIONS)):
        start, end = to_milliseconds(row.start_time), to_milliseconds(row.finish_time or row.start_time)
        action = timelines.setdefault(row.request_id, ActionTimeline(row.action, row.request_id, start, end))
        if row.message or row.action == FOLLOW_GUEST:
            _, events = instance_actions.get_action(api, found, row.request_id)
            details = next((event.details for event in events if event.details), "")
            if row.message:
                action.result, action.error = "failed", details
            else:
                action.note = details
    return timelines


def _read_workflows(api: ApiContext, found: FoundServer, first_of_request: str) -> list[journal_history.WorkflowRecord]:
    limit = 2 * MAX_ACTIONS
    rows = journal_history.list_latest(*api.database(API), first_of_request, limit)
    if found.cell is not None:
        rows += journal_history.list_latest(*api.database(found.cell), found.uuid, limit)
    return sorted(rows, key=lambda row: row.created_at)


def _add_workflow(action: ActionTimeline, row: journal_history.WorkflowRecord) -> None:
    try:
        log = state_machine.decode(row.log)
    except state_machine.JournalNewer:  # the action is shown without its steps
        log = state_machine.Log()
    action.start = min(action.start, to_milliseconds(row.created_at))
    action.end = max(action.end, to_milliseconds(row.updated_at))
    action.periods += log.timeline
    if row.state not in journal_statements.ENDED:
        action.result, action.end = RUNNING, now_ms()
        if log.since:
            action.periods.append(
                state_machine.build_period(log, get_step_name(row.name, row.step, log), RUNNING, action.end)
            )
    elif log.failure is not None:
        action.result = "cancelled" if log.failure.code == state_machine.CANCELLED else "failed"
        action.error = log.failure.text
