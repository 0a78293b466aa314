"""Verifies a Placement import by comparing row counts and sums between the source and the local database."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.operate.placement import import_source
from kilonova.operate.placement.import_source import UNRECORDED, ImportSource, importable
from kilonova.placement.store import schema
from kilonova.sql.connection import Connection


@dataclass(frozen=True, slots=True)
class Comparison:
    """One count or sum, with its value in the source database (`source`) and the local database (`here`)."""

    what: str
    source: int
    here: int


_count = sa.func.count
_source_provider_id = import_source.providers.c.id
_importable_inventories = sa.and_(
    import_source.inventories.c.resource_provider_id.in_(sa.select(_source_provider_id).correlate(None)),
    import_source.inventories.c.resource_class_id.in_(sa.select(import_source.classes.c.id).correlate(None)),
)
_key = (
    import_source.allocations.c.consumer_id,
    import_source.allocations.c.resource_provider_id,
    import_source.allocations.c.resource_class_id,
)
_SOURCE_COUNTS = {
    "providers": sa.select(_count()).select_from(import_source.providers),
    "roots": sa.select(_count()).where(import_source.providers.c.parent_provider_id.is_(None)),
    "generations": sa.select(sa.func.sum(import_source.providers.c.generation)),
    "inventories": sa.select(_count()).select_from(import_source.inventories).where(_importable_inventories),
    "provider traits": sa.select(_count()).select_from(
        import_source.provider_traits.join(
            import_source.traits, import_source.traits.c.id == import_source.provider_traits.c.trait_id
        )
    ),
    "provider aggregates": sa.select(_count())
    .select_from(
        import_source.provider_aggregates.join(
            import_source.aggregates, import_source.aggregates.c.id == import_source.provider_aggregates.c.aggregate_id
        )
    )
    .where(import_source.aggregates.c.uuid.is_not(None)),
    "consumers": sa.select(_count(import_source.allocations.c.consumer_id.distinct())).where(importable),
    "allocations": sa.select(_count()).select_from(sa.select(*_key).where(importable).distinct().subquery()),
}
_SOURCE_TOTALS = (
    sa.select(import_source.classes.c.name, sa.func.sum(import_source.inventories.c.total))
    .join(import_source.classes, import_source.classes.c.id == import_source.inventories.c.resource_class_id)
    .where(_importable_inventories)
    .group_by(import_source.classes.c.name)
)
_SOURCE_USED = (
    sa.select(import_source.classes.c.name, sa.func.sum(import_source.allocations.c.used))
    .join(import_source.classes, import_source.classes.c.id == import_source.allocations.c.resource_class_id)
    .where(importable)
    .group_by(import_source.classes.c.name)
)
_ALL_ALLOCATIONS = sa.select(_count()).select_from(import_source.allocations)
_IMPORTABLE_ALLOCATIONS = sa.select(_count()).select_from(import_source.allocations).where(importable)
_IDLE = (
    sa.select(_count())
    .select_from(import_source.consumers)
    .where(~sa.exists().where(import_source.allocations.c.consumer_id == import_source.consumers.c.uuid))
)
_UNRECORDED = sa.select(_count(import_source.allocations.c.consumer_id.distinct())).where(UNRECORDED)

_local_providers = schema.resource_providers.c
_provider_included = _local_providers.id.not_in(sa.bindparam("providers", expanding=True))
_consumer_included = schema.allocations.c.consumer_id.not_in(sa.bindparam("consumers", expanding=True))


def _exclude_local_providers(table: sa.Table) -> sa.ColumnElement[bool]:
    return table.c.provider_id.not_in(sa.bindparam("providers", expanding=True))


_LOCAL_COUNTS = {
    "providers": sa.select(_count()).select_from(schema.resource_providers).where(_provider_included),
    "roots": sa.select(_count()).where(
        _local_providers.parent_id.is_(None), _local_providers.root_id == _local_providers.id, _provider_included
    ),
    "generations": sa.select(sa.func.sum(_local_providers.generation)).where(_provider_included),
    "inventories": sa.select(_count())
    .select_from(schema.inventories)
    .where(_exclude_local_providers(schema.inventories)),
    "provider traits": sa.select(_count())
    .select_from(schema.provider_traits)
    .where(_exclude_local_providers(schema.provider_traits)),
    "provider aggregates": sa.select(_count())
    .select_from(schema.provider_aggregates)
    .where(_exclude_local_providers(schema.provider_aggregates)),
    "consumers": sa.select(_count())
    .select_from(schema.consumers)
    .where(schema.consumers.c.id.not_in(sa.bindparam("consumers", expanding=True))),
    "allocations": sa.select(_count()).select_from(schema.allocations).where(_consumer_included),
}
_TOTALS = (
    sa.select(schema.resource_classes.c.name, sa.func.sum(schema.inventories.c.total))
    .join(schema.resource_classes, schema.resource_classes.c.id == schema.inventories.c.class_id)
    .where(_exclude_local_providers(schema.inventories))
    .group_by(schema.resource_classes.c.name)
)
_USED = (
    sa.select(schema.resource_classes.c.name, sa.func.sum(schema.allocations.c.used))
    .join(schema.resource_classes, schema.resource_classes.c.id == schema.allocations.c.class_id)
    .where(_consumer_included)
    .group_by(schema.resource_classes.c.name)
)


def compare(
    source: ImportSource, connection: Connection, providers: Collection[int], consumers: Collection[int]
) -> list[Comparison]:
    """Compare all row counts and sums between the source and the local database.

    providers, consumers: ids of local rows to exclude, because the source does not have them.
    """
    excluded: dict[str, Any] = {"providers": list(providers), "consumers": list(consumers)}
    rows = [
        Comparison(
            label,
            _to_scalar(source.all(statement)),
            _to_scalar(connection.execute(_LOCAL_COUNTS[label], _get_parameters(label, excluded)).all()),
        )
        for label, statement in _SOURCE_COUNTS.items()
    ]
    totals = {"providers": excluded["providers"]}
    rows += _compare_by_class("total", source.all(_SOURCE_TOTALS), connection.execute(_TOTALS, totals).all())
    used = {"consumers": excluded["consumers"]}
    return rows + _compare_by_class("allocated", source.all(_SOURCE_USED), connection.execute(_USED, used).all())


def describe_skipped(source: ImportSource) -> list[str]:
    """Describe the source rows that the import skips or alters, one sentence per kind."""
    broken = _to_scalar(source.all(_ALL_ALLOCATIONS)) - _to_scalar(source.all(_IMPORTABLE_ALLOCATIONS))
    idle, unrecorded = _to_scalar(source.all(_IDLE)), _to_scalar(source.all(_UNRECORDED))
    sentences = (
        (broken, "allocations of missing providers or resource classes are skipped"),
        (idle, "consumers without allocations are skipped"),
        (unrecorded, "consumers without a record are imported as incomplete consumers"),
    )
    return [f"{count} {words}" for count, words in sentences if count]


def count_allocations(source: ImportSource) -> int:
    """Return the number of allocations to import."""
    return _to_scalar(source.all(_SOURCE_COUNTS["allocations"]))


def _get_parameters(label: str, excluded: dict[str, Any]) -> dict[str, Any]:
    name = "consumers" if label in ("consumers", "allocations") else "providers"
    return {name: excluded[name]}


def _to_scalar(rows: Any) -> int:
    return int(rows[0][0] or 0)


def _compare_by_class(label: str, source_rows: Any, local_rows: Any) -> list[Comparison]:
    source_sums = {name: int(amount) for name, amount in source_rows}
    local_sums = {name: int(amount) for name, amount in local_rows}
    return [
        Comparison(f"{name} {label}", source_sums.get(name, 0), local_sums.get(name, 0))
        for name in sorted(source_sums.keys() | local_sums)
    ]
