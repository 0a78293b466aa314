"""Reads the story of a server: its actions, each with its scheduling decisions and the timelines of its workflows.

The id of the request connects the three. The journal keeps ended workflows for an hour; older actions have no steps.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final

from kilonova.cells.cells import API
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import history
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core import json
from kilonova.core.scheduling.decision import Decision
from kilonova.db.queries import decisions, journal, journal_history
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.run import now_ms
from kilonova.workflows.engine.timeline import Period

MAX_ACTIONS: Final = 30
RUNNING: Final = "running"


@dataclass(slots=True)
class ActionStory:
    """One action on a server. Times are milliseconds since 1970.

    result: "running", "done", "failed" or "cancelled". error: why it failed. decisions: by their numbers.
    """

    name: str
    request_id: str
    start: int
    end: int
    result: str = "done"
    error: str = ""
    periods: list[Period] = field(default_factory=list)
    decisions: dict[int, Decision] = field(default_factory=dict)


def milliseconds(moment: datetime) -> int:
    """Return a time of the databases as milliseconds since 1970."""
    return int(moment.replace(tzinfo=UTC).timestamp() * 1000)


def read(api: ApiContext, found: FoundServer) -> list[ActionStory]:
    """Return the latest actions on a server, oldest first."""
    stories = _recorded_actions(api, found)
    first_of_request = found.uuid  # the workflow `boot` is journaled for the first server of a request
    for number in reversed(decisions.numbers_of_server(api.cells.api, found.uuid, MAX_ACTIONS)):
        decision = decisions.get(api.cells.api, number)
        if decision is not None and (story := stories.get(decision.request_id or "")):
            story.decisions[number] = decision
            if decision.server_count > 1:
                first_of_request = decision.servers[0]
    for row in _workflows(api, found, first_of_request):
        request = json.loads(row.context).get("request_id") or ""
        if found.cell is None:  # instance actions are stored in cells
            stories.setdefault(request, ActionStory("create", request, milliseconds(row.created_at), 0))
        if request in stories:
            _add_workflow(stories[request], row)
    return list(stories.values())


def _recorded_actions(api: ApiContext, found: FoundServer) -> dict[str, ActionStory]:
    """Return the instance actions by the id of their request, oldest first."""
    stories: dict[str, ActionStory] = {}
    for row in reversed(history.every(api, found, limit=MAX_ACTIONS)):
        start, end = milliseconds(row.start_time), milliseconds(row.finish_time or row.start_time)
        story = stories.setdefault(row.request_id, ActionStory(row.action, row.request_id, start, end))
        if row.message:
            _, events = history.one(api, found, row.request_id)
            story.result, story.error = "failed", next((event.details for event in events if event.details), "")
    return stories


def _workflows(api: ApiContext, found: FoundServer, first_of_request: str) -> list[journal_history.Stored]:
    limit = 2 * MAX_ACTIONS
    rows = journal_history.latest(*api.database(API), first_of_request, limit)
    if found.cell is not None:
        rows += journal_history.latest(*api.database(found.cell), found.uuid, limit)
    return sorted(rows, key=lambda row: row.created_at)


def _add_workflow(story: ActionStory, row: journal_history.Stored) -> None:
    try:
        log = state_machine.decode(row.log)
    except state_machine.JournalNewer:  # the action is shown without its steps
        log = state_machine.Log()
    story.start = min(story.start, milliseconds(row.created_at))
    story.end = max(story.end, milliseconds(row.updated_at))
    story.periods += log.timeline
    if row.state not in journal.ENDED:
        story.result, story.end = RUNNING, now_ms()
        if log.since and not log.end:
            story.periods.append(state_machine.period(log, _step_name(row), RUNNING, story.end))
    elif log.failure is not None:
        story.result = "cancelled" if log.failure.code == state_machine.CANCELLED else "failed"
        story.error = log.failure.text


def _step_name(row: journal_history.Stored) -> str:
    """Return the name of the current step; that of the workflow if it is from another release."""
    from kilonova.workflows.catalogue import WORKFLOWS  # it imports this module, like all of the package

    steps = next((state_machine.flatten(workflow).steps for workflow in WORKFLOWS if workflow.name == row.name), ())
    return steps[row.step].name if 0 <= row.step < len(steps) else row.name
