"""Derives a new in-memory snapshot of the resource providers from an old one and the changed providers.

If a provider tree keeps its shape, its providers keep their rows (array positions). Otherwise the tree is appended in
new rows, and its old rows are marked as unused ("dead").
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import chain

import numpy as np

from kilonova.placement.candidates.snapshot import (
    Ints,
    InventoryColumn,
    ProviderInfo,
    ProviderRecord,
    ProviderSnapshot,
    Rows,
    Words,
    build_column,
    create_empty,
)

Usage = tuple[int, Mapping[int, int]]
"""A provider's generation, and `used` by class id."""

_WORD = 64  # bits


def build(providers: Iterable[ProviderRecord]) -> ProviderSnapshot:
    """Return a snapshot of these providers. Trees must be complete."""
    return replace_trees(create_empty(), list(providers), ())


def update_usage(snapshot: ProviderSnapshot, usages: Mapping[int, Usage]) -> ProviderSnapshot:
    """Return a snapshot with new generations and `used` values, given by provider id. Unknown ids are ignored."""
    rows = [(snapshot.row_of[id_], usage) for id_, usage in usages.items() if id_ in snapshot.row_of]
    if not rows:
        return snapshot
    generation, summaries = snapshot.generation.copy(), snapshot.encoded_summaries.copy()
    by_class: dict[int, tuple[list[int], list[int]]] = {}
    for row, (number, used) in rows:
        generation[row] = number
        summaries[row] = None
        for class_id, amount in used.items():
            at, amounts = by_class.setdefault(class_id, ([], []))
            at.append(row)
            amounts.append(amount)
    columns = dict(snapshot.columns)
    for class_id, (at, amounts) in by_class.items():
        column = columns.get(class_id)
        if column is not None:
            columns[class_id] = _update_used(column, at, amounts)
    return replace(snapshot, generation=generation, columns=columns, encoded_summaries=summaries)


def _update_used(column: InventoryColumn, rows: list[int], amounts: list[int]) -> InventoryColumn:
    free = column.free.copy()
    positions = np.searchsorted(column.rows, rows)
    for position, row, amount in zip(positions.tolist(), rows, amounts, strict=True):
        if position < len(column.rows) and column.rows[position] == row:
            free[position] = column.capacity[position] - amount
    return replace(column, free=free)


def replace_trees(
    snapshot: ProviderSnapshot, trees: Sequence[ProviderRecord], deleted: Iterable[int]
) -> ProviderSnapshot:
    """Return a snapshot in which `trees` (complete trees, in any order) replace their providers' old records.

    deleted: ids of providers that no longer exist. If a provider has left a tree, that tree must be passed too.
    """
    dead = {snapshot.row_of[id_] for id_ in deleted if id_ in snapshot.row_of}
    edited: dict[int, ProviderRecord] = {}
    added: list[tuple[ProviderRecord, int, int]] = []  # record, row of parent in the new tree (relative), subtree size
    bases: list[int] = []
    length = len(snapshot)
    for tree in _order_trees(trees):
        rows = [snapshot.row_of.get(record.id) for record, _, _ in tree]
        if _has_same_shape(snapshot, tree, rows):
            edited.update((row, record) for row, (record, _, _) in zip(rows, tree, strict=True) if row is not None)
            continue
        for row in rows:
            if row is not None:  # a root's old tree becomes dead rows; moved members come with their new tree
                dead.update(range(row, row + int(snapshot.subtree_size[row])) if snapshot.parent[row] < 0 else (row,))
        bases.extend([length + len(added)] * len(tree))
        added.extend(tree)
    if dead or added:
        return _rebuild_rows(snapshot, dead, edited, added, bases)
    return _edit_in_place(snapshot, edited) if edited else snapshot


def _edit_in_place(old: ProviderSnapshot, edited: dict[int, ProviderRecord]) -> ProviderSnapshot:
    """Return a copy of a provider snapshot in which the providers in `edited` have new data but the same rows."""
    by_id = {record.id: record for record in edited.values()}
    info, summaries, generation = old.info.copy(), old.encoded_summaries.copy(), old.generation.copy()
    for row, record in edited.items():
        info[row], summaries[row], generation[row] = _build_info(record, by_id), None, record.generation
    dropped = np.fromiter(edited, np.int32, len(edited))
    before = [known for row in edited if (known := old.info[row]) is not None]
    bits, words = old.trait_bits, old.trait_words
    if any(known.traits != record.traits for known, record in zip(before, edited.values(), strict=True)):
        bits, words = _update_traits(old, dropped, edited, len(old))
    return replace(
        old,
        info=info,
        encoded_summaries=summaries,
        generation=generation,
        trait_bits=bits,
        trait_words=words,
        columns=_update_columns(old, dropped, edited),
        aggregates=_update_aggregates(old, dropped, edited),
    )


def _rebuild_rows(
    old: ProviderSnapshot,
    dead: set[int],
    edited: dict[int, ProviderRecord],
    added: list[tuple[ProviderRecord, int, int]],
    bases: list[int],
) -> ProviderSnapshot:
    length, total = len(old), len(old) + len(added)
    written = dict(edited)
    written.update((length + n, record) for n, (record, _, _) in enumerate(added))
    row_of, row_of_uuid = _update_indexes(old, dead, written)
    info: list[ProviderInfo | None] = [*old.info, *([None] * len(added))]
    generation = np.concatenate([old.generation, np.zeros(len(added), np.int64)])
    alive = np.concatenate([old.alive, np.ones(len(added), np.bool_)])
    for row in dead:
        info[row], alive[row], generation[row] = None, False, 0
    by_id = {record.id: record for record in written.values()}
    for row, record in written.items():
        info[row] = _build_info(record, by_id)
        generation[row] = record.generation
    base = np.array(bases, np.int32)
    relative = np.array([parent for _, parent, _ in added], np.int32)
    summaries: list[bytes | None] = [*old.encoded_summaries, *([None] * len(added))]
    for row in (*dead, *edited):
        summaries[row] = None
    dropped = np.fromiter(chain(dead, edited), np.int32, len(dead) + len(edited))
    bits, words = _update_traits(old, dropped, written, total)
    count = int(alive.sum())
    root = np.concatenate([old.root, base])
    return ProviderSnapshot(
        info=info,
        generation=generation,
        root=root,
        parent=np.concatenate([old.parent, np.where(relative < 0, -1, base + relative).astype(np.int32)]),
        subtree_size=np.concatenate([old.subtree_size, np.array([size for _, _, size in added], np.int32)]),
        alive=alive,
        row_of=row_of,
        row_of_uuid=row_of_uuid,
        columns=_update_columns(old, dropped, written),
        trait_bits=bits,
        trait_words=words,
        aggregates=_update_aggregates(old, dropped, written),
        provider_count=count,
        flat=int((root[alive] == np.nonzero(alive)[0]).sum()) == count,
        encoded_summaries=summaries,
    )


def _update_indexes(
    old: ProviderSnapshot, dead: set[int], written: Mapping[int, ProviderRecord]
) -> tuple[dict[int, int], dict[str, int]]:
    row_of, row_of_uuid = old.row_of.copy(), old.row_of_uuid.copy()
    for row in dead:
        info = old.info[row]
        if info is not None and row_of.get(info.id) == row:
            del row_of[info.id]
            del row_of_uuid[info.uuid]
    for row, record in written.items():
        row_of[record.id] = row
        row_of_uuid[record.uuid] = row
    return row_of, row_of_uuid


def _build_info(record: ProviderRecord, by_id: Mapping[int, ProviderRecord]) -> ProviderInfo:
    parent = by_id.get(record.parent_id) if record.parent_id is not None else None
    root = by_id.get(record.root_id, record)
    return ProviderInfo(
        record.id,
        record.uuid,
        record.name,
        parent.uuid if parent else None,
        root.uuid,
        record.updated_at,
        tuple(sorted(record.inventories)),
        record.traits,
        record.aggregates,
    )


# -- trees ------------------------------------------------------------------------------------------------------


def _order_trees(providers: Sequence[ProviderRecord]) -> list[list[tuple[ProviderRecord, int, int]]]:
    """Return each tree in pre-order, as (record, parent's index or -1, subtree size). Siblings sort by id."""
    children: dict[int, list[ProviderRecord]] = {}
    roots: list[ProviderRecord] = []
    for record in providers:
        if record.parent_id is None:
            roots.append(record)
        else:
            children.setdefault(record.parent_id, []).append(record)
    return [[(root, -1, 1)] if root.id not in children else _walk_pre_order(root, children) for root in roots]


def _walk_pre_order(
    root: ProviderRecord, children: Mapping[int, list[ProviderRecord]]
) -> list[tuple[ProviderRecord, int, int]]:
    order: list[tuple[ProviderRecord, int]] = []
    todo: list[tuple[ProviderRecord, int]] = [(root, -1)]
    while todo:
        record, parent = todo.pop()
        row = len(order)
        order.append((record, parent))
        below = sorted(children.get(record.id, ()), key=lambda child: child.id, reverse=True)
        todo.extend((child, row) for child in below)
    sizes = [1] * len(order)
    for row in range(len(order) - 1, 0, -1):
        sizes[order[row][1]] += sizes[row]
    return [(record, parent, size) for (record, parent), size in zip(order, sizes, strict=True)]


def _has_same_shape(
    snapshot: ProviderSnapshot, tree: list[tuple[ProviderRecord, int, int]], rows: list[int | None]
) -> bool:
    """Return whether the snapshot has the same providers in the same positions of this tree.

    UUIDs are compared as well, because a restored database may have given an id to another provider.
    """
    first = rows[0]
    if first is None or int(snapshot.subtree_size[first]) != len(tree) or int(snapshot.parent[first]) != -1:
        return False
    for n, (row, (record, parent, _)) in enumerate(zip(rows, tree, strict=True)):
        if row != first + n or (n and int(snapshot.parent[row]) != first + parent):
            return False
        known = snapshot.info[row]
        if known is None or known.uuid != record.uuid:
            return False
    return True


# -- columns, traits, aggregates ----------------------------------------------------------------------------------


def _update_columns(
    old: ProviderSnapshot, dropped: Rows, written: Mapping[int, ProviderRecord]
) -> dict[int, InventoryColumn]:
    fresh: dict[int, list[tuple[int, int, int, int, int, int]]] = {}
    for row, record in sorted(written.items()):
        for class_id, numbers in record.inventories.items():
            fresh.setdefault(class_id, []).append((row, *numbers))
    columns = dict(old.columns)
    for class_id in {id_ for info in _list_info(old, dropped) for id_ in info.classes} | fresh.keys():
        column = _update_column(columns.pop(class_id, None), dropped, fresh.get(class_id))
        if len(column.rows):
            columns[class_id] = column
    return columns


def _list_info(old: ProviderSnapshot, rows: Rows) -> list[ProviderInfo]:
    return [info for row in rows.tolist() if (info := old.info[row]) is not None]


def _update_column(
    old: InventoryColumn | None, dropped: Rows, fresh: list[tuple[int, int, int, int, int, int]] | None
) -> InventoryColumn:
    if old is not None and len(dropped):
        positions = _find_positions(old.rows, dropped)
        if fresh is not None and np.array_equal(np.sort(old.rows[positions]), [numbers[0] for numbers in fresh]):
            return _replace_values(old, np.sort(positions), np.array(fresh, np.int64))
        kept = np.ones(len(old.rows), np.bool_)
        kept[positions] = False
        old = build_column(
            old.rows[kept],
            old.capacity[kept],
            old.used[kept],
            old.min_unit[kept],
            old.max_unit[kept],
            old.step_size[kept],
        )
    if fresh is None:
        assert old is not None
        return old
    block: Ints = np.array(fresh, np.int64)
    rows = block[:, 0].astype(np.int32)
    parts = [np.ascontiguousarray(block[:, n]) for n in range(1, 6)]
    if old is None:
        return build_column(rows, *parts)
    rows = np.concatenate([old.rows, rows])
    whole = [
        np.concatenate(pair)
        for pair in zip((old.capacity, old.used, old.min_unit, old.max_unit, old.step_size), parts, strict=True)
    ]
    if len(old.rows) and rows[len(old.rows)] < rows[len(old.rows) - 1]:
        order = np.argsort(rows, kind="stable")
        rows, whole = rows[order], [part[order] for part in whole]
    return build_column(rows, *whole)


def _replace_values(old: InventoryColumn, positions: Ints, block: Ints) -> InventoryColumn:
    """Return a copy of a resource class's inventory arrays, with the values of `block` at `positions`."""
    parts = [part.copy() for part in (old.capacity, old.used, old.min_unit, old.max_unit, old.step_size)]
    for n, part in enumerate(parts, 1):
        part[positions] = block[:, n]
    return build_column(old.rows, *parts)


def _find_positions(rows: Rows, targets: Rows) -> Ints:
    """Return the positions of the `targets` in an ascending array of rows; missing targets are omitted."""
    positions: Ints = np.searchsorted(rows, targets)
    present: Ints = positions[rows[np.minimum(positions, len(rows) - 1)] == targets]
    return present


def _update_traits(
    old: ProviderSnapshot, dropped: Rows, written: Mapping[int, ProviderRecord], total: int
) -> tuple[dict[int, int], list[Words]]:
    bits = old.trait_bits
    unknown = {trait for record in written.values() for trait in record.traits} - bits.keys()
    if unknown:
        bits = bits | {trait: len(bits) + n for n, trait in enumerate(sorted(unknown))}
    count = (len(bits) + _WORD - 1) // _WORD
    more = total - len(old)
    words = [np.concatenate([word, np.zeros(more, np.uint64)]) for word in old.trait_words]
    words += [np.zeros(total, np.uint64) for _ in range(count - len(words))]
    for word in words:
        word[dropped] = 0
    masks: dict[tuple[int, ...], list[tuple[int, int]]] = {}
    groups: dict[tuple[int, ...], list[int]] = {}
    for row, record in written.items():
        if record.traits:
            groups.setdefault(record.traits, []).append(row)
    for traits, rows in groups.items():
        masks[traits] = to_word_masks(bits, traits)
        for at, mask in masks[traits]:
            words[at][rows] = mask
    return bits, words


def to_word_masks(bits: Mapping[int, int], traits: Iterable[int]) -> list[tuple[int, int]]:
    """Convert a set of trait ids to (index of 64-bit word, bit mask) pairs. `bits` must contain each trait."""
    masks: dict[int, int] = {}
    for trait in traits:
        word, bit = divmod(bits[trait], _WORD)
        masks[word] = masks.get(word, 0) | (1 << bit)
    return sorted(masks.items())


def _update_aggregates(old: ProviderSnapshot, dropped: Rows, written: Mapping[int, ProviderRecord]) -> dict[str, Rows]:
    fresh: dict[str, list[int]] = {}
    for row, record in written.items():
        for aggregate in record.aggregates:
            fresh.setdefault(aggregate, []).append(row)
    members = dict(old.aggregates)
    for aggregate in {name for info in _list_info(old, dropped) for name in info.aggregates} | fresh.keys():
        rows = members.pop(aggregate, None)
        if rows is not None and len(dropped):
            rows = rows[~np.isin(rows, dropped)]
        if aggregate in fresh:
            more = np.array(sorted(fresh[aggregate]), np.int32)
            rows = more if rows is None else np.sort(np.concatenate([rows, more]))
        if rows is not None and len(rows):
            members[aggregate] = rows
    return members
