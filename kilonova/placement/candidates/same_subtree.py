"""Checks `same_subtree` conditions during a search.

Such a condition lists groups, one of whose providers must be an ancestor of all the others' (or the same provider).
Rows are in pre-order, so this holds exactly if the last of the chosen rows is in the subtree of the first. It is
therefore enough to know the first and the last row of each condition.
"""

from __future__ import annotations

from collections.abc import Sequence

from kilonova.placement.candidates.search_space import SearchSpace


class SubtreeConditions:
    """The same_subtree conditions of one search. `suffixes` and `rows` are in the order in which it assigns slots."""

    def __init__(self, problem: SearchSpace, suffixes: Sequence[str], rows: Sequence[Sequence[int]]) -> None:
        self._size, self._parent = problem.snapshot.subtree_size, problem.snapshot.parent
        self._conditions: list[_SubtreeCondition] = []
        self._at_depth: dict[int, list[_SubtreeCondition]] = {}
        if not problem.query.same_subtree:
            return
        by_suffix = {suffix: n for n, suffix in enumerate(suffixes) if suffix}
        possible_tops = [[row for row in options if self._size[row] > 1] for options in rows]
        for named in problem.query.same_subtree:
            depths = sorted(by_suffix[suffix] for suffix in named if suffix in by_suffix)
            if len(depths) > 1:
                self._add(depths, possible_tops)

    def _add(self, depths: list[int], possible_tops: Sequence[Sequence[int]]) -> None:
        condition = _SubtreeCondition(depths[-1])
        self._conditions.append(condition)
        later: set[int] = set()
        for n in reversed(depths):
            condition.possible_tops[n] = frozenset(later)
            later.update(possible_tops[n])
            self._at_depth.setdefault(n, []).append(condition)

    def count(self, depth: int) -> int:
        """Return the number of same_subtree conditions that include the slot at this search depth."""
        return len(self._at_depth.get(depth, ()))

    def place(self, depth: int, row: int) -> bool:
        """Record a slot's provider row; return False and change nothing if a condition becomes unsatisfiable."""
        conditions = self._at_depth.get(depth)
        if conditions is None:
            return True
        ranges = []
        for condition in conditions:
            first, last = condition.ranges[-1] if condition.ranges else (row, row)
            first, last = min(first, row), max(last, row)
            if not self._has_top(first, last, condition.possible_tops[depth]):
                return False
            ranges.append((first, last))
        for condition, range_ in zip(conditions, ranges, strict=True):
            condition.ranges.append(range_)
        return True

    def unplace(self, depth: int) -> None:
        """Remove the provider row that `place` recorded for the slot at this search depth."""
        for condition in self._at_depth.get(depth, ()):
            condition.ranges.pop()

    def get_state_key(self, depth: int) -> tuple[tuple[int, int] | None, ...]:
        """Return the part of the current state on which the slots from `depth` on depend."""
        return tuple(
            condition.ranges[-1] if condition.ranges and condition.last_depth >= depth else None
            for condition in self._conditions
        )

    def _has_top(self, first: int, last: int, possible_tops: frozenset[int]) -> bool:
        """Return whether the first row, or a row that can still be chosen, is an ancestor of rows first to last."""
        if last < first + self._size[first]:
            return True
        above = int(self._parent[first]) if possible_tops else -1
        while above >= 0:
            if above in possible_tops and last < above + self._size[above]:
                return True
            above = int(self._parent[above])
        return False


class _SubtreeCondition:
    """One same_subtree condition.

    last_depth: the depth of its last slot. possible_tops: by depth, the rows with children that later slots may get.
    ranges: a stack of (first, last) row, with an entry for each of its slots that has a row.
    """

    __slots__ = ("last_depth", "possible_tops", "ranges")

    def __init__(self, last_depth: int) -> None:
        self.last_depth = last_depth
        self.possible_tops: dict[int, frozenset[int]] = {}
        self.ranges: list[tuple[int, int]] = []
