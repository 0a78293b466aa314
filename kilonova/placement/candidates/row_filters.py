"""Vectorized filters that select the resource providers (rows of the snapshot) that meet a request's conditions."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from kilonova.placement.candidates.request import Query, RequestGroup, Slot
from kilonova.placement.candidates.snapshot import Mask, ProviderSnapshot, Rows
from kilonova.placement.candidates.snapshot_update import to_word_masks

_NONE = np.zeros(0, np.int32)


def find_fitting(snapshot: ProviderSnapshot, class_id: int, amount: int) -> Rows:
    """Return the providers (snapshot rows) that can allocate this amount of a resource class.

    Checks the free capacity, min_unit, max_unit and step_size.
    """
    column = snapshot.columns.get(class_id)
    if column is None:
        return _NONE
    fits = column.free >= amount
    if column.largest_min_unit > amount:
        fits &= column.min_unit <= amount
    if column.smallest_max_unit < amount:
        fits &= column.max_unit >= amount
    if not column.unit_steps:
        fits &= amount % column.step_size == 0
    return column.rows[fits]


def find_eligible(snapshot: ProviderSnapshot, slot: Slot, allowed: Mask | None) -> Rows:
    """Return the providers (snapshot rows) in `allowed` that have the resources for one part of a request.

    slot: that part. If it needs no resources, all allowed providers are returned.
    """
    if not slot.needs:
        return np.nonzero(snapshot.alive if allowed is None else allowed & snapshot.alive)[0].astype(np.int32)
    rows = find_fitting(snapshot, *slot.needs[0])
    for need in slot.needs[1:]:
        if not len(rows):
            break
        rows = rows[np.isin(rows, find_fitting(snapshot, *need), assume_unique=True)]
    return rows if allowed is None else rows[allowed[rows]]


def mask_allowed_rows(snapshot: ProviderSnapshot, group: RequestGroup, *, skip_required: bool) -> Mask | None:
    """Return a mask of the providers that meet a request group's conditions on traits, aggregates and tree.

    Returns None if the group has no such conditions. skip_required: ignore the required traits, because several
    providers may satisfy them together.
    """
    masks: list[Mask] = []
    if not skip_required:
        masks.extend(_mask_traits(snapshot, traits) for traits in group.required)
    if group.forbidden:
        masks.append(~_mask_traits(snapshot, group.forbidden))
    masks.extend(_mask_members(snapshot, aggregates, not group.suffix) for aggregates in group.member_of)
    if group.not_member_of:
        masks.append(~_mask_members(snapshot, group.not_member_of, not group.suffix))
    if group.in_tree is not None:
        masks.append(_mask_tree(snapshot, group.in_tree))
    return _intersect(masks)


def mask_allowed_roots(snapshot: ProviderSnapshot, query: Query) -> Mask | None:
    """Return a boolean mask of the resource providers in trees that satisfy the query's `root_required`.

    Returns None if the query has no `root_required`.
    """
    masks = [_mask_traits(snapshot, (trait,)) for trait in query.root_required]
    if query.root_forbidden:
        masks.append(~_mask_traits(snapshot, query.root_forbidden))
    mask = _intersect(masks)
    return None if mask is None else mask[snapshot.root]


def mask_any_trait(snapshot: ProviderSnapshot, traits: Iterable[int]) -> Mask:
    """Return a mask of the resource providers that have at least one of the traits."""
    return _mask_traits(snapshot, traits)


def mask_any_aggregate(snapshot: ProviderSnapshot, aggregates: Iterable[str], *, through_root: bool) -> Mask:
    """Return a mask of the resource providers that are in at least one of the aggregates.

    through_root: a provider is also in the aggregates of its root.
    """
    return _mask_members(snapshot, aggregates, through_root)


def _intersect(masks: list[Mask]) -> Mask | None:
    if not masks:
        return None
    mask = masks[0]
    for other in masks[1:]:
        mask = mask & other
    return mask


def _mask_traits(snapshot: ProviderSnapshot, traits: Iterable[int]) -> Mask:
    mask = np.zeros(len(snapshot), np.bool_)
    known = [trait for trait in traits if trait in snapshot.trait_bits]
    for word, bits in to_word_masks(snapshot.trait_bits, known):
        mask |= (snapshot.trait_words[word] & np.uint64(bits)) != 0
    return mask


def _mask_members(snapshot: ProviderSnapshot, aggregates: Iterable[str], through_root: bool) -> Mask:
    mask = np.zeros(len(snapshot), np.bool_)
    for aggregate in aggregates:
        rows = snapshot.aggregates.get(aggregate)
        if rows is not None:
            mask[rows] = True
    return mask | mask[snapshot.root] if through_root and not snapshot.flat else mask


def _mask_tree(snapshot: ProviderSnapshot, uuid: str) -> Mask:
    row = snapshot.row_of_uuid.get(uuid)
    if row is None:
        return np.zeros(len(snapshot), np.bool_)
    return np.asarray(snapshot.root == snapshot.root[row])
