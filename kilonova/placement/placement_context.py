"""The objects that request handlers use: database, snapshot cache and settings."""

from __future__ import annotations

from dataclasses import field
from typing import Any

from kilonova.conf.settings import get_default
from kilonova.core.data_classes import dataclass
from kilonova.core.metrics import OFF, Meters
from kilonova.placement.store.claims import IncompleteConsumer
from kilonova.placement.store.snapshot_cache import SnapshotCache
from kilonova.placement.store.transactions import Writer
from kilonova.sql.engine import Database


def _get_default(name: str) -> Any:
    return get_default(f"placement.{name}", application="placement")


@dataclass(frozen=True, slots=True)
class PlacementSettings:
    """Settings of the Placement service.

    incomplete: the placeholder project and user for consumers that are created without them.
    max_candidates: the most allocation candidates per request; with -1, only the search effort is limited.
    randomize: return candidates in random order.
    retries: how often a write is attempted if it conflicts with others.
    breadth: if candidates are limited, spread them over many provider trees instead of exhausting the first tree.
    """

    incomplete: IncompleteConsumer = field(default_factory=IncompleteConsumer)
    max_candidates: int = _get_default("max_allocation_candidates")
    randomize: bool = _get_default("randomize_allocation_candidates")
    retries: int = _get_default("allocation_conflict_retry_count")
    breadth: bool = _get_default("allocation_candidates_generation_strategy") == "breadth-first"


def load_settings(group: Any) -> PlacementSettings:
    """Read the settings from the group `[placement]` of the Placement service's configuration."""
    return PlacementSettings(
        IncompleteConsumer(group.incomplete_consumer_project_id, group.incomplete_consumer_user_id),
        group.max_allocation_candidates,
        group.randomize_allocation_candidates,
        max(1, group.allocation_conflict_retry_count),
        group.allocation_candidates_generation_strategy == "breadth-first",
    )


@dataclass(frozen=True, slots=True)
class PlacementContext:
    """The state of a Placement service in one process. Handlers have it as `req.api`."""

    database: Database
    writer: Writer
    snapshots: SnapshotCache
    settings: PlacementSettings
    meters: Meters = OFF


def make_context(database: Database, settings: PlacementSettings, meters: Meters = OFF) -> PlacementContext:
    """Create the context. `database` must have been prepared with `store.db_sync.prepare`."""
    writer = Writer(database, retries=settings.retries, meters=meters)
    return PlacementContext(database, writer, SnapshotCache(writer), settings, meters)
