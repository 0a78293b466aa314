"""Extracts a few provider trees into a small snapshot, so that a search of them skips all other trees."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from kilonova.placement.candidates import snapshot_update
from kilonova.placement.candidates.snapshot import ProviderRecord, ProviderSnapshot


def extract_trees(snapshot: ProviderSnapshot, roots: Iterable[str]) -> ProviderSnapshot:
    """Return a copy of the provider snapshot with only the trees of these root UUIDs; unknown ones are ignored."""
    rows = [row for uuid in roots if (row := snapshot.row_of_uuid.get(uuid)) is not None]
    return snapshot_update.build(
        _to_record(snapshot, member) for row in rows for member in range(row, row + int(snapshot.subtree_size[row]))
    )


def find_roots(snapshot: ProviderSnapshot, providers: Iterable[int]) -> set[str]:
    """Return the root UUIDs of the providers with these ids. Unknown providers are ignored."""
    rows = [row for id_ in providers if (row := snapshot.row_of.get(id_)) is not None]
    return {info.root_uuid for row in rows if (info := snapshot.info[row]) is not None}


def _to_record(snapshot: ProviderSnapshot, row: int) -> ProviderRecord:
    info, parent = snapshot.info[row], int(snapshot.parent[row])
    above, root = snapshot.info[parent] if parent >= 0 else None, snapshot.info[int(snapshot.root[row])]
    assert info is not None
    assert root is not None
    return ProviderRecord(
        id=info.id,
        uuid=info.uuid,
        name=info.name,
        generation=int(snapshot.generation[row]),
        parent_id=above.id if above is not None else None,
        root_id=root.id,
        updated_at=info.updated_at,
        inventories={class_id: _read_inventory(snapshot, class_id, row) for class_id in info.classes},
        traits=info.traits,
        aggregates=info.aggregates,
    )


def _read_inventory(snapshot: ProviderSnapshot, class_id: int, row: int) -> tuple[int, int, int, int, int]:
    column = snapshot.columns[class_id]
    at = int(np.searchsorted(column.rows, row))
    capacity = int(column.capacity[at])
    return (
        capacity,
        capacity - int(column.free[at]),
        int(column.min_unit[at]),
        int(column.max_unit[at]),
        int(column.step_size[at]),
    )
