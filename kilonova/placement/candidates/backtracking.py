"""Finds allocation candidates in one large provider tree, by a lazy depth-first search with a step budget.

A "slot" is a part of the request that one provider must serve. A "scope" is a provider tree plus its sharing providers;
the tree's root is the "anchor".

The search assigns each slot to a provider, starting with the slots that have the fewest eligible providers. An
assignment that exceeds an inventory is never extended. States that led to no candidate are memoised, which avoids
repeating the search for each permutation of equal groups. The search does not recurse, because a request may have more
slots than Python has stack frames.
"""

from __future__ import annotations

from collections.abc import Iterator

from kilonova.core.data_classes import dataclass
from kilonova.placement.candidates.same_subtree import SubtreeConditions
from kilonova.placement.candidates.search_space import SearchSpace

Assignment = tuple[int, ...]
"""A candidate: the row of each slot, in the order of the request's slots."""

_STEPS_PER_TURN = 128
"""Steps without a new candidate (plus four for each slot) after which the searches of other scopes get their turn."""

_ITEMS_PER_STEP = 16
"""The number of items that can be examined for the cost of one step."""


@dataclass(slots=True)
class Budget:
    """The remaining effort that the search for allocation candidates may spend on one request.

    left: the number of steps left; trying one provider costs one step.
    memo: how many more dead ends the search may remember.
    """

    left: int
    memo: int = 250_000


def search_scope(problem: SearchSpace, tree: int, budget: Budget) -> Iterator[Assignment | None]:
    """Yield the allocation candidates of one provider tree and its sharing providers, until the budget is spent.

    tree: the tree's index in the search space `problem`. Yields None after many steps without a candidate, so that the
    caller can switch to other trees.
    """
    order = sorted(range(len(problem.slots)), key=lambda n: int(problem.count[n][tree]))
    search = _Search(problem, tree, order, budget)
    if budget.left < 0 or search.is_impossible():
        return iter(())
    return search.run()


class _Search:
    """A depth-first search for allocation candidates in one provider tree and its sharing providers.

    It assigns a provider to each part (slot) of the request, beginning with the slots that have the fewest options.
    `depth` is an index into that order.
    """

    def __init__(self, problem: SearchSpace, tree: int, order: list[int], budget: Budget) -> None:
        self._problem, self._order, self._budget = problem, order, budget
        self._rows = [problem.get_options(n, tree) for n in order]
        self._slots = [problem.slots[n] for n in order]
        budget.left -= sum(map(len, self._rows)) // _ITEMS_PER_STEP
        # Only amounts of classes that several slots request can add up.
        self._needs = [[need for need in slot.needs if need[0] in problem.limits] for slot in self._slots]
        self._isolated = [problem.query.isolate and bool(slot.suffix) for slot in self._slots]
        self._used: dict[tuple[int, int], int] = {}
        self._occupied: set[int] = set()
        self._chosen: list[int] = []
        self._row_of_tree: dict[int, int] = {}  # by root; used if a candidate may have only one provider of each tree
        self._traits = [0]  # by depth: the sets of required traits that the unsuffixed group satisfies so far, as bits
        self._failed_states: set[object] = set()
        self._subtrees = SubtreeConditions(problem, [slot.suffix for slot in self._slots], self._rows)
        self._costs = [1 + self._subtrees.count(n) // _ITEMS_PER_STEP for n in range(len(order))]
        budget.left -= sum(self._costs)
        self._last_use = {class_id: n for n, needs in enumerate(self._needs) for class_id, _ in needs}
        self._last_isolated = max((n for n, isolated in enumerate(self._isolated) if isolated), default=-1)
        self._last_unsuffixed = max((n for n, slot in enumerate(self._slots) if not slot.suffix), default=-1)

    def is_impossible(self) -> bool:
        """Return whether a quick check, without a search, shows that the provider tree has no allocation candidate.

        That is so if it has too few providers for isolated groups, lacks a required trait, or has too little free
        capacity.
        """
        isolated = [rows for isolated, rows in zip(self._isolated, self._rows, strict=True) if isolated]
        if isolated and len(set().union(*isolated)) < len(isolated):
            return True
        if self._problem.joint_traits:
            rows_of_group = {
                row for slot, rows in zip(self._slots, self._rows, strict=True) if not slot.suffix for row in rows
            }
            met = 0
            for row in rows_of_group:
                met |= self._get_satisfied_traits(row)
            if met != self._get_all_traits_mask():
                return True
        requested: dict[int, list[int]] = {}
        options: dict[int, set[int]] = {}
        for needs, rows in zip(self._needs, self._rows, strict=True):
            for class_id, amount in needs:
                requested.setdefault(class_id, []).append(amount)
                options.setdefault(class_id, set()).update(rows)
        return any(self._exceeds(class_id, amounts, options[class_id]) for class_id, amounts in requested.items())

    def _exceeds(self, class_id: int, amounts: list[int], rows: set[int]) -> bool:
        """Return whether the requested amounts of a resource class clearly cannot fit into the providers `rows`.

        Either their sum is too large, or there are more amounts than the providers could hold even at the smallest
        size.
        """
        limit, smallest = self._problem.limits[class_id], min(amounts)
        limits = [int(limit[row]) for row in rows]
        return sum(limits) < sum(amounts) or sum(most // smallest for most in limits) < len(amounts)

    def run(self) -> Iterator[Assignment | None]:
        """Yield the provider tree's allocation candidates, and None when other trees should get a turn."""
        budget, end = self._budget, len(self._slots)
        turn = _STEPS_PER_TURN + 4 * end
        position, found = [0] * end, [False] * end
        depth, fruitless = 0, 0
        while depth >= 0:
            if position[depth] == len(self._rows[depth]):
                if not found[depth]:
                    self._remember_failure(depth)
                depth -= 1
                if depth >= 0:
                    found[depth] = found[depth] or found[depth + 1]
                    self._unplace(depth)
                continue
            row = self._rows[depth][position[depth]]
            position[depth] += 1
            budget.left -= self._costs[depth]
            if budget.left < 0:
                return
            fruitless += 1
            if fruitless == turn:
                fruitless = 0
                yield None
            if not self._place(depth, row):
                continue
            budget.left -= depth // _ITEMS_PER_STEP
            if depth + 1 == end:
                found[depth], fruitless = True, 0
                yield self._build_assignment()
                self._unplace(depth)
                continue
            if self._failed_states and self._get_state_key(depth + 1) in self._failed_states:
                self._unplace(depth)
                continue
            depth += 1
            position[depth], found[depth] = 0, False

    def _build_assignment(self) -> Assignment:
        packing = [0] * len(self._order)
        for n, row in zip(self._order, self._chosen, strict=True):
            packing[n] = row
        return tuple(packing)

    def _get_state_key(self, depth: int) -> tuple[object, ...]:
        """Return a memoisation key for the search state: the earlier choices that affect steps from `depth` on."""
        used = frozenset(
            (key, amount) for key, amount in self._used.items() if amount and self._last_use[key[1]] >= depth
        )
        occupied = frozenset(self._occupied) if self._last_isolated >= depth else None
        traits = self._traits[-1] if self._last_unsuffixed >= depth else None
        trees = None if self._problem.query.nested else frozenset(self._row_of_tree.values())
        return depth, used, occupied, traits, trees, self._subtrees.get_state_key(depth)

    def _remember_failure(self, depth: int) -> None:
        """Memoise that the providers chosen before this search depth lead to no allocation candidate."""
        state = self._get_state_key(depth)
        self._budget.memo -= sum(len(part) for part in state if isinstance(part, frozenset | tuple)) + 1
        if self._budget.memo >= 0:
            self._failed_states.add(state)

    # -- one slot on one row --------------------------------------------------------------------------------------

    def _place(self, depth: int, row: int) -> bool:
        """Assign the provider `row` to the request part (slot) at this search depth.

        Returns False and changes nothing if that conflicts with earlier choices.
        """
        if self._isolated[depth] and row in self._occupied:
            return False
        if not self._problem.query.nested and not self._is_tree_free(row):
            return False
        needs, used, limits = self._needs[depth], self._used, self._problem.limits
        for class_id, amount in needs:
            if used.get((row, class_id), 0) + amount > limits[class_id][row]:
                return False
        traits = self._traits[-1]
        if self._problem.joint_traits and not self._slots[depth].suffix:
            traits |= self._get_satisfied_traits(row)
            if depth == self._last_unsuffixed and traits != self._get_all_traits_mask():
                return False
        if not self._subtrees.place(depth, row):
            return False
        for class_id, amount in needs:
            used[row, class_id] = used.get((row, class_id), 0) + amount
        if self._isolated[depth]:
            self._occupied.add(row)
        if not self._problem.query.nested:
            self._row_of_tree.setdefault(self._get_root(row), row)
        self._traits.append(traits)
        self._chosen.append(row)
        return True

    def _unplace(self, depth: int) -> None:
        row = self._chosen.pop()
        self._traits.pop()
        for class_id, amount in self._needs[depth]:
            self._used[row, class_id] -= amount
        if self._isolated[depth]:
            self._occupied.discard(row)
        if not self._problem.query.nested and row not in self._chosen:
            del self._row_of_tree[self._get_root(row)]
        self._subtrees.unplace(depth)

    def _is_tree_free(self, row: int) -> bool:
        """Return whether the partial candidate uses no other provider from the same tree as the provider `row`."""
        return self._row_of_tree.get(self._get_root(row), row) == row

    def _get_root(self, row: int) -> int:
        return int(self._problem.snapshot.root[row])

    def _get_all_traits_mask(self) -> int:
        return (1 << len(self._problem.joint_traits)) - 1

    def _get_satisfied_traits(self, row: int) -> int:
        """Return a bit mask of the unsuffixed group's required trait sets that the provider satisfies."""
        cache = self._problem.traits_met
        if row not in cache:
            self._budget.left -= len(self._problem.joint_traits) // _ITEMS_PER_STEP
            words = self._problem.snapshot.trait_words
            cache[row] = sum(
                1 << n
                for n, masks in enumerate(self._problem.joint_traits)
                if any(int(words[word][row]) & mask for word, mask in masks)
            )
        return cache[row]
