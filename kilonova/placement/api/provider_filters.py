"""The query filters of GET /resource_providers.

Resource, trait and aggregate filters are evaluated on the in-memory snapshot of the providers.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from kilonova.core import ids, lazy_imports
from kilonova.placement.api import parameters
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.candidates.request import RequestGroup, Slot
from kilonova.placement.store import providers as store
from kilonova.placement.store.providers import Provider
from kilonova.placement.store.snapshot_cache import PlacementView, SnapshotCache

with lazy_imports.postpone():
    import numpy as np

    from kilonova.placement.candidates import row_filters

if TYPE_CHECKING:
    from kilonova.placement.candidates.snapshot import ProviderSnapshot

FLAGS = {
    "forbidden_traits": "1.22",
    "repeated_aggregates": "1.24",
    "forbidden_aggregates": "1.32",
    "any_traits": "1.39",
}

REQUIRED = (
    "Required traits: A,B. Since 1.22, !A forbids a trait. Since 1.39, in:A,B requires any one of the traits, and "
    "every repetition of the parameter applies; before 1.39 only the last applies."
)
MEMBER_OF = (
    "The UUID of a required aggregate, or in:A,B for any one of several. Since 1.24 it may be repeated, and every "
    "repetition applies. Since 1.32, !A and !in:A,B forbid aggregates."
)
"""Descriptions of the parameters that this list and allocation candidates have in common."""

_SUFFIX = "list"
"""A suffix makes the filters apply to each provider separately, as for a suffixed request group."""


def find_providers(req: PlacementRequest) -> list[Provider]:
    """Return the resource providers that match the request's query filters, in order of creation."""
    query = req.query
    by_identity = _find_by_identity(req) if {"name", "uuid", "in_tree"} & query.keys() else None
    if by_identity is not None and not {"resources", "required", "member_of"} & query.keys():
        return by_identity
    snapshots: SnapshotCache = req.api.snapshots
    matches = snapshots.run(partial(_filter_snapshot, req))
    if by_identity is not None:
        uuids = {provider.uuid for provider in by_identity}
        matches = [provider for provider in matches if provider.uuid in uuids]
    return sorted(matches, key=lambda provider: provider.id)


def _filter_snapshot(req: PlacementRequest, view: PlacementView) -> list[Provider]:
    rows = row_filters.find_eligible(
        view.snapshot, Slot(0, _SUFFIX, _parse_resources(req, view)), _build_mask(req, view)
    )
    return [_to_provider(view.snapshot, row) for row in rows.tolist()]


def _find_by_identity(req: PlacementRequest) -> list[Provider]:
    query: dict[str, Any] = req.query
    with req.api.database.read() as connection:
        if "uuid" in query:
            matches = store.list_by_uuid(connection, ids.canonical_uuid(query["uuid"]))
        elif "name" in query:
            matches = store.list_by_name(connection, query["name"])
        else:
            return store.list_tree(connection, ids.canonical_uuid(query["in_tree"]))
        if "in_tree" in query:
            tree = {provider.uuid for provider in store.list_tree(connection, ids.canonical_uuid(query["in_tree"]))}
            matches = [provider for provider in matches if provider.uuid in tree]
    return [provider for provider in matches if query.get("name", provider.name) == provider.name]


def _parse_resources(req: PlacementRequest, view: PlacementView) -> tuple[tuple[int, int], ...]:
    text = req.query.get("resources")
    return () if text is None else parameters.parse_resources(text, view.names)


def _build_mask(req: PlacementRequest, view: PlacementView) -> np.ndarray[Any, Any] | None:
    query = req.query
    required, forbidden = parameters.parse_required(
        query.get("required", ()),
        view.names,
        allow_forbidden=req.flag("forbidden_traits"),
        any_of=req.flag("any_traits"),
    )
    member_of, not_member_of = parameters.parse_member_of(
        query.get("member_of", ()),
        allow_forbidden=req.flag("forbidden_aggregates"),
        allow_repeated=req.flag("repeated_aggregates"),
    )
    group = RequestGroup(_SUFFIX, (), required, forbidden, member_of, not_member_of)
    return row_filters.mask_allowed_rows(view.snapshot, group, skip_required=False)


def _to_provider(snapshot: ProviderSnapshot, row: int) -> Provider:
    info = snapshot.info[row]
    assert info is not None
    return Provider(
        info.id,
        info.uuid,
        info.name,
        int(snapshot.generation[row]),
        info.parent_uuid,
        info.root_uuid,
        info.updated_at,
    )
