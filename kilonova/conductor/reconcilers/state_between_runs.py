"""The in-memory state of a reconciler between its runs. Losing it only delays repairs."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import field
from typing import Any, Final, NamedTuple

from kilonova.conductor.reconcilers.findings import Finding
from kilonova.core import clock
from kilonova.core.data_classes import dataclass

MAX_DELAY_S: Final = 3600.0


class RepairSchedule(NamedTuple):
    """The time at which an inconsistency that is still in its grace period may be repaired.

    due: that time, on the monotonic clock.
    wait: the length of the current waiting period in seconds.
    """

    due: float
    wait: float


@dataclass(frozen=True, slots=True)
class ReconcilerState:
    """The in-memory state that one reconciler retains between its runs.

    facts: values that the reconciler stores for itself. pause(seconds): sleeps, and returns True if the process is
        stopping.
    suspects: the repair schedules of inconsistencies in their grace period, by key.
    reported: the keys of inconsistencies that await an operator.
    """

    pause: Callable[[float], bool] = lambda _seconds: False
    facts: dict[str, Any] = field(default_factory=dict)
    suspects: dict[str, RepairSchedule] = field(default_factory=dict)
    reported: set[str] = field(default_factory=set)


def select_due(state: ReconcilerState, findings: Iterable[Finding]) -> list[Finding]:
    """Return the inconsistencies that are due for repair, and update their schedules in `state`.

    An inconsistency is due when its grace period, if any, is over. If its repair fails, it is returned again with
    exponential back-off, up to MAX_DELAY_S.
    """
    now = clock.monotonic()
    by_key = {finding.key: finding for finding in findings}
    schedules = {
        key: state.suspects.get(key, RepairSchedule(now + finding.grace, finding.grace))
        for key, finding in by_key.items()
    }
    overdue = [by_key[key] for key, schedule in schedules.items() if schedule.due <= now]
    for finding in overdue:
        if finding.grace:
            wait = min(2 * schedules[finding.key].wait, MAX_DELAY_S)
            schedules[finding.key] = RepairSchedule(now + wait, wait)
    state.suspects.clear()
    state.suspects.update({key: schedule for key, schedule in schedules.items() if by_key[key].grace})
    return overdue


def get_remaining_grace(state: ReconcilerState, finding: Finding) -> float:
    """Return the seconds until an inconsistency may be repaired, provided that it persists until then."""
    if not finding.grace or finding.key in state.reported:
        return 0.0
    now = clock.monotonic()
    return max(0.0, state.suspects.get(finding.key, RepairSchedule(now + finding.grace, 0.0)).due - now)
