"""An immutable in-memory copy of all resource providers, stored by column (numpy arrays with one element per provider).

A request works on one snapshot from start to end; a change creates a new one (see `snapshot_update`). Providers are in
pre-order, so a tree is a slice and the subtree of a row is `[row, row + subtree_size)`. When a tree changes its shape,
its old rows stay as dead rows, and the tree is appended with new ones. Each resource class has a table of the rows that
have an inventory of it. Traits are bits in words of 64, aggregates are sorted arrays of rows.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any

import numpy as np
import numpy.typing as npt

from kilonova.core.data_classes import dataclass

Ints = npt.NDArray[np.int64]
Rows = npt.NDArray[np.int32]
Words = npt.NDArray[np.uint64]
Mask = npt.NDArray[np.bool_]


@dataclass(frozen=True, slots=True)
class ProviderRecord:
    """A provider as read from the database.

    inventories: (capacity, used, min_unit, max_unit, step_size) by class id.
    """

    id: int
    uuid: str
    name: str
    generation: int
    parent_id: int | None
    root_id: int
    updated_at: datetime
    inventories: Mapping[int, tuple[int, int, int, int, int]]
    traits: tuple[int, ...] = ()
    aggregates: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ProviderInfo:
    """The attributes of a resource provider that the in-memory snapshot does not store in numpy arrays.

    classes: the ids of the resource classes in the provider's inventory.
    """

    id: int
    uuid: str
    name: str
    parent_uuid: str | None
    root_uuid: str
    updated_at: datetime
    classes: tuple[int, ...]
    traits: tuple[int, ...]
    aggregates: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class InventoryColumn:
    """All providers' inventories of one resource class, as parallel arrays.

    rows: the providers' indexes in the snapshot, ascending.
    free: capacity minus used.
    """

    rows: Rows
    capacity: Ints
    free: Ints
    min_unit: Ints
    max_unit: Ints
    step_size: Ints
    largest_min_unit: int
    smallest_max_unit: int
    unit_steps: bool  # every step_size is 1

    @property
    def used(self) -> Ints:
        """The allocated amount of this resource class on each provider."""
        return self.capacity - self.free


@dataclass(frozen=True, slots=True)
class ProviderSnapshot:
    """An immutable copy of all resource providers, as arrays with one element (row) per provider.

    root and parent: the row of each provider's root and parent, -1 for no parent.
    trait_bits: a trait's position in `trait_words`.
    flat: no provider has children.
    encoded_summaries: a cache of JSON provider summaries, by row.
    """

    info: list[ProviderInfo | None]
    generation: Ints
    root: Rows
    parent: Rows
    subtree_size: Rows
    alive: Mask
    row_of: dict[int, int]
    row_of_uuid: dict[str, int]
    columns: dict[int, InventoryColumn]
    trait_bits: dict[int, int]
    trait_words: list[Words]
    aggregates: dict[str, Rows]
    provider_count: int
    flat: bool
    encoded_summaries: list[bytes | None]

    def __len__(self) -> int:
        return len(self.info)


def build_column(
    rows: Rows, capacity: Ints, used: Ints, min_unit: Ints, max_unit: Ints, step_size: Ints
) -> InventoryColumn:
    """Create the inventory table of one resource class, from arrays in ascending order of provider rows."""
    any_rows = len(rows) > 0
    return InventoryColumn(
        rows,
        capacity,
        capacity - used,
        min_unit,
        max_unit,
        step_size,
        int(min_unit.max()) if any_rows else 0,
        int(max_unit.min()) if any_rows else 0,
        bool((step_size == 1).all()),
    )


def create_empty() -> ProviderSnapshot:
    """Return a snapshot without providers."""
    rows = np.zeros(0, np.int32)
    return ProviderSnapshot(
        [], np.zeros(0, np.int64), rows, rows, rows, np.zeros(0, np.bool_), {}, {}, {}, {}, [], {}, 0, True, []
    )


def get_capacity_and_used(snapshot: ProviderSnapshot, row: int, class_id: int) -> tuple[int, int]:
    """Return the capacity and the used amount of a provider's inventory of a class, which must exist."""
    column = snapshot.columns[class_id]
    at = int(np.searchsorted(column.rows, row))
    capacity = int(column.capacity[at])
    return capacity, capacity - int(column.free[at])


def compute_checksum(snapshot: ProviderSnapshot) -> tuple[int, int, int]:
    """Return (provider count, sum of generations, sum of `used`), to compare with the same sums in the database."""
    generations = int(snapshot.generation[snapshot.alive].sum())
    return snapshot.provider_count, generations, sum(int(column.used.sum()) for column in snapshot.columns.values())


def compute_memory_size(snapshot: ProviderSnapshot) -> int:
    """Return the size of all arrays in bytes."""
    arrays: list[npt.NDArray[Any]] = [
        snapshot.generation,
        snapshot.root,
        snapshot.parent,
        snapshot.subtree_size,
        snapshot.alive,
        *snapshot.trait_words,
        *snapshot.aggregates.values(),
    ]
    for column in snapshot.columns.values():
        arrays += (column.rows, column.capacity, column.free, column.min_unit, column.max_unit, column.step_size)
    return sum(array.nbytes for array in arrays)
