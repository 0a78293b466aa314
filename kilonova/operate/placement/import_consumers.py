"""Imports consumers and their allocations from the source Placement database, page by page."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final

import sqlalchemy as sa

from kilonova.operate.placement import import_source
from kilonova.operate.placement.import_source import PAGE_SIZE, Consumer, ImportSource
from kilonova.operate.placement.import_target import ImportTarget
from kilonova.placement.store.change_log import ChangeKind
from kilonova.placement.store.schema import allocations, consumers

_IDS: Final[sa.BindParameter[Any]] = sa.bindparam("ids", expanding=True)
_VALUES: Final = ("project_id", "user_id", "generation", "consumer_type_id", "created_at", "updated_at")
_LOCAL_CONSUMERS = sa.select(consumers).where(consumers.c.uuid.in_(_IDS))
_INSERT = sa.insert(consumers)
_UPDATE = (
    sa.update(consumers)
    .where(consumers.c.id == sa.bindparam("i"))
    .values({name: sa.bindparam(f"v_{name}") for name in _VALUES})
)
_DELETE = sa.delete(consumers).where(consumers.c.id.in_(_IDS))
_PAGE = (
    sa.select(consumers.c.id, consumers.c.uuid)
    .where(consumers.c.id > sa.bindparam("after"))
    .order_by(consumers.c.id)
    .limit(PAGE_SIZE)
)
_ALLOCATIONS = sa.select(allocations).where(allocations.c.consumer_id.in_(_IDS))
_INSERT_ALLOCATION = sa.insert(allocations)
_UPDATE_ALLOCATION = (
    sa.update(allocations)
    .where(allocations.c.id == sa.bindparam("i"))
    .values(used=sa.bindparam("n"), created_at=sa.bindparam("made"), updated_at=sa.bindparam("at"))
)
_DELETE_ALLOCATION = sa.delete(allocations).where(allocations.c.id == sa.bindparam("i"))
_CONSUMERS_OF = sa.select(allocations.c.consumer_id).distinct().where(allocations.c.provider_id.in_(_IDS))

Key = tuple[int, int, int]
"""Local ids of consumer, provider and class."""


def sync(target: ImportTarget, source: ImportSource, ids: Mapping[int, int], page: Sequence[Consumer]) -> int:
    """Import a page of consumers with their allocations, and return the number of allocations.

    ids: maps the source's provider ids to local ids.
    """
    local = _sync_consumers(target, page)
    desired = _read_source_allocations(target, source, ids, local)
    current = {
        (row.consumer_id, row.provider_id, row.class_id): row
        for row in target.connection.execute(_ALLOCATIONS, {"ids": [row.id for row in local.values()]})
    }
    removed = [key for key in current if key not in desired]
    created = [key for key in desired if key not in current]
    changed = [
        key
        for key in desired
        if key in current and desired[key] != (current[key].used, current[key].created_at, current[key].updated_at)
    ]
    target.write(_DELETE_ALLOCATION, [{"i": current[key].id} for key in removed], "allocations", "removed")
    fields = ("consumer_id", "provider_id", "class_id", "used", "created_at", "updated_at")
    target.write(
        _INSERT_ALLOCATION,
        [dict(zip(fields, (*key, *desired[key]), strict=True)) for key in created],
        "allocations",
        "made",
    )
    rows = [{"i": current[key].id, **dict(zip(("n", "made", "at"), desired[key], strict=True))} for key in changed]
    target.write(_UPDATE_ALLOCATION, rows, "allocations", "changed")
    target.touch({key[1] for key in removed + created + changed}, ChangeKind.USAGE)
    return len(desired)


def remove_missing(target: ImportTarget, source: ImportSource, keep: Collection[int]) -> None:
    """Delete the local consumers that have no allocations in the source, except those whose id is in `keep`."""
    for page in _iter_pages(target):
        allocating = import_source.filter_with_allocations(source, [row.uuid for row in page])
        removed = [row.id for row in page if row.uuid not in allocating and row.id not in keep]
        if not removed:
            continue
        rows = target.connection.execute(_ALLOCATIONS, {"ids": removed}).all()
        target.write(_DELETE_ALLOCATION, [{"i": row.id} for row in rows], "allocations", "removed")
        target.connection.execute(_DELETE, {"ids": removed})
        target.done["consumers", "removed"] += len(removed)
        target.touch({row.provider_id for row in rows}, ChangeKind.USAGE)


def find_local_only(target: ImportTarget, source: ImportSource, providers: Collection[int]) -> set[int]:
    """Return the ids of consumers that have allocations from these local providers, but none at the source."""
    if not providers:
        return set()
    allocated = set(target.connection.execute(_CONSUMERS_OF, {"ids": list(providers)}).scalars())
    local_only: set[int] = set()
    for page in _iter_pages(target):
        candidates = {row.uuid: row.id for row in page if row.id in allocated}
        local_only |= (
            {
                candidates[uuid]
                for uuid in candidates.keys() - import_source.filter_with_allocations(source, list(candidates))
            }
            if candidates
            else set()
        )
    return local_only


def _iter_pages(target: ImportTarget) -> Iterator[Sequence[Any]]:
    after = 0
    while page := target.connection.execute(_PAGE, {"after": after}).all():
        after = page[-1].id
        yield page


def _sync_consumers(target: ImportTarget, page: Sequence[Consumer]) -> dict[str, Any]:
    """Create or update the local rows of consumers, and return the rows by UUID."""
    uuids = {"ids": [consumer.uuid for consumer in page]}
    local = {row.uuid: row for row in target.connection.execute(_LOCAL_CONSUMERS, uuids)}
    added, rows = [], []
    for consumer in page:
        kind = None if consumer.type_name is None else target.ids["type"][consumer.type_name]
        values = (consumer.project_id, consumer.user_id, consumer.generation, kind, *consumer.timestamps)
        row = local.get(consumer.uuid)
        if row is None:
            added.append({"uuid": consumer.uuid, **dict(zip(_VALUES, values, strict=True))})
        elif values != tuple(getattr(row, name) for name in _VALUES):
            rows.append({"i": row.id, **{f"v_{name}": value for name, value in zip(_VALUES, values, strict=True)}})
    target.write(_INSERT, added, "consumers", "made")
    target.write(_UPDATE, rows, "consumers", "changed")
    return {row.uuid: row for row in target.connection.execute(_LOCAL_CONSUMERS, uuids)} if added else local


def _read_source_allocations(
    target: ImportTarget, source: ImportSource, ids: Mapping[int, int], local: Mapping[str, Any]
) -> dict[Key, tuple[Any, ...]]:
    """Read consumers' allocations from the Placement database being imported, summing duplicates.

    Returns (amount, created_at, updated_at) for each allocation, keyed by its ids in the local database.
    """
    desired: dict[Key, tuple[Any, ...]] = {}
    for consumer, provider_id, name, used, timestamps in import_source.read_allocations(source, list(local)):
        if provider_id in ids:
            key = (local[consumer].id, ids[provider_id], target.ids["class"][name])
            before = desired.get(key, (0,))[0]
            desired[key] = (before + used, *timestamps)
    return desired
