"""Tracks recently changed provider trees, for clients that cache candidates and fetch only the differences."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

MAX_STEPS = 1000
"""Maximum number of steps to remember."""

MAX_CHANGED_TREES = 200
"""Maximum number of changed trees to report; beyond that, a full response is cheaper."""


@dataclass(frozen=True, slots=True)
class RecentChanges:
    """The recently changed provider trees, in the order in which the changes were applied to the snapshot.

    since: the change log position from which the history is complete. steps: the position after each update, and the
    root UUIDs of the trees that it changed. A position is the sum of the log's counters.
    """

    since: int
    steps: tuple[tuple[int, frozenset[str]], ...] = ()

    def with_step(self, position: int, roots: Iterable[str]) -> RecentChanges:
        """Return the history with one more update, which changed these trees and ended at `position`."""
        steps = (*self.steps, (position, frozenset(roots)))
        if len(steps) <= MAX_STEPS:
            return RecentChanges(self.since, steps)
        return RecentChanges(steps[0][0], steps[1:])

    def find_changed_after(self, position: int) -> frozenset[str] | None:
        """Return the root UUIDs of all trees that changed after this position, and possibly of some that did not.

        Returns None if the history does not cover the position, or if too many trees changed.
        """
        latest = self.steps[-1][0] if self.steps else self.since
        if not self.since <= position <= latest:
            return None
        changed: set[str] = set()
        for at, roots in reversed(self.steps):
            if at <= position:
                break
            changed |= roots
            if len(changed) > MAX_CHANGED_TREES:
                return None
        return frozenset(changed)
