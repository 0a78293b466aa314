"""Reads the provider records from which snapshots are built."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.placement.candidates.snapshot import ProviderRecord
from kilonova.placement.candidates.snapshot_update import Usage
from kilonova.placement.store.schema import inventories, provider_aggregates, provider_traits, resource_providers
from kilonova.sql.connection import Connection

_CHUNK = 500

_ids: sa.BindParameter[int] = sa.bindparam("ids", expanding=True)
_PROVIDERS = sa.select(
    resource_providers.c.id,
    resource_providers.c.uuid,
    resource_providers.c.name,
    resource_providers.c.generation,
    resource_providers.c.parent_id,
    resource_providers.c.root_id,
    resource_providers.c.updated_at,
)
_INVENTORIES = sa.select(
    inventories.c.provider_id,
    inventories.c.class_id,
    inventories.c.capacity,
    inventories.c.used,
    inventories.c.min_unit,
    inventories.c.max_unit,
    inventories.c.step_size,
)
_TRAITS = sa.select(provider_traits.c.provider_id, provider_traits.c.trait_id).order_by(provider_traits.c.trait_id)
_AGGREGATES = sa.select(provider_aggregates.c.provider_id, provider_aggregates.c.aggregate).order_by(
    provider_aggregates.c.aggregate
)
_ROOTS_OF = sa.select(resource_providers.c.root_id).where(resource_providers.c.id.in_(_ids)).distinct()
_IN_TREES = _PROVIDERS.where(resource_providers.c.root_id.in_(_ids))
_INVENTORIES_OF = _INVENTORIES.where(inventories.c.provider_id.in_(_ids))
_TRAITS_OF = _TRAITS.where(provider_traits.c.provider_id.in_(_ids))
_AGGREGATES_OF = _AGGREGATES.where(provider_aggregates.c.provider_id.in_(_ids))
_USED_OF = (
    sa.select(resource_providers.c.id, resource_providers.c.generation, inventories.c.class_id, inventories.c.used)
    .outerjoin_from(resource_providers, inventories, inventories.c.provider_id == resource_providers.c.id)
    .where(resource_providers.c.id.in_(_ids))
)
_CHECKSUM = sa.select(
    sa.select(sa.func.count(resource_providers.c.id)).scalar_subquery(),
    sa.select(sa.func.coalesce(sa.func.sum(resource_providers.c.generation), 0)).scalar_subquery(),
    sa.select(sa.func.coalesce(sa.func.sum(inventories.c.used), 0)).scalar_subquery(),
)


def read_all_providers(connection: Connection) -> list[ProviderRecord]:
    """Read all resource providers from the database, for Placement's in-memory snapshot."""
    return _build_records(
        connection.execute(_PROVIDERS).all(),
        connection.execute(_INVENTORIES),
        connection.execute(_TRAITS),
        connection.execute(_AGGREGATES),
    )


def read_trees(connection: Connection, touched: Collection[int], roots: Collection[int]) -> list[ProviderRecord]:
    """Read every provider tree that contains a provider id in `touched` or has a root id in `roots`."""
    root_ids = set(roots)
    for ids in _iter_chunks(touched):
        root_ids.update(connection.execute(_ROOTS_OF, {"ids": ids}).scalars())
    provider_rows: list[Any] = []
    for ids in _iter_chunks(root_ids):
        provider_rows.extend(connection.execute(_IN_TREES, {"ids": ids}))
    parts: tuple[list[Any], list[Any], list[Any]] = ([], [], [])
    for ids in _iter_chunks([row.id for row in provider_rows]):
        for part, statement in zip(parts, (_INVENTORIES_OF, _TRAITS_OF, _AGGREGATES_OF), strict=True):
            part.extend(connection.execute(statement, {"ids": ids}))
    return _build_records(provider_rows, *parts)


def read_usages(connection: Connection, touched: Collection[int]) -> dict[int, Usage]:
    """Read the generation and the `used` values of providers."""
    by_provider: dict[int, tuple[int, dict[int, int]]] = {}
    for ids in _iter_chunks(touched):
        for id_, generation, class_id, used in connection.execute(_USED_OF, {"ids": ids}):
            by_class = by_provider.setdefault(id_, (generation, {}))[1]
            if class_id is not None:
                by_class[class_id] = used
    return {**by_provider}


def read_checksum(connection: Connection) -> tuple[int, int, int]:
    """Return (provider count, sum of generations, sum of `used`), to compare with the snapshot's checksum."""
    count, generations, used = connection.execute(_CHECKSUM).one()
    return int(count), int(generations), int(used)


def _build_records(
    providers: Sequence[Any], inventory_rows: Iterable[Any], traits: Iterable[Any], aggregates: Iterable[Any]
) -> list[ProviderRecord]:
    inventories_of: dict[int, dict[int, tuple[int, int, int, int, int]]] = {}
    for id_, class_id, capacity, used, min_unit, max_unit, step_size in inventory_rows:
        inventories_of.setdefault(id_, {})[class_id] = (capacity, used, min_unit, max_unit, step_size)
    traits_of = _group_by_provider(traits)
    aggregates_of = _group_by_provider(aggregates)
    no_inventories: dict[int, tuple[int, int, int, int, int]] = {}
    return [
        ProviderRecord(
            id_,
            uuid,
            name,
            generation,
            parent,
            root,
            at,
            inventories_of.get(id_, no_inventories),
            traits_of.get(id_, ()),
            aggregates_of.get(id_, ()),
        )
        for id_, uuid, name, generation, parent, root, at in providers
        if root is not None
    ]


def _group_by_provider(rows: Iterable[Any]) -> dict[int, tuple[Any, ...]]:
    """Group values by provider id. Equal tuples are shared to save memory, since many hosts are alike."""
    lists: dict[int, list[Any]] = {}
    for id_, value in rows:
        lists.setdefault(id_, []).append(value)
    shared: dict[tuple[Any, ...], tuple[Any, ...]] = {}
    return {id_: shared.setdefault(group, group) for id_, values in lists.items() for group in (tuple(values),)}


def _iter_chunks(ids: Collection[int]) -> Iterator[list[int]]:
    ordered = sorted(ids)
    for start in range(0, len(ordered), _CHUNK):
        yield ordered[start : start + _CHUNK]
