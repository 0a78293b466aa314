"""Makes resource providers and their trees equal to the source's."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core.errors import Conflict
from kilonova.operate.placement.source import Provider, SourceUnusable
from kilonova.operate.placement.target import ImportTarget
from kilonova.operate.placement.trees import roots
from kilonova.placement.store.schema import (
    allocations,
    inventories,
    provider_aggregates,
    provider_traits,
    resource_providers,
)


class NameTakenHere(Conflict):
    code = "provider_name_taken"
    message = "This database and the source have different providers named {name}: rename or delete one of them."


_LOCAL_PROVIDERS = sa.select(resource_providers)
_IDS: Final[sa.BindParameter[Any]] = sa.bindparam("ids", expanding=True)
_DELETE_DEPENDENT = tuple(
    sa.delete(table).where(table.c.provider_id.in_(_IDS))
    for table in (allocations, inventories, provider_traits, provider_aggregates)
)
_DELETE_PROVIDERS = (
    sa.update(resource_providers).where(resource_providers.c.parent_id.in_(_IDS)).values(parent_id=None),
    sa.update(resource_providers).where(resource_providers.c.root_id.in_(_IDS)).values(root_id=None),
    sa.delete(resource_providers).where(resource_providers.c.id.in_(_IDS)),
)
_INSERT = sa.insert(resource_providers)
_NAME = sa.update(resource_providers).where(resource_providers.c.id == sa.bindparam("i")).values(name=sa.bindparam("n"))
_COMPARED = ("name", "generation", "parent_id", "root_id", "created_at", "updated_at")
_UPDATE = (
    sa.update(resource_providers)
    .where(resource_providers.c.id == sa.bindparam("i"))
    .values({name: sa.bindparam(f"v_{name}") for name in _COMPARED})
)
_BATCH = 500


def local_providers(target: ImportTarget) -> dict[str, Any]:
    """Return the providers of this database by uuid."""
    return {row.uuid: row for row in target.connection.execute(_LOCAL_PROVIDERS)}


def mirror(target: ImportTarget, source_providers: Sequence[Provider], kept: Iterable[str]) -> dict[int, int]:
    """Create, update and delete providers. Returns the local ids by the source's.

    Providers that the source lacks are deleted with all their data, except those whose uuid is in `kept`. Raises
    NameTakenHere and SourceUnusable.
    """
    kept = set(kept)
    here = local_providers(target)
    wanted = {one.uuid for one in source_providers}
    _remove(target, [row.id for uuid, row in here.items() if uuid not in wanted and uuid not in kept])
    _check_names(source_providers, [row.name for uuid, row in here.items() if uuid in kept])
    _free_names(target, source_providers, here)
    added = [
        {"uuid": one.uuid, "name": one.name, "generation": one.generation, **one.timestamps._asdict()}
        for one in source_providers
        if one.uuid not in here
    ]
    target.write(_INSERT, added, "providers", "made")
    here = local_providers(target)
    ids = {one.id: here[one.uuid].id for one in source_providers}
    _update(target, source_providers, here, ids)
    _update_roots(target, [row for uuid, row in here.items() if uuid in kept], here)
    target.touch(here[row["uuid"]].id for row in added)
    return ids


def _remove(target: ImportTarget, removed: list[int]) -> None:
    for start in range(0, len(removed), _BATCH):
        batch = {"ids": removed[start : start + _BATCH]}
        for statement in (*_DELETE_DEPENDENT, *_DELETE_PROVIDERS):
            target.connection.execute(statement, batch)
    target.done["providers", "removed"] += len(removed)
    target.touch(removed)


def _check_names(source_providers: Sequence[Provider], kept: Iterable[str]) -> None:
    names = {one.name for one in source_providers}
    for name in kept:
        if name in names:
            raise NameTakenHere(name=name)


def _free_names(target: ImportTarget, source_providers: Sequence[Provider], here: Mapping[str, Any]) -> None:
    """Give providers whose name changes a temporary one, because names are unique and may have been exchanged."""
    rows = [
        {"i": here[one.uuid].id, "n": f"~{one.uuid}"}
        for one in source_providers
        if one.uuid in here and here[one.uuid].name != one.name
    ]
    if rows:
        target.connection.execute(_NAME, rows)


def _update(
    target: ImportTarget, source_providers: Sequence[Provider], here: Mapping[str, Any], ids: Mapping[int, int]
) -> None:
    """Update parents, roots and all other columns that differ."""
    tops = roots({one.id: one.parent_id for one in source_providers})
    looped = [one.name for one in source_providers if one.id not in tops]
    if looped:
        reason = f"provider {looped[0]} is its own ancestor"
        raise SourceUnusable(database="of the source", reason=reason)
    rows: list[dict[str, Any]] = []
    added: list[dict[str, Any]] = []
    for one in source_providers:
        row = here[one.uuid]
        parent = None if one.parent_id is None else ids.get(one.parent_id)
        now = (one.name, one.generation, parent, ids[tops[one.id]], *one.timestamps)
        if now != tuple(getattr(row, name) for name in _COMPARED):
            values = {f"v_{name}": value for name, value in zip(_COMPARED, now, strict=True)}
            (added if row.root_id is None else rows).append({"i": row.id, **values})
    if added:
        target.connection.execute(_UPDATE, added)
    target.write(_UPDATE, rows, "providers", "changed")
    target.touch(row["i"] for row in rows + added)


def _update_roots(target: ImportTarget, kept: Sequence[Any], here: Mapping[str, Any]) -> None:
    """Correct the roots of kept providers, whose parent may have been deleted or moved to another tree."""
    tops = roots({row.id: row.parent_id for row in here.values()})
    rows = [
        {"i": row.id, **{f"v_{name}": getattr(row, name) for name in _COMPARED}, "v_root_id": tops[row.id]}
        for row in kept
        if row.root_id != tops[row.id]
    ]
    if rows:
        target.connection.execute(_UPDATE, rows)
        target.touch(row["i"] for row in rows)
