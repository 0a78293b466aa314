"""The memory of a reconciler between its runs in this process. Without it, repairs are only delayed."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from kilonova.conductor.reconcilers.findings import Finding
from kilonova.core import clock

MAX_DELAY_S: Final = 3600.0


class Suspect(NamedTuple):
    """When a finding may be repaired, by the monotonic clock, and the time in seconds until then at its last look."""

    due: float
    wait: float


@dataclass(frozen=True, slots=True)
class Memory:
    """facts: values that the reconciler stores. pause(seconds): waits; returns True if the process is stopping.

    suspects: findings by key that wait for their repair. reported: keys of the findings that wait for an operator.
    """

    pause: Callable[[float], bool] = lambda _seconds: False
    facts: dict[str, Any] = field(default_factory=dict)
    suspects: dict[str, Suspect] = field(default_factory=dict)
    reported: set[str] = field(default_factory=set)


def due(memory: Memory, findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings that every run for their time of grace has reported, and those without one.

    If a finding stays because its repair fails, it is returned again after twice the time, and so on up to MAX_DELAY_S.
    """
    now = clock.monotonic()
    waiting = {one.key: one for one in findings}
    known = {key: memory.suspects.get(key, Suspect(now + one.grace, one.grace)) for key, one in waiting.items()}
    found = [waiting[key] for key, suspect in known.items() if suspect.due <= now]
    for one in found:
        if one.grace:
            wait = min(2 * known[one.key].wait, MAX_DELAY_S)
            known[one.key] = Suspect(now + wait, wait)
    memory.suspects.clear()
    memory.suspects.update({key: suspect for key, suspect in known.items() if waiting[key].grace})
    return found


def seconds_left(memory: Memory, finding: Finding) -> float:
    """Seconds until a finding may be repaired, if every run reports it until then."""
    if not finding.grace or finding.key in memory.reported:
        return 0.0
    now = clock.monotonic()
    return max(0.0, memory.suspects.get(finding.key, Suspect(now + finding.grace, 0.0)).due - now)
