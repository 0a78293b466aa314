"""Prepares a search for allocation candidates: finds the eligible providers for each part (slot) of the request.

All providers of a candidate come from one "scope": a provider tree plus the sharing providers that are in an aggregate
with any provider of that tree. The tree's root is called the scope's "anchor".
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field

import numpy as np

from kilonova.core.data_classes import dataclass
from kilonova.placement.candidates import row_filters
from kilonova.placement.candidates.request import Query, RequestGroup, Slot
from kilonova.placement.candidates.snapshot import Ints, Mask, ProviderSnapshot, Rows
from kilonova.placement.candidates.snapshot_update import to_word_masks

MAX_PAIRS = 1 << 23
"""The maximum number of (anchor, row) pairs to keep in memory for a request, over all slots."""


@dataclass(frozen=True, slots=True)
class SharingLinks:
    """Which provider trees each sharing provider serves, as parallel arrays of provider and tree root rows."""

    rows: Rows
    anchors: Rows


@dataclass(frozen=True, slots=True)
class SearchSpace:
    """The providers that are eligible for each part (slot) of an allocation candidates query, per provider tree.

    Providers are given as snapshot rows, and `anchors` are the trees' roots. The eligible providers for slot `s` in
    tree `t` are `rows[s][start[s][t] : start[s][t] + count[s][t]]`. truncated: some trees were left out.

    limits: for each resource class that several slots request, the most that one candidate can take from each provider:
    the lesser of its free amount and max_unit.

    joint_traits: the unsuffixed group's sets of required traits, each as a list of (word, bit mask); the group's
        providers together need one trait of each set.
    traits_met: a cache of the sets that each provider satisfies, as bits.
    """

    snapshot: ProviderSnapshot
    query: Query
    slots: tuple[Slot, ...]
    anchors: Rows
    rows: list[Rows]
    start: list[Ints]
    count: list[Ints]
    limits: dict[int, Ints]
    joint_traits: list[list[tuple[int, int]]]
    truncated: bool
    traits_met: dict[int, int] = field(default_factory=dict)

    def get_options(self, slot: int, tree: int) -> list[int]:
        """Return the providers (snapshot rows) that can serve one part of the request (`slot`) for a provider tree."""
        start = int(self.start[slot][tree])
        eligible: list[int] = self.rows[slot][start : start + int(self.count[slot][tree])].tolist()
        return eligible


def find_sharing_links(snapshot: ProviderSnapshot, shared: Rows) -> SharingLinks:
    """Find the roots (anchors) of the provider trees that each sharing provider serves."""
    rows: list[Rows] = []
    anchors: list[Rows] = []
    for row in shared.tolist():
        info = snapshot.info[row]
        members = [snapshot.aggregates[aggregate] for aggregate in info.aggregates] if info else []
        if members:
            served = np.unique(snapshot.root[np.concatenate(members)])
            served = served[served != snapshot.root[row]]
            rows.append(np.full(len(served), row, np.int32))
            anchors.append(served.astype(np.int32))
    none = np.zeros(0, np.int32)
    return SharingLinks(np.concatenate(rows) if rows else none, np.concatenate(anchors) if anchors else none)


def build_search_space(
    snapshot: ProviderSnapshot,
    query: Query,
    slots: tuple[Slot, ...],
    shared: Rows,
    links: SharingLinks,
    candidates: Mask,
) -> SearchSpace:
    """Find the eligible providers for each part (slot) of a request, and the trees that can serve all parts.

    candidates: the providers to consider. If the result would exceed MAX_PAIRS, it keeps only as many trees as the
    search budget can examine.
    """
    complete = candidates & (snapshot.root == np.arange(len(snapshot)))
    allowed = row_filters.mask_allowed_roots(snapshot, query)
    if allowed is not None:
        complete &= allowed
    too_many = len(slots) * (len(snapshot) + len(links.rows)) > MAX_PAIRS
    pairs: list[tuple[Rows, Rows]] = []
    for own, served in _iter_eligible_by_slot(snapshot, query, slots, shared, links, candidates):
        complete &= _mask_anchors(snapshot, own, served)
        if not too_many:
            pairs.append(_pair_with_anchors(snapshot, own, served))
    anchors = np.nonzero(complete)[0].astype(np.int32)
    total = len(anchors)
    if too_many:
        anchors = anchors[: max(1, query.steps // len(slots))]
        inside = _mask_trees(snapshot, anchors)
        pairs = [
            _pair_with_anchors(snapshot, own[inside[own]], _filter_links(served, np.isin(served.anchors, anchors)))
            for own, served in _iter_eligible_by_slot(snapshot, query, slots, shared, links, candidates)
        ]
    starts = [np.searchsorted(owners, anchors) for owners, _ in pairs]
    ends = [np.searchsorted(owners, anchors, "right") for owners, _ in pairs]
    counts = [end - start for start, end in zip(starts, ends, strict=True)]
    return SearchSpace(
        snapshot,
        query,
        slots,
        anchors,
        [rows for _, rows in pairs],
        starts,
        counts,
        _compute_limits(snapshot, slots),
        _build_joint_traits(snapshot, query),
        len(anchors) < total,
    )


def _iter_eligible_by_slot(
    snapshot: ProviderSnapshot,
    query: Query,
    slots: tuple[Slot, ...],
    shared: Rows,
    links: SharingLinks,
    candidates: Mask,
) -> Iterator[tuple[Rows, SharingLinks]]:
    """Yield the eligible providers for each part (slot) of a request, with the trees that sharing ones serve."""
    mask: Mask | None = None
    group = -1
    for slot in slots:
        if slot.group != group:
            group = slot.group
            mask = _mask_allowed(snapshot, query.groups[group], shared)
        rows = row_filters.find_eligible(snapshot, slot, mask)
        rows = rows[candidates[rows]]
        yield rows, _filter_links(links, np.isin(links.rows, rows))


def _filter_links(links: SharingLinks, mask: Mask) -> SharingLinks:
    return SharingLinks(links.rows[mask], links.anchors[mask])


def _mask_anchors(snapshot: ProviderSnapshot, own: Rows, served: SharingLinks) -> Mask:
    """Return a boolean mask of the root providers of all trees that can use one of the given providers.

    A tree can use its own providers, and the sharing providers that are in an aggregate with it.
    """
    mask = np.zeros(len(snapshot), np.bool_)
    mask[snapshot.root[own]] = True
    mask[served.anchors] = True
    return mask


def _mask_trees(snapshot: ProviderSnapshot, anchors: Rows) -> Mask:
    """Return a mask of all providers in the trees whose roots are `anchors`."""
    mask = np.zeros(len(snapshot), np.bool_)
    mask[anchors] = True
    return mask[snapshot.root]


def _build_joint_traits(snapshot: ProviderSnapshot, query: Query) -> list[list[tuple[int, int]]]:
    bits = snapshot.trait_bits
    return [
        to_word_masks(bits, [trait for trait in traits if trait in bits])
        for group in query.groups
        if not group.suffix
        for traits in group.required
    ]


def _pair_with_anchors(snapshot: ProviderSnapshot, rows: Rows, served: SharingLinks) -> tuple[Rows, Rows]:
    """Pair each provider row with the root of every tree that can use it, sorted by root.

    A tree's own providers come before its sharing providers.
    """
    owners = snapshot.root[rows]
    if len(served.rows):
        owners = np.concatenate([owners, served.anchors])
        rows = np.concatenate([rows, served.rows])
        order = np.argsort(owners, kind="stable")
        owners, rows = owners[order], rows[order]
    return owners, rows


def _compute_limits(snapshot: ProviderSnapshot, slots: tuple[Slot, ...]) -> dict[int, Ints]:
    limits = {}
    for class_id in sum_contended_classes(slots):
        limit = np.zeros(len(snapshot), np.int64)
        column = snapshot.columns.get(class_id)
        if column is not None:
            limit[column.rows] = np.minimum(column.free, column.max_unit)
        limits[class_id] = limit
    return limits


def sum_contended_classes(slots: tuple[Slot, ...]) -> dict[int, int]:
    """Return the total amount of each resource class that several parts (slots) of a request ask for."""
    amounts_of: dict[int, list[int]] = {}
    for slot in slots:
        for class_id, amount in slot.needs:
            amounts_of.setdefault(class_id, []).append(amount)
    return {class_id: sum(amounts) for class_id, amounts in amounts_of.items() if len(amounts) > 1}


def _mask_allowed(snapshot: ProviderSnapshot, group: RequestGroup, shared: Rows) -> Mask | None:
    """Return a mask of the providers that meet a request group's conditions, except jointly required traits.

    For sharing providers, member_of of the unsuffixed group applies to the provider itself, not to its root.
    """
    mask = row_filters.mask_allowed_rows(snapshot, group, skip_required=not group.suffix)
    if not len(shared) or snapshot.flat or group.suffix or mask is None or not (group.member_of or group.not_member_of):
        return mask
    own = np.ones(len(snapshot), np.bool_)
    for aggregates in group.member_of:
        own &= row_filters.mask_any_aggregate(snapshot, aggregates, through_root=False)
    if group.not_member_of:
        own &= ~row_filters.mask_any_aggregate(snapshot, group.not_member_of, through_root=False)
    rest = row_filters.mask_allowed_rows(snapshot, _strip_aggregates(group), skip_required=True)
    mask[shared] = own[shared] if rest is None else (own & rest)[shared]
    return mask


def _strip_aggregates(group: RequestGroup) -> RequestGroup:
    return RequestGroup(group.suffix, group.resources, group.required, group.forbidden, in_tree=group.in_tree)
