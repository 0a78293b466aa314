"""The entry point of the allocation candidates search, which chooses a strategy for each provider tree.

Single providers that can serve the whole request are found with vector operations. Candidates with several providers
are found by one join over all small trees (`vectorised_join`), and by a depth-first search of each large tree
(`backtracking`).

min_unit and step_size apply to each part (slot) of the request; the free amount and max_unit apply to the sum of the
slots that a provider serves.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain

import numpy as np

from kilonova.placement.candidates import row_filters, vectorised_join
from kilonova.placement.candidates.backtracking import Assignment, Budget, search_scope
from kilonova.placement.candidates.request import Candidates, Query, Slot, make_slots
from kilonova.placement.candidates.search_space import (
    SearchSpace,
    SharingLinks,
    build_search_space,
    find_sharing_links,
    sum_contended_classes,
)
from kilonova.placement.candidates.snapshot import Ints, Mask, ProviderSnapshot, Rows

CandidateStream = Iterator[Assignment | None]
"""The result of `search_scope`: candidates, and None when the search of another scope should get a turn."""

_CELLS_PER_STEP = 16  # cells of a joined table that cost as much as a step of a search

MAX_CELLS = 500_000
"""The maximum size of a result in candidates times slots, since all of it is sent as JSON."""


def find(snapshot: ProviderSnapshot, query: Query, *, sharing: int | None = None) -> Candidates:
    """Find the allocation candidates for a query, up to its `limit`, in the order of the snapshot's providers.

    sharing: the id of the trait MISC_SHARES_VIA_AGGREGATE; None if it does not exist.
    """
    slots = make_slots(query)
    if not slots:
        return Candidates(slots)
    limit = max(1, MAX_CELLS // len(slots))
    capped = query.limit is None or query.limit > limit
    results = _search(snapshot, query, slots, sharing, limit if query.limit is None else min(query.limit, limit))
    return replace(results, truncated=True) if capped and len(results.rows) == limit else results


def _search(
    snapshot: ProviderSnapshot, query: Query, slots: tuple[Slot, ...], sharing: int | None, limit: int
) -> Candidates:
    shared = find_sharing_rows(snapshot, sharing)
    if (snapshot.flat or not query.nested) and not len(shared):  # one provider must serve all slots
        rows = _find_single_providers(snapshot, query, slots, None)[:limit]
        return Candidates(slots, [(row,) * len(slots) for row in rows.tolist()])
    return _search_trees(snapshot, query, slots, shared, limit)


def find_sharing_rows(snapshot: ProviderSnapshot, sharing: int | None) -> Rows:
    """Return the snapshot rows of all sharing providers.

    sharing: the id of the trait MISC_SHARES_VIA_AGGREGATE; None if it does not exist.
    """
    if sharing is None or sharing not in snapshot.trait_bits:
        return np.zeros(0, np.int32)
    return np.nonzero(row_filters.mask_any_trait(snapshot, (sharing,)))[0].astype(np.int32)


# -- everything on one provider -----------------------------------------------------------------------------------


def _find_single_providers(
    snapshot: ProviderSnapshot, query: Query, slots: tuple[Slot, ...], only: Mask | None
) -> Rows:
    """Return the providers (snapshot rows) that can serve the whole request alone.

    only: if given, limits the search to these providers.
    """
    if query.isolate and sum(1 for slot in slots if slot.suffix) > 1:
        return np.zeros(0, np.int32)
    allowed = only
    masks = (row_filters.mask_allowed_rows(snapshot, group, skip_required=False) for group in query.groups)
    for mask in chain((row_filters.mask_allowed_roots(snapshot, query),), masks):
        if mask is not None:
            allowed = mask if allowed is None else allowed & mask
    rows: Rows | None = None
    for slot in slots:
        fits = row_filters.find_eligible(snapshot, slot, allowed)
        rows = fits if rows is None else rows[np.isin(rows, fits, assume_unique=True)]
    assert rows is not None
    for class_id, total in sum_contended_classes(slots).items():
        if not len(rows):
            break
        rows = rows[_has_free(snapshot, rows, class_id, total)]
    return rows


def _has_free(snapshot: ProviderSnapshot, rows: Rows, class_id: int, total: int) -> Mask:
    column = snapshot.columns[class_id]
    at = np.searchsorted(column.rows, rows)
    return np.asarray((column.free[at] >= total) & (column.max_unit[at] >= total))


# -- over several providers -----------------------------------------------------------------------------------------


def _search_trees(
    snapshot: ProviderSnapshot, query: Query, slots: tuple[Slot, ...], shared: Rows, limit: int
) -> Candidates:
    links = find_sharing_links(snapshot, shared)
    single = _mask_isolated_roots(snapshot, shared, links)
    results = [(row,) * len(slots) for row in _find_single_providers(snapshot, query, slots, single)[:limit].tolist()]
    if len(results) >= limit:
        return Candidates(slots, results)
    problem = build_search_space(snapshot, query, slots, shared, links, ~single)
    budget = Budget(query.steps)
    seen: set[Assignment] = set()  # only candidates that consist of sharing providers are found through several anchors
    shared_set = set(shared.tolist())
    for rows in _iter_candidates(problem, budget, limit - len(results)):
        if shared_set and shared_set.issuperset(rows):
            if rows in seen:
                continue
            seen.add(rows)
        results.append(rows)
        if len(results) >= limit:
            return Candidates(slots, results)
    return Candidates(slots, results, problem.truncated or budget.left < 0)


def _mask_isolated_roots(snapshot: ProviderSnapshot, shared: Rows, links: SharingLinks) -> Mask:
    """Return a mask of the standalone providers: roots with no children that neither share nor are shared with."""
    single: Mask = np.asarray(snapshot.alive & (snapshot.subtree_size == 1) & (snapshot.parent < 0))
    single[shared] = False
    single[links.anchors] = False
    return single


def _iter_candidates(problem: SearchSpace, budget: Budget, limit: int) -> Iterator[Assignment]:
    """Yield the allocation candidates of all provider trees.

    If the query has a limit and `breadth`, takes one candidate from each tree in turn.
    """
    is_small = vectorised_join.is_small(problem)
    small = np.nonzero(is_small)[0]
    searches = _start_searches(problem, np.nonzero(~is_small)[0], budget)
    if problem.query.limit is not None and problem.query.breadth:
        yield from _alternate(_iter_rounds(problem, small, budget, limit), searches)
        return
    for _, table in _iter_joined(problem, small, budget):
        yield from map(tuple, table.tolist())
    yield from _run_in_sequence(searches)


def _start_searches(problem: SearchSpace, trees: Ints, budget: Budget) -> Iterator[CandidateStream]:
    """Start a depth-first search for candidates in each of these provider trees, until the budget is spent."""
    for tree in trees.tolist():
        if budget.left < 0:
            return
        yield search_scope(problem, tree, budget)


def _iter_joined(problem: SearchSpace, small: Ints, budget: Budget) -> Iterator[tuple[Ints, Rows]]:
    """Yield batches of candidates from the vectorised join of the small provider trees, within the budget."""
    for scope, table in vectorised_join.iter_chunks(problem, small):
        budget.left -= table.size // _CELLS_PER_STEP
        yield scope, table
        if budget.left < 0:
            return


def _iter_rounds(problem: SearchSpace, small: Ints, budget: Budget, limit: int) -> Iterator[Rows]:
    """Yield allocation candidates from small provider trees in rounds: every tree's first, then its second, etc.

    No further trees are searched once the first round has `limit` different candidates.
    """
    scopes: list[Ints] = []
    tables: list[Rows] = []
    firsts: set[Assignment] = set()
    for scope, table in _iter_joined(problem, small, budget):
        scopes.append(scope)
        tables.append(table)
        firsts.update(map(tuple, table[np.unique(scope, return_index=True)[1]].tolist()))
        if len(firsts) >= limit:
            break
    if not scopes:
        return
    scope, table = np.concatenate(scopes), np.concatenate(tables)
    rank = np.arange(len(scope)) - np.searchsorted(scope, scope)
    order = np.argsort(rank, kind="stable")
    start = 0
    for end in np.cumsum(np.bincount(rank)).tolist():
        yield table[order[start:end]]
        start = end


def _alternate(rounds: Iterator[Rows], searches: Iterator[CandidateStream]) -> Iterator[Assignment]:
    """Interleave allocation candidates: one from each small provider tree, then one from each large tree.

    rounds: the small trees' candidates, by round.
    searches: the large trees' searches, which start when first needed. A search that finds nothing for a while loses
        its turn.
    """
    ready: Rows | None = next(rounds, None)
    started: list[CandidateStream] = []
    turn: Iterable[CandidateStream] = searches
    while True:
        if ready is not None:
            yield from map(tuple, ready.tolist())
        unfinished: list[CandidateStream] = []
        for search in turn:
            for item in search:
                unfinished.append(search)
                if item is not None:
                    yield item
                break
        started, ready = unfinished, next(rounds, None)
        turn = started
        if not started and ready is None:
            return


def _run_in_sequence(searches: Iterator[CandidateStream]) -> Iterator[Assignment]:
    """Yield the allocation candidates of each provider tree's search in turn, finishing one before the next.

    A search that finds nothing for a while is put off until after the others.
    """
    turn: Iterable[CandidateStream] = searches
    while True:
        waiting: list[CandidateStream] = []
        for search in turn:
            for item in search:
                if item is None:
                    waiting.append(search)
                    break
                yield item
        if not waiting:
            return
        turn = waiting
