"""Imports resource providers and their trees from the source Placement database."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core.errors import Conflict
from kilonova.operate.placement.import_source import Provider, SourceUnusable
from kilonova.operate.placement.import_target import ImportTarget
from kilonova.operate.placement.provider_roots import find_roots
from kilonova.placement.store.schema import (
    allocations,
    inventories,
    provider_aggregates,
    provider_traits,
    resource_providers,
)


class ProviderNameConflict(Conflict):
    """A provider that exists only locally has the same name as a provider of the source."""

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


def load_local(target: ImportTarget) -> dict[str, Any]:
    """Return the rows of all local resource providers by UUID."""
    return {row.uuid: row for row in target.connection.execute(_LOCAL_PROVIDERS)}


def sync(target: ImportTarget, source_providers: Sequence[Provider], keep: Iterable[str]) -> dict[int, int]:
    """Create, update and delete local providers to match the source. Return a map of source ids to local ids.

    Providers that the source lacks are deleted with all their data, unless their UUID is in `keep`. Raises
    ProviderNameConflict if a kept provider has the name of a source provider, and SourceUnusable if the source has a
    cycle.
    """
    keep = set(keep)
    local = load_local(target)
    source_uuids = {provider.uuid for provider in source_providers}
    _remove(target, [row.id for uuid, row in local.items() if uuid not in source_uuids and uuid not in keep])
    _check_names(source_providers, [row.name for uuid, row in local.items() if uuid in keep])
    _set_temporary_names(target, source_providers, local)
    added = [
        {
            "uuid": provider.uuid,
            "name": provider.name,
            "generation": provider.generation,
            **provider.timestamps._asdict(),
        }
        for provider in source_providers
        if provider.uuid not in local
    ]
    target.write(_INSERT, added, "providers", "made")
    local = load_local(target)
    ids = {provider.id: local[provider.uuid].id for provider in source_providers}
    _update(target, source_providers, local, ids)
    _update_roots(target, [row for uuid, row in local.items() if uuid in keep], local)
    target.touch(local[row["uuid"]].id for row in added)
    return ids


def _remove(target: ImportTarget, removed: list[int]) -> None:
    for start in range(0, len(removed), _BATCH):
        batch = {"ids": removed[start : start + _BATCH]}
        for statement in (*_DELETE_DEPENDENT, *_DELETE_PROVIDERS):
            target.connection.execute(statement, batch)
    target.done["providers", "removed"] += len(removed)
    target.touch(removed)


def _check_names(source_providers: Sequence[Provider], keep: Iterable[str]) -> None:
    names = {provider.name for provider in source_providers}
    for name in keep:
        if name in names:
            raise ProviderNameConflict(name=name)


def _set_temporary_names(target: ImportTarget, source_providers: Sequence[Provider], local: Mapping[str, Any]) -> None:
    """Give temporary names to providers that will be renamed, because names are unique and may have been swapped."""
    rows = [
        {"i": local[provider.uuid].id, "n": f"~{provider.uuid}"}
        for provider in source_providers
        if provider.uuid in local and local[provider.uuid].name != provider.name
    ]
    if rows:
        target.connection.execute(_NAME, rows)


def _update(
    target: ImportTarget, source_providers: Sequence[Provider], local: Mapping[str, Any], ids: Mapping[int, int]
) -> None:
    """Update parents, roots and all other columns that differ."""
    root_ids = find_roots({provider.id: provider.parent_id for provider in source_providers})
    looped = [provider.name for provider in source_providers if provider.id not in root_ids]
    if looped:
        reason = f"provider {looped[0]} is its own ancestor"
        raise SourceUnusable(database="of the source", reason=reason)
    rows: list[dict[str, Any]] = []
    added: list[dict[str, Any]] = []
    for provider in source_providers:
        row = local[provider.uuid]
        parent = None if provider.parent_id is None else ids.get(provider.parent_id)
        desired = (provider.name, provider.generation, parent, ids[root_ids[provider.id]], *provider.timestamps)
        if desired != tuple(getattr(row, name) for name in _COMPARED):
            values = {f"v_{name}": value for name, value in zip(_COMPARED, desired, strict=True)}
            (added if row.root_id is None else rows).append({"i": row.id, **values})
    if added:
        target.connection.execute(_UPDATE, added)
    target.write(_UPDATE, rows, "providers", "changed")
    target.touch(row["i"] for row in rows + added)


def _update_roots(target: ImportTarget, keep: Sequence[Any], local: Mapping[str, Any]) -> None:
    """Correct the root ids of the resource providers that exist only in the local database (`keep`).

    This is needed because the import may have deleted or moved their parents.
    """
    root_ids = find_roots({row.id: row.parent_id for row in local.values()})
    rows = [
        {"i": row.id, **{f"v_{name}": getattr(row, name) for name in _COMPARED}, "v_root_id": root_ids[row.id]}
        for row in keep
        if row.root_id != root_ids[row.id]
    ]
    if rows:
        target.connection.execute(_UPDATE, rows)
        target.touch(row["i"] for row in rows)
