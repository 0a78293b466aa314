"""Benchmarks the internals of Kilonova's Placement in this process, in one thread, without HTTP or tokens.

Times are the minimum of several runs, which excludes background load. The peer has no comparable figures.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

from benchmarks.cloud import Figures
from benchmarks.placement import queries
from benchmarks.placement.datasets import Dataset
from kilonova.core import ids
from kilonova.http.operation import Request, compile_op
from kilonova.placement.api import candidate_query, candidate_view
from kilonova.placement.api.allocation_candidates import OPS, SHARING_TRAIT
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.candidates import search, snapshot_update
from kilonova.placement.candidates.request import Query
from kilonova.placement.candidates.snapshot import ProviderSnapshot, compute_memory_size
from kilonova.placement.store import claims, snapshot_queries
from kilonova.placement.store.claims import Claim, IncompleteConsumer
from kilonova.placement.store.snapshot_cache import PlacementView, SnapshotCache
from kilonova.placement.store.transactions import Writer
from kilonova.placement.versions import VERSIONS
from kilonova.sql.engine import Database


def measure_internals(url: str, dataset: Dataset) -> dict[str, Figures]:
    """Run the in-process benchmarks, and return their results by name. Times are in milliseconds."""
    database = Database(url, pool_size=2)
    try:
        figures = {"start": _measure_start(database)}
        snapshots = SnapshotCache(Writer(database))
        view = snapshots.get_current()
        if dataset.shape != "wide":
            figures["refresh"] = _measure_refresh(view.snapshot) | _measure_refresh_after_claim(database, dataset)
        view = snapshots.get_current()
        return figures | {
            f"query: {name}": _measure_query(view, path)
            for name, path in queries.build_candidate_queries(dataset).items()
        }
    finally:
        database.dispose()


def _measure_start(database: Database) -> Figures:
    """Measure the time and memory needed to load all providers and build the snapshot."""
    before = _read_rss()
    with database.read() as connection:
        read, facts = _time_call(lambda: snapshot_queries.read_all_providers(connection))
    built, snapshot = _time_call(partial(snapshot_update.build, facts))
    del facts
    count = max(1, snapshot.provider_count)
    return {
        "read": read,
        "arrange": built,
        "providers": snapshot.provider_count,
        "bytes_of_numpy_per_provider": round(compute_memory_size(snapshot) / count),
        "bytes_resident_per_provider": round((_read_rss() - before) / count),
    }


def _measure_refresh(snapshot: ProviderSnapshot) -> Figures:
    """Measure updating one provider's usage in the in-memory snapshot."""
    provider = next(provider for provider in snapshot.info if provider is not None and provider.classes)
    usage = {provider.id: (7, dict.fromkeys(provider.classes, 3))}
    return {"with_usage": _time_best_of(lambda: snapshot_update.update_usage(snapshot, usage), 200)}


def _measure_refresh_after_claim(database: Database, dataset: Dataset) -> Figures:
    """Measure refreshing the snapshot after a claim, in the cache of the writer and in an independent cache."""
    writer, other = Writer(database), SnapshotCache(Writer(database))
    snapshots = SnapshotCache(writer)
    names = snapshots.get_current().names
    other.get_current()
    own: list[float] = []
    others: list[float] = []
    for n in range(50):
        claim = Claim(ids.new_uuid(), dataset.build_claim(n % dataset.hosts), "p", "u", "INSTANCE", True, None)
        claims.write(writer, names, [claim], known={}, incomplete=IncompleteConsumer())
        own.append(_time_call(snapshots.get_current)[0])
        others.append(_time_call(other.get_current)[0])
    idle = _time_best_of(snapshots.get_current, 200)
    return {
        "own_claim": sorted(own)[len(own) // 2],
        "claim_of_another": sorted(others)[len(others) // 2],
        "nothing_new": idle,
    }


def _measure_query(view: PlacementView, path: str) -> Figures:
    """Measure the search and the encoding of a candidates query; encoding with a cold and a warm summary cache."""
    query = _parse_query(path, view)
    sharing = view.names.trait_ids.get(SHARING_TRAIT)
    candidates = search.find(view.snapshot, query, sharing=sharing)
    first, body = _time_call(lambda: candidate_view.encode(candidates, view.snapshot, view.names))
    return {
        "search": _time_best_of(lambda: search.find(view.snapshot, query, sharing=sharing), 10),
        "encode": _time_best_of(lambda: candidate_view.encode(candidates, view.snapshot, view.names), 10),
        "encode_first": first,
        "answers": len(candidates.rows),
        "bytes": len(body),
    }


def _parse_query(path: str, view: PlacementView) -> Query:
    """Parse the query string of an allocation candidates request, as the service does."""
    values: dict[str, list[str]] = {}
    for name, value in parse_qsl(path.partition("?")[2]):
        values.setdefault(name, []).append(value)
    request: PlacementRequest = Request(_StubApp(), {}, None)  # type: ignore[arg-type]
    request.op, request.version, request.compiled = OPS[0], VERSIONS.maximum, compile_op(OPS[0], VERSIONS.maximum)
    assert request.compiled.query is not None
    request.query = request.compiled.query.read(values)
    return candidate_query.parse(request, view.names)


class _StubApp:
    """A stub application with only the attributes that the constructor of `Request` reads."""

    class service:
        api, relaxed = None, False


def _read_rss() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * 4096


def _time_call(work: Callable[[], Any]) -> tuple[float, Any]:
    started = time.perf_counter()
    result = work()
    return round((time.perf_counter() - started) * 1000, 3), result


def _time_best_of(work: Callable[[], Any], times: int) -> float:
    return min(_time_call(work)[0] for _ in range(times))
