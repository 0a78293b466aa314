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
    """The history of recently changed resource provider trees, oldest first.

    A "position" in the history is the number of write transactions that Placement had logged by then.

    since: the position from which the history is complete.
    steps: one entry per update of the in-memory provider cache, with the position reached and the root UUIDs of the
        changed trees.
    """

    since: int
    steps: tuple[tuple[int, frozenset[str]], ...] = ()

    def with_step(self, position: int, roots: Iterable[str]) -> RecentChanges:
        """Return a copy of the history with one more update appended.

        position: the change log position after the update.
        roots: the root UUIDs of the changed provider trees.
        """
        steps = (*self.steps, (position, frozenset(roots)))
        if len(steps) <= MAX_STEPS:
            return RecentChanges(self.since, steps)
        return RecentChanges(steps[0][0], steps[1:])

    def find_changed_after(self, position: int) -> frozenset[str] | None:
        """Return the root UUIDs of the provider trees changed after a change log position, possibly with extra ones.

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
