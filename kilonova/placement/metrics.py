"""The Prometheus metrics of the Placement service."""

from __future__ import annotations

from typing import Final

from kilonova.core.errors import Conflict
from kilonova.core.metrics import Metric
from kilonova.placement.errors import CapacityExceeded, ConcurrentUpdate, ConsumerGenerationConflict, GenerationConflict

SEARCH: Final = Metric(
    "kilonova_placement_candidate_search_seconds",
    "histogram",
    "Duration of allocation candidate searches in seconds, excluding request parsing and response encoding.",
    buckets=(0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5),
)
CANDIDATES_FOUND: Final = Metric(
    "kilonova_placement_candidates",
    "histogram",
    "Candidates that a search found.",
    buckets=(0, 1, 10, 100, 1000, 10_000, 100_000),
)
TRUNCATED: Final = Metric(
    "kilonova_placement_candidate_searches_cut_total",
    "counter",
    "Candidate searches that were truncated by the search limit.",
)
CLAIMS: Final = Metric(
    "kilonova_placement_claims_total",
    "counter",
    "Consumers whose allocations were written.",
)
CONFLICTS: Final = Metric(
    "kilonova_placement_write_conflicts_total",
    "counter",
    "Write conflicts. `race` was retried. Rejected with 409: `lost` after the last retry, `provider` and"
    " `consumer` for a stale generation, `no_room` for exceeded capacity, and `other`.",
    ("kind",),
)
REFRESH: Final = Metric(
    "kilonova_placement_snapshot_refresh_seconds",
    "histogram",
    "Duration of snapshot refreshes in seconds: `applied` for incremental updates, `rebuilt` for full reloads.",
    ("how",),
    (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0),
)
DRIFTS: Final = Metric(
    "kilonova_placement_snapshot_drifts_total",
    "counter",
    "Snapshot rebuilds because its checksum differed from the database's.",
)
FAILURES: Final = Metric(
    "kilonova_placement_snapshot_failures_total",
    "counter",
    "Snapshot rebuilds caused by an error: applying changes failed (`update`), or a request failed"
    " (`answer`) and was retried on the new snapshot.",
    ("at",),
)
PROVIDERS: Final = Metric("kilonova_placement_snapshot_providers", "gauge", "Resource providers in the snapshot.")
ROWS: Final = Metric(
    "kilonova_placement_snapshot_rows",
    "gauge",
    "Rows in the snapshot, including dead rows of changed or deleted providers.",
)
BYTES: Final = Metric("kilonova_placement_snapshot_bytes", "gauge", "Bytes of the snapshot's columns.")
BEHIND: Final = Metric(
    "kilonova_placement_snapshot_revisions_behind",
    "gauge",
    "Committed writes that the snapshot lacked, and then applied, when a request last checked it.",
)
SYNCED: Final = Metric(
    "kilonova_placement_snapshot_looked_timestamp_seconds",
    "gauge",
    "Unix time at which the snapshot was last in sync with the database; only requests trigger a sync.",
)

METRICS: Final = (
    SEARCH, CANDIDATES_FOUND, TRUNCATED, CLAIMS, CONFLICTS, REFRESH, DRIFTS, FAILURES, PROVIDERS, ROWS, BYTES, BEHIND,
    SYNCED,
)  # fmt: skip

_KINDS: tuple[tuple[type[Conflict], str], ...] = (
    (ConsumerGenerationConflict, "consumer"),
    (GenerationConflict, "provider"),
    (ConcurrentUpdate, "provider"),
    (CapacityExceeded, "no_room"),
)


def classify_conflict(error: Conflict) -> str:
    """Return the value of the `kind` label of the CONFLICTS metric for an error."""
    return next((kind for known, kind in _KINDS if isinstance(error, known)), "other")
