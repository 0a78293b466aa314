"""The provider trees that changed lately, for clients that keep an earlier answer and want the differences only."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

STEPS = 1000
"""Maximum number of steps to remember."""

MOST = 200
"""Maximum number of changed trees to report; beyond that, a whole answer costs less."""


@dataclass(frozen=True, slots=True)
class RecentChanges:
    """Changes in the order in which they were applied to the snapshot.

    since: position of the change log from which on they are complete. steps: the position after each step, and the root
    UUIDs of the trees that it changed. Positions are sums of the log's counters.
    """

    since: int
    steps: tuple[tuple[int, frozenset[str]], ...] = ()

    def plus(self, position: int, roots: Iterable[str]) -> RecentChanges:
        """With one more step, after which the snapshot is at `position`."""
        steps = (*self.steps, (position, frozenset(roots)))
        if len(steps) <= STEPS:
            return RecentChanges(self.since, steps)
        return RecentChanges(steps[0][0], steps[1:])

    def after(self, position: int) -> frozenset[str] | None:
        """Return the root UUIDs of all trees that changed after this position, and perhaps of some that did not.

        None if that is not known any more, or if they are too many.
        """
        latest = self.steps[-1][0] if self.steps else self.since
        if not self.since <= position <= latest:
            return None
        found: set[str] = set()
        for at, roots in reversed(self.steps):
            if at <= position:
                break
            found |= roots
            if len(found) > MOST:
                return None
        return frozenset(found)
