"""The description of an unfinished workflow's current wait, for `GET /status`."""

from __future__ import annotations

from datetime import UTC, datetime
from itertools import takewhile
from typing import Any, Final

from kilonova.api.scheduler.server_timeline import WAIT_LABELS
from kilonova.compute.cloud_status import WaitingWorkflow
from kilonova.core import clock
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.step import COMMAND
from kilonova.workflows.engine.timeline import CLEANUP, POLLING
from kilonova.workflows.server_timeline import get_step_name, to_milliseconds

_BATCHES: Final = ("move_batch", "recover_host")


def describe(row: WaitingWorkflow) -> dict[str, Any]:
    """Return a workflow's step, what it waits for and since when, and the error after which it waits to retry."""
    try:
        log = state_machine.decode(row.log)
    except state_machine.JournalNewer:
        log = None
    waits_for, milliseconds, error = _find_wait(row, log)
    since = datetime.fromtimestamp(milliseconds / 1000, UTC).replace(tzinfo=None)
    return {
        "step": CLEANUP if log and log.end else get_step_name(row.name, row.step),
        "waits_for": waits_for,
        "since": clock.iso_z(since),
        "seconds": max(0, int((clock.utcnow() - since).total_seconds())),
        "error": error,
    }


def _find_wait(row: WaitingWorkflow, log: state_machine.Log | None) -> tuple[str, int, str | None]:
    changed = to_milliseconds(row.updated_at)
    if row.state == "held":
        return "its API request", changed, None
    if not row.has_conductor:
        return "a conductor", changed, None
    if log is None:
        return "unknown: a newer release runs it", changed, None
    if log.activity.waits:
        event, since = log.activity.waits[-1]
        if event == POLLING and row.name in _BATCHES:
            return "its moves or an operator", since, None
        host = log.activity.host if event == COMMAND else ""
        return f"host {host}" if host else WAIT_LABELS.get(event, event), since, None
    if tries := list(takewhile(lambda period: period.result == "retried", reversed(log.timeline))):
        return "a retry", tries[-1].start, tries[0].failure.text if tries[0].failure else None
    return "its next step", changed, None
