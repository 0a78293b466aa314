"""Prepares a candidate search: finds the rows of the snapshot that are eligible for each slot of the request.

A candidate never combines arbitrary providers. It stays in the scope of one anchor: the anchor is the root of a
provider tree, and its scope consists of that tree and the sharing providers that serve it, which are those in an
aggregate that any provider of the tree is a member of.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

import numpy as np

from kilonova.placement.candidates import row_filters
from kilonova.placement.candidates.request import Query, RequestGroup, Slot
from kilonova.placement.candidates.snapshot import Ints, Mask, ProviderSnapshot, Rows
from kilonova.placement.candidates.snapshot_update import to_word_masks

MAX_PAIRS = 1 << 23
"""The maximum number of (anchor, row) pairs to keep in memory for a request, over all slots."""


@dataclass(frozen=True, slots=True)
class SharingLinks:
    """Parallel arrays that pair each sharing provider's row with the root (anchor) of each other tree it serves."""

    rows: Rows
    anchors: Rows


@dataclass(frozen=True, slots=True)
class SearchSpace:
    """The search space of a candidates query: the providers (snapshot rows) eligible for each slot in each scope.

    The eligible rows of slot `s` for `anchors[t]` are `rows[s][start[s][t] : start[s][t] + count[s][t]]`.

    limits: for each class that several slots request, by row: the amount that one candidate can allocate, which is the
    lesser of the free amount and max_unit. joint_traits: the sets of required traits of the unsuffixed group; its
    providers together need a trait of each. A set is a list of (word, mask). truncated: some anchors were left out.
    traits_met: a cache, by row, of the sets that the row satisfies, as bits.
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
        """Return the rows that are eligible for a slot in one scope."""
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
    """Build the search space: the eligible rows among `candidates`, and the trees that can serve every slot.

    If the result would exceed MAX_PAIRS, only as many trees are kept as the search budget allows to examine.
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
    """Yield, for each slot, its eligible rows and the links of the sharing providers among them."""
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
    """Return the anchors whose scope contains at least one of these rows."""
    mask = np.zeros(len(snapshot), np.bool_)
    mask[snapshot.root[own]] = True
    mask[served.anchors] = True
    return mask


def _mask_trees(snapshot: ProviderSnapshot, anchors: Rows) -> Mask:
    """Return the rows of the anchors' trees."""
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
    """Return (anchor, row) pairs sorted by anchor, with a tree's own rows before its sharing providers' rows."""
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
    """Return the total amount of each class that more than one slot requests."""
    amounts_of: dict[int, list[int]] = {}
    for slot in slots:
        for class_id, amount in slot.needs:
            amounts_of.setdefault(class_id, []).append(amount)
    return {class_id: sum(amounts) for class_id, amounts in amounts_of.items() if len(amounts) > 1}


def _mask_allowed(snapshot: ProviderSnapshot, group: RequestGroup, shared: Rows) -> Mask | None:
    """Return the rows that satisfy a group's conditions, except the traits that its providers may have jointly.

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
