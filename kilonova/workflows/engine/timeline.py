"""The timeline of a workflow: when each step ran, on which host, what it waited for, and how it ended.

It is part of the journal's log, so it needs no extra SQL. The engine only writes it; `server_timeline` reads it.
Times are milliseconds since 1970.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kilonova.core.phases import Phases
from kilonova.workflows.engine.step import Failure

MAX_PERIODS: Final = 200
POLLING: Final = "polling"
"""Used instead of an event name while the step polls another service."""

CLEANUP: Final = "cleanup"
"""Used instead of a step's name for the failure handler."""
_MAX_WAITS: Final = 8
_MAX_TEXT: Final = 300


class Activity(msgspec.Struct, frozen=True, omit_defaults=True):
    """The details of one try of a workflow step, for the workflow's timeline.

    host: the host that received a command.
    waits: names of the awaited events, each with the time when the wait began.
    phases: the phase timings that the host's agent reported.
    """

    host: str = ""
    waits: tuple[tuple[str, int], ...] = ()
    phases: Phases = {}


class Period(msgspec.Struct, frozen=True, omit_defaults=True):
    """A timeline entry: one try of a step, or of its undo.

    result: "done", "failed", "retried" (it failed and is tried again), "interrupted" (its conductor stopped), or
    "abandoned" (an undo or the cleanup was given up).
    """

    step: str
    result: str
    start: int
    milliseconds: int
    attempt: int = 1
    undo: bool = False
    activity: Activity | None = None
    failure: Failure | None = None


def add_wait(activity: Activity, event: str, now: int) -> Activity:
    """Return a step's timeline details with a wait for `event` appended; consecutive equal waits are merged."""
    if len(activity.waits) >= _MAX_WAITS or (activity.waits and activity.waits[-1][0] == event):
        return activity
    return msgspec.structs.replace(activity, waits=(*activity.waits, (event, now)))


def shorten_failure(failure: Failure | None) -> Failure | None:
    """Return the failure without its traceback, and without the middle of a long text, whose cause comes last."""
    if failure is None:
        return None
    text, half = failure.text, _MAX_TEXT // 2
    if len(text) > _MAX_TEXT:
        text = f"{text[:half]} ... {text[-half:]}"
    return Failure(failure.step, failure.code, text, failure.status)
