"""Imports the inventories, traits and aggregates of providers from the source Placement database.

The column `inventories.capacity` is computed here, as the source does not store it. The column `inventories.used` is
set later, at the end of the import.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

import sqlalchemy as sa

from kilonova.operate.placement import import_source
from kilonova.operate.placement.import_source import ImportSource
from kilonova.operate.placement.import_target import ImportTarget
from kilonova.placement.store.inventories import Inventory
from kilonova.placement.store.schema import inventories, provider_aggregates, provider_traits

BATCH: Final = 500
_IDS: Final[sa.BindParameter[Any]] = sa.bindparam("ids", expanding=True)
_VALUES: Final = (
    "total", "reserved", "min_unit", "max_unit", "step_size", "allocation_ratio", "capacity",
    "created_at", "updated_at",
)  # fmt: skip
_ONE = sa.and_(inventories.c.provider_id == sa.bindparam("p"), inventories.c.class_id == sa.bindparam("c"))
_LOCAL_INVENTORIES = sa.select(inventories).where(inventories.c.provider_id.in_(_IDS))
_INSERT = sa.insert(inventories)
_UPDATE = sa.update(inventories).where(_ONE).values({name: sa.bindparam(f"v_{name}") for name in _VALUES})
_DELETE = sa.delete(inventories).where(_ONE)
_TRAITS = sa.select(provider_traits.c.provider_id, provider_traits.c.trait_id).where(
    provider_traits.c.provider_id.in_(_IDS)
)
_ADD_TRAIT = sa.insert(provider_traits)
_DROP_TRAIT = sa.delete(provider_traits).where(
    provider_traits.c.provider_id == sa.bindparam("p"), provider_traits.c.trait_id == sa.bindparam("x")
)
_AGGREGATES = sa.select(provider_aggregates.c.provider_id, provider_aggregates.c.aggregate).where(
    provider_aggregates.c.provider_id.in_(_IDS)
)
_ADD_AGGREGATE = sa.insert(provider_aggregates)
_DROP_AGGREGATE = sa.delete(provider_aggregates).where(
    provider_aggregates.c.provider_id == sa.bindparam("p"), provider_aggregates.c.aggregate == sa.bindparam("x")
)

Ids = Mapping[int, int]


def sync(target: ImportTarget, source: ImportSource, ids: Ids, batch: Sequence[int]) -> None:
    """Import the inventories, traits and aggregates of a batch of providers.

    ids: maps the source's provider ids to local ids.
    """
    local_ids = [ids[source_id] for source_id in batch]
    _sync_inventories(target, source, ids, batch, local_ids)
    desired = {
        (ids[source_id], target.ids["trait"][name]) for source_id, name in import_source.read_traits(source, batch)
    }
    current = {(row[0], row[1]) for row in target.connection.execute(_TRAITS, {"ids": local_ids})}
    _sync_pairs(target, current, desired, (_ADD_TRAIT, _DROP_TRAIT), "provider traits", "trait_id")
    desired_aggregates = {(ids[source_id], uuid) for source_id, uuid in import_source.read_aggregates(source, batch)}
    current_aggregates = {(row[0], row[1]) for row in target.connection.execute(_AGGREGATES, {"ids": local_ids})}
    _sync_pairs(
        target,
        current_aggregates,
        desired_aggregates,
        (_ADD_AGGREGATE, _DROP_AGGREGATE),
        "provider aggregates",
        "aggregate",
    )


def _sync_inventories(
    target: ImportTarget, source: ImportSource, ids: Ids, batch: Sequence[int], local_ids: Sequence[int]
) -> None:
    classes = target.ids["class"]
    desired = {
        (ids[source_id], classes[name]): _to_values(row, timestamps)
        for source_id, name, row, timestamps in import_source.read_inventories(source, batch)
    }
    current = {
        (row.provider_id, row.class_id): tuple(getattr(row, name) for name in _VALUES)
        for row in target.connection.execute(_LOCAL_INVENTORIES, {"ids": local_ids})
    }
    created = [key for key in desired if key not in current]
    changed = [key for key in desired if key in current and desired[key] != current[key]]
    removed = [key for key in current if key not in desired]
    target.write(
        _INSERT,
        [
            {"provider_id": p, "class_id": c, "used": 0, **dict(zip(_VALUES, desired[p, c], strict=True))}
            for p, c in created
        ],
        "inventories",
        "made",
    )
    rows = [
        {"p": p, "c": c, **{f"v_{name}": value for name, value in zip(_VALUES, desired[p, c], strict=True)}}
        for p, c in changed
    ]
    target.write(_UPDATE, rows, "inventories", "changed")
    target.write(_DELETE, [{"p": p, "c": c} for p, c in removed], "inventories", "removed")
    target.touch(p for p, _ in created + changed + removed)


def _to_values(row: Any, timestamps: import_source.Timestamps) -> tuple[Any, ...]:
    inventory = Inventory(
        row.total, row.reserved, row.min_unit, row.max_unit, row.step_size, float(row.allocation_ratio)
    )
    return tuple(getattr(inventory, name) for name in _VALUES[:-2]) + tuple(timestamps)


def _sync_pairs(
    target: ImportTarget,
    current: set[tuple[int, Any]],
    desired: set[tuple[int, Any]],
    statements: tuple[sa.Insert, sa.Delete],
    table: str,
    column: str,
) -> None:
    """Insert and delete (provider id, trait or aggregate) rows to turn the `current` set into the `desired` set."""
    add, drop = statements
    new, removed = sorted(desired - current), sorted(current - desired)
    target.write(add, [{"provider_id": p, column: x} for p, x in new], table, "made")
    target.write(drop, [{"p": p, "x": x} for p, x in removed], table, "removed")
    target.touch(p for p, _ in new + removed)
