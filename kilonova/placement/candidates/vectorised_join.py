"""Finds allocation candidates in many small provider trees at once, with a vectorised join.

A "slot" is a part of the request that one provider must serve. The join combines the eligible providers of each slot in
one table, which is cheaper than a separate search of each tree. After each slot, combinations that violate a condition
are removed before the next slot is joined.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from kilonova.placement.candidates.search_space import SearchSpace
from kilonova.placement.candidates.snapshot import Ints, Mask, Rows

MAX_COMBINATIONS = 64
"""Scopes with more combinations of options are searched (`backtracking`) instead of joined."""

MAX_SLOTS = 16
"""Requests with more slots, same_subtree lists or trait sets are searched: a join compares each with every row."""

_CHUNK_ROWS = 1 << 17


def is_small(problem: SearchSpace) -> Mask:
    """Return a mask of the scopes (provider trees) that have few enough combinations to be joined."""
    query = problem.query
    if max(len(problem.slots), len(query.same_subtree), len(problem.joint_traits)) > MAX_SLOTS:
        return np.zeros(len(problem.anchors), np.bool_)
    return np.asarray(count_combinations(problem) <= MAX_COMBINATIONS)


def count_combinations(problem: SearchSpace) -> Ints:
    """Return, per provider tree, the number of ways to choose a provider for each part of the request.

    The numbers are capped at 2**40 to prevent overflow.
    """
    product = np.ones(len(problem.anchors), np.int64)
    for count in problem.count:
        product = np.minimum(product * count, 1 << 40)
    return product


def iter_chunks(problem: SearchSpace, trees: Ints) -> Iterator[tuple[Ints, Rows]]:
    """Find the allocation candidates of the given provider trees, and yield them in batches of limited size.

    Each batch is a pair of arrays. The first has each candidate's tree, in ascending order. The second has the
    providers, with a row per candidate and a column per part (slot) of the request.

    trees: the trees to search, as indexes into `problem.anchors`.
    """
    sizes = np.cumsum(count_combinations(problem)[trees])
    start = 0
    while start < len(trees):
        before = int(sizes[start - 1]) if start else 0
        end = max(start + 1, int(np.searchsorted(sizes, before + _CHUNK_ROWS)))
        yield _join(problem, trees[start:end])
        start = end


def _join(problem: SearchSpace, trees: Ints) -> tuple[Ints, Rows]:
    scope = trees
    chosen: list[Rows] = []
    for n in range(len(problem.slots)):
        count, start = problem.count[n][scope], problem.start[n][scope]
        parent = np.repeat(np.arange(len(scope)), count)
        offset = np.arange(len(parent)) - np.repeat(np.cumsum(count) - count, count)
        rows = problem.rows[n][start[parent] + offset]
        chosen = [column[parent] for column in chosen]
        scope = scope[parent]
        fits = _check_slot(problem, n, chosen, rows)
        chosen.append(rows)
        if fits is not None:
            chosen = [column[fits] for column in chosen]
            scope = scope[fits]
    valid = _check_candidates(problem, chosen)
    if valid is not None:
        chosen = [column[valid] for column in chosen]
        scope = scope[valid]
    return scope, np.stack(chosen, axis=1)


def _check_slot(problem: SearchSpace, n: int, chosen: list[Rows], rows: Rows) -> Mask | None:
    """Return a boolean mask of the providers in `rows` that can serve part `n` of an allocation request.

    Returns None if no condition applies to that part.

    chosen: the providers already chosen for the earlier parts.
    """
    slot, fits = problem.slots[n], None
    for before in range(n):
        other = problem.slots[before]
        if problem.query.isolate and slot.suffix and other.suffix:
            fits = _intersect(fits, chosen[before] != rows)
        if not problem.query.nested:
            root = problem.snapshot.root
            fits = _intersect(fits, (chosen[before] == rows) | (root[chosen[before]] != root[rows]))
    for class_id, amount in slot.needs:
        total: Ints | None = None
        for before in range(n):
            other_amount = dict(problem.slots[before].needs).get(class_id)
            if other_amount is not None:
                total = (0 if total is None else total) + other_amount * (chosen[before] == rows).astype(np.int64)
        if total is not None:
            fits = _intersect(fits, total + amount <= problem.limits[class_id][rows])
    return fits


def _check_candidates(problem: SearchSpace, chosen: list[Rows]) -> Mask | None:
    """Return a mask of the candidates that satisfy same_subtree and the unsuffixed group's required traits.

    The group's providers may have those traits jointly. Returns None if no condition applies.
    """
    valid: Mask | None = None
    snapshot = problem.snapshot
    for suffixes in problem.query.same_subtree:
        positions = [n for n, slot in enumerate(problem.slots) if slot.suffix in suffixes]
        if len(positions) > 1:
            subtree_rows = np.stack([chosen[n] for n in positions])
            top = subtree_rows.min(axis=0)
            valid = _intersect(valid, subtree_rows.max(axis=0) < top + snapshot.subtree_size[top])
    unsuffixed = [chosen[n] for n, slot in enumerate(problem.slots) if not slot.suffix]
    for masks in problem.joint_traits:
        met = np.zeros(len(unsuffixed[0]), np.bool_)
        for word, bits in masks:
            for rows in unsuffixed:
                met |= (snapshot.trait_words[word][rows] & np.uint64(bits)) != 0
        valid = _intersect(valid, met)
    return valid


def _intersect(mask: Mask | None, more: Mask) -> Mask:
    return more if mask is None else mask & more
