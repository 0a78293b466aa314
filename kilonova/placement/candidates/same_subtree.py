"""Checks `same_subtree` conditions during a search for allocation candidates.

Such a condition lists request groups. The provider of one group must be an ancestor of, or the same as, the providers
of all the others. Providers are numbered (as rows) in pre-order, so this holds exactly if the highest chosen row is in
the subtree of the lowest. It is therefore enough to track these two rows for each condition.
"""

from __future__ import annotations

from collections.abc import Sequence

from kilonova.placement.candidates.search_space import SearchSpace


class SubtreeConditions:
    """The `same_subtree` conditions of a query, tracked while a depth-first search chooses providers.

    suffixes, rows: for each search depth, the request group's suffix and the eligible providers.
    """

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
        """Return the number of `same_subtree` conditions on the request group that is assigned at this search depth."""
        return len(self._at_depth.get(depth, ()))

    def place(self, depth: int, row: int) -> bool:
        """Record that the search chose the provider `row` at this depth.

        Returns False and changes nothing if a `same_subtree` condition could then no longer be met.
        """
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
        """Undo `place`: forget the provider that the search chose at this depth, when it backtracks."""
        for condition in self._at_depth.get(depth, ()):
            condition.ranges.pop()

    def get_state_key(self, depth: int) -> tuple[tuple[int, int] | None, ...]:
        """Return a memoisation key: the state of the `same_subtree` conditions that matters from this depth on."""
        return tuple(
            condition.ranges[-1] if condition.ranges and condition.last_depth >= depth else None
            for condition in self._conditions
        )

    def _has_top(self, first: int, last: int, possible_tops: frozenset[int]) -> bool:
        """Return whether the providers from row `first` to row `last` can have a common ancestor in the candidate.

        The ancestor must be `first` itself, or one of `possible_tops`, the providers that the search can still choose.
        """
        if last < first + self._size[first]:
            return True
        above = int(self._parent[first]) if possible_tops else -1
        while above >= 0:
            if above in possible_tops and last < above + self._size[above]:
                return True
            above = int(self._parent[above])
        return False


class _SubtreeCondition:
    """The search state of one `same_subtree` condition of an allocation candidates query.

    last_depth: the search depth at which its last request group is assigned.
    possible_tops: by depth, the providers with children that can still be chosen.
    ranges: a stack of the lowest and highest chosen provider row, with one entry per assigned group.
    """

    __slots__ = ("last_depth", "possible_tops", "ranges")

    def __init__(self, last_depth: int) -> None:
        self.last_depth = last_depth
        self.possible_tops: dict[int, frozenset[int]] = {}
        self.ranges: list[tuple[int, int]] = []
