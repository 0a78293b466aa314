"""Makes consumers and their allocations equal to the source's, in pages of consumers."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final

import sqlalchemy as sa

from kilonova.operate.placement import source as foreign
from kilonova.operate.placement.source import PAGE, Consumer, Source
from kilonova.operate.placement.target import ImportTarget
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
    .limit(PAGE)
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


def mirror(target: ImportTarget, source: Source, ids: Mapping[int, int], page: Sequence[Consumer]) -> int:
    """Import a page of consumers with their allocations. Returns the number of allocations.

    ids: local provider ids by the source's.
    """
    here = _mirror_consumers(target, page)
    wanted = _source_allocations(target, source, ids, here)
    current = {
        (row.consumer_id, row.provider_id, row.class_id): row
        for row in target.connection.execute(_ALLOCATIONS, {"ids": [row.id for row in here.values()]})
    }
    removed = [key for key in current if key not in wanted]
    created = [key for key in wanted if key not in current]
    changed = [
        key
        for key in wanted
        if key in current and wanted[key] != (current[key].used, current[key].created_at, current[key].updated_at)
    ]
    target.write(_DELETE_ALLOCATION, [{"i": current[key].id} for key in removed], "allocations", "removed")
    fields = ("consumer_id", "provider_id", "class_id", "used", "created_at", "updated_at")
    target.write(
        _INSERT_ALLOCATION,
        [dict(zip(fields, (*key, *wanted[key]), strict=True)) for key in created],
        "allocations",
        "made",
    )
    rows = [{"i": current[key].id, **dict(zip(("n", "made", "at"), wanted[key], strict=True))} for key in changed]
    target.write(_UPDATE_ALLOCATION, rows, "allocations", "changed")
    target.touch({key[1] for key in removed + created + changed}, ChangeKind.USAGE)
    return len(wanted)


def remove_missing(target: ImportTarget, source: Source, kept: Collection[int]) -> None:
    """Delete the consumers that have no allocations at the source. kept: ids of consumers to keep anyway."""
    for page in _pages(target):
        allocating = foreign.with_allocations(source, [row.uuid for row in page])
        removed = [row.id for row in page if row.uuid not in allocating and row.id not in kept]
        if not removed:
            continue
        rows = target.connection.execute(_ALLOCATIONS, {"ids": removed}).all()
        target.write(_DELETE_ALLOCATION, [{"i": row.id} for row in rows], "allocations", "removed")
        target.connection.execute(_DELETE, {"ids": removed})
        target.done["consumers", "removed"] += len(removed)
        target.touch({row.provider_id for row in rows}, ChangeKind.USAGE)


def find_local_only(target: ImportTarget, source: Source, providers: Collection[int]) -> set[int]:
    """Return the ids of consumers that have allocations from these local providers, but none at the source."""
    if not providers:
        return set()
    on = set(target.connection.execute(_CONSUMERS_OF, {"ids": list(providers)}).scalars())
    found: set[int] = set()
    for page in _pages(target):
        ours = {row.uuid: row.id for row in page if row.id in on}
        found |= {ours[uuid] for uuid in ours.keys() - foreign.with_allocations(source, list(ours))} if ours else set()
    return found


def _pages(target: ImportTarget) -> Iterator[Sequence[Any]]:
    after = 0
    while page := target.connection.execute(_PAGE, {"after": after}).all():
        after = page[-1].id
        yield page


def _mirror_consumers(target: ImportTarget, page: Sequence[Consumer]) -> dict[str, Any]:
    """Create or update the rows of consumers. Returns them by uuid."""
    uuids = {"ids": [one.uuid for one in page]}
    here = {row.uuid: row for row in target.connection.execute(_LOCAL_CONSUMERS, uuids)}
    added, rows = [], []
    for one in page:
        kind = None if one.type_name is None else target.ids["type"][one.type_name]
        now = (one.project_id, one.user_id, one.generation, kind, *one.timestamps)
        row = here.get(one.uuid)
        if row is None:
            added.append({"uuid": one.uuid, **dict(zip(_VALUES, now, strict=True))})
        elif now != tuple(getattr(row, name) for name in _VALUES):
            rows.append({"i": row.id, **{f"v_{name}": value for name, value in zip(_VALUES, now, strict=True)}})
    target.write(_INSERT, added, "consumers", "made")
    target.write(_UPDATE, rows, "consumers", "changed")
    return {row.uuid: row for row in target.connection.execute(_LOCAL_CONSUMERS, uuids)} if added else here


def _source_allocations(
    target: ImportTarget, source: Source, ids: Mapping[int, int], here: Mapping[str, Any]
) -> dict[Key, tuple[Any, ...]]:
    """(amount, created_at, updated_at) by key. If the source has a key twice, the amounts are added."""
    wanted: dict[Key, tuple[Any, ...]] = {}
    for consumer, provider_id, name, used, timestamps in foreign.read_allocations(source, list(here)):
        if provider_id in ids:
            key = (here[consumer].id, ids[provider_id], target.ids["class"][name])
            before = wanted.get(key, (0,))[0]
            wanted[key] = (before + used, *timestamps)
    return wanted
