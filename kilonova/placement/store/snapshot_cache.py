"""Keeps the process's in-memory snapshot of all resource providers up to date.

Each read first checks the database's change log and applies new changes. For changes that this process committed
itself, only the changed rows are read. A stale snapshot cannot cause over-commit, because the database checks every
claim.

The snapshot is rebuilt if a periodic checksum shows that it differs from the database, which is counted in a metric. It
is also rebuilt if it cannot be updated or makes a request fail, because all later requests would fail too.
"""

from __future__ import annotations

import gc
import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC
from typing import TYPE_CHECKING, TypeVar

from sqlalchemy.exc import SQLAlchemyError

from kilonova.core import clock, lazy_imports
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.metrics import Metric
from kilonova.placement.metrics import BEHIND, BYTES, DRIFTS, FAILURES, PROVIDERS, REFRESH, ROWS, SYNCED
from kilonova.placement.store import change_log, name_tables
from kilonova.placement.store.change_log import ChangeKind
from kilonova.placement.store.name_tables import NameTables
from kilonova.placement.store.transactions import LocalCommit, Writer
from kilonova.sql.connection import Connection

with lazy_imports.postpone():
    from kilonova.placement.candidates import partial_snapshot, snapshot_update
    from kilonova.placement.candidates import snapshot as snapshots
    from kilonova.placement.store import snapshot_queries

if TYPE_CHECKING:
    from kilonova.placement.candidates.snapshot import ProviderSnapshot

LOG = logging.getLogger(__name__)

T = TypeVar("T")

CHECK_INTERVAL = 60.0
"""Seconds between two comparisons of the snapshot's checksum with the database's."""

REBUILD_INTERVAL = 10.0
"""Minimum seconds between rebuilds for failed requests, because some requests may fail with every snapshot."""

_FREEZE_FROM = 1000
"""Number of providers from which on the snapshot's objects are excluded from garbage collection."""

_REBUILD_SHARE = 4
"""If more than a quarter of the rows has changed or is dead, a rebuild is cheaper than an update."""
MAX_STEPS = 1000
"""Maximum number of steps to remember."""

MAX_CHANGED_TREES = 200
"""Maximum number of changed trees to report; beyond that, a full response is cheaper."""


@dataclass(frozen=True, slots=True)
class RecentChanges:
    """The history of recently changed resource provider trees, oldest first.

    A "position" in the history is the number of write transactions that Placement had logged by then.

    since: the position from which the history is complete.
    steps: one entry per update of the in-memory provider cache, with the position reached and the root UUIDs of the
        changed trees.
    """

    since: int
    steps: tuple[tuple[int, frozenset[str]], ...] = ()

    def with_step(self, position: int, roots: Iterable[str]) -> RecentChanges:
        """Return a copy of the history with one more update appended.

        position: the change log position after the update.
        roots: the root UUIDs of the changed provider trees.
        """
        steps = (*self.steps, (position, frozenset(roots)))
        if len(steps) <= MAX_STEPS:
            return RecentChanges(self.since, steps)
        return RecentChanges(steps[0][0], steps[1:])

    def find_changed_after(self, position: int) -> frozenset[str] | None:
        """Return the root UUIDs of the provider trees changed after a change log position, possibly with extra ones.

        Returns None if the history does not cover the position, or if too many trees changed.
        """
        latest = self.steps[-1][0] if self.steps else self.since
        if not self.since <= position <= latest:
            return None
        changed: set[str] = set()
        for at, roots in reversed(self.steps):
            if at <= position:
                break
            changed |= roots
            if len(changed) > MAX_CHANGED_TREES:
                return None
        return frozenset(changed)


@dataclass(frozen=True, slots=True)
class PlacementView:
    """A consistent in-memory view of all resource providers, traits and resource classes, for one request.

    The view is kept current from the change log, a partitioned table that lists changed providers.

    revisions: for each partition of the log, the last revision that the view includes.
    total: the sum of these revisions.
    build: a counter that identifies the view's last full reload from the database.
    recent: the provider trees that changed recently, after that reload.
    """

    names: NameTables
    snapshot: ProviderSnapshot
    revisions: Mapping[int, int]
    total: int
    build: int
    recent: RecentChanges


class SnapshotCache:
    """The process's cache of the provider snapshot and name tables, updated on each read. Thread-safe."""

    def __init__(self, writer: Writer) -> None:
        self._writer, self._meters = writer, writer.meters
        self._lock = threading.Lock()
        self._view: PlacementView | None = None
        self._verified_at = 0.0
        self._synced_at = 0.0
        self._discarded_at = -REBUILD_INTERVAL
        self._revisions_behind = 0
        self.rebuilds = 0
        self.drifts = 0
        self._meters.watch(self._iter_gauges)

    @property
    def latest(self) -> PlacementView:
        """The cached view of all providers, possibly stale: the database is not checked for changes."""
        return self._view or self.get_current()

    def run(self, work: Callable[[PlacementView], T], *, latest: bool = False) -> T:
        """Call `work` with a view of all providers; after an unexpected error, rebuild the cache and retry once.

        KilonovaError and database errors are raised without a retry. latest: use the cached view, which may be stale,
        without checking the database for changes.
        """
        view = self.latest if latest else self.get_current()
        try:
            return work(view)
        except (KilonovaError, SQLAlchemyError):
            raise
        except Exception:
            if not self._discard(view):
                raise
            LOG.exception("A request failed with the snapshot of Placement's database. It is rebuilt.")
        return work(self.get_current())

    def get_current(self) -> PlacementView:
        """Return a view of all providers that includes every change committed before the call."""
        with self._lock, self._writer.database.read() as connection:
            before, rebuilds, started = self._view, self.rebuilds, clock.monotonic()
            view = self._refresh(connection)
            self._view, self._synced_at = view, clock.monotonic()
            self._revisions_behind = view.total - before.total if before is not None else 0
            if view is not before:
                how = "applied" if self.rebuilds == rebuilds else "rebuilt"
                self._meters.record(REFRESH, self._synced_at - started, how)
            return view

    def _discard(self, view: PlacementView) -> bool:
        """Discard the cached provider snapshot after a request failed with it, so that the next read rebuilds it.

        Does nothing if the snapshot in `view` has already been discarded.

        Returns whether to retry the request. That is False if the snapshot was rebuilt only a moment ago, because the
        request itself is then at fault.
        """
        self._meters.record(FAILURES, 1, "answer")
        with self._lock:
            if self._view is None or self._view.build != view.build:
                return True
            if clock.monotonic() < self._discarded_at + REBUILD_INTERVAL:
                return False
            self._view, self._discarded_at = None, clock.monotonic()
            return True

    def _iter_gauges(self) -> Iterator[tuple[Metric, float]]:
        """Yield the cache's gauge metrics, without taking the lock, which a rebuild holds for seconds."""
        view = self._view
        if view is not None:
            yield PROVIDERS, view.snapshot.provider_count
            yield ROWS, len(view.snapshot)
            yield BYTES, snapshots.compute_memory_size(view.snapshot)
            yield BEHIND, self._revisions_behind
            yield SYNCED, clock.utcnow().replace(tzinfo=UTC).timestamp() - (clock.monotonic() - self._synced_at)

    def _refresh(self, connection: Connection) -> PlacementView:
        if self._view is None:
            return self._rebuild(connection)
        try:
            view = self._update(connection, self._view)
            return self._verify(connection, view) if clock.monotonic() > self._verified_at + CHECK_INTERVAL else view
        except SQLAlchemyError:
            raise
        except Exception:
            LOG.exception("The snapshot of Placement's database could not be updated. It is rebuilt.")
            self._meters.record(FAILURES, 1, "update")
            return self._rebuild(connection)

    def _update(self, connection: Connection, view: PlacementView) -> PlacementView:
        commits = (
            self._writer.local_commits.take()
        )  # before the counters are read, so that their sum includes these commits
        total = change_log.read_total(connection)
        if total == view.total:
            return view
        if total - view.total == len(commits):
            return self._apply(
                connection,
                view,
                _advance_position(view, commits, total),
                change_log.merge_changes(commit.touched for commit in commits),
            )
        delta = change_log.read_since(connection, view.revisions)
        self._writer.local_commits.clear()
        if not delta.complete:
            return self._rebuild(connection)
        advanced = replace(view, revisions=delta.revisions, total=sum(delta.revisions.values()))
        return self._apply(connection, view, advanced, delta.touched)

    def _rebuild(self, connection: Connection) -> PlacementView:
        """Reload all providers from the database. The next read applies any changes committed meanwhile."""
        revisions = change_log.read_revisions(connection)
        self._writer.local_commits.clear()
        self.rebuilds += 1
        self._verified_at = clock.monotonic()
        with _disable_gc():
            snapshot = snapshot_update.build(snapshot_queries.read_all_providers(connection))
            if snapshot.provider_count > _FREEZE_FROM:
                gc.freeze()  # the snapshot has no reference cycles, and each full collection would traverse it
        total = sum(revisions.values())
        return PlacementView(
            name_tables.load(connection), snapshot, revisions, total, self.rebuilds, RecentChanges(total)
        )

    def _apply(
        self, connection: Connection, view: PlacementView, advanced: PlacementView, touched: Mapping[int, ChangeKind]
    ) -> PlacementView:
        """Return a new in-memory view of the resource providers, with the changed ones reloaded from the database.

        touched: the changed providers.
        advanced: a copy of `view` with updated revision numbers but still the old provider data.
        """
        providers = [id_ for id_, kind in touched.items() if kind is ChangeKind.PROVIDER]
        usage = [id_ for id_, kind in touched.items() if kind is ChangeKind.USAGE]
        snapshot = view.snapshot
        if len(providers) * _REBUILD_SHARE > max(len(snapshot), 1000):
            return self._rebuild(connection)
        if usage:
            snapshot = snapshot_update.update_usage(snapshot, snapshot_queries.read_usages(connection, usage))
        if providers:
            snapshot = _reload_trees(connection, snapshot, providers)
            if (len(snapshot) - snapshot.provider_count) * _REBUILD_SHARE > max(len(snapshot), 1000):
                return self._rebuild(connection)
        stale = change_log.NAMES_ID in touched or _lacks_names(view, snapshot)
        roots = partial_snapshot.find_roots(view.snapshot, touched) | partial_snapshot.find_roots(snapshot, touched)
        return replace(
            advanced,
            names=name_tables.load(connection) if stale else view.names,
            snapshot=snapshot,
            recent=view.recent.with_step(advanced.total, roots),
        )

    def _verify(self, connection: Connection, view: PlacementView) -> PlacementView:
        """Rebuild the snapshot if its checksum differs from the database's.

        The check is skipped if a transaction commits concurrently.
        """
        self._verified_at = clock.monotonic()
        sums = snapshot_queries.read_checksum(connection)
        if change_log.read_total(connection) != view.total or sums == snapshots.compute_checksum(view.snapshot):
            return view
        self.drifts += 1
        self._meters.record(DRIFTS)
        LOG.error("The placement snapshot has drifted from the store (%s); rebuilding it.", sums)
        return self._rebuild(connection)


@contextmanager
def _disable_gc() -> Iterator[None]:
    """Disable garbage collection while many long-lived objects are created, which it would traverse repeatedly."""
    collecting = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collecting:
            gc.enable()


def _advance_position(view: PlacementView, commits: list[LocalCommit], total: int) -> PlacementView:
    revisions = dict(view.revisions)
    for commit in commits:
        revisions[commit.slot] += 1
    return replace(view, revisions=revisions, total=total)


def _lacks_names(view: PlacementView, snapshot: ProviderSnapshot) -> bool:
    """Return whether the snapshot has a class or trait that was created after the view's names were read."""
    classes = snapshot.columns.keys() - view.snapshot.columns.keys()
    traits = snapshot.trait_bits.keys() - view.snapshot.trait_bits.keys()
    return not (classes <= view.names.class_names.keys() and traits <= view.names.trait_names.keys())


def _reload_trees(connection: Connection, snapshot: ProviderSnapshot, touched: list[int]) -> ProviderSnapshot:
    """Reload the provider trees to which the changed providers belong now, or belonged before the change."""
    rows = [snapshot.row_of[id_] for id_ in touched if id_ in snapshot.row_of]
    roots = {info.id for row in rows if (info := snapshot.info[int(snapshot.root[row])]) is not None}
    records = snapshot_queries.read_trees(connection, touched, roots)
    present = {record.id for record in records}
    before = [
        info.id
        for root in roots
        for row in range(
            snapshot.row_of[root], snapshot.row_of[root] + int(snapshot.subtree_size[snapshot.row_of[root]])
        )
        if (info := snapshot.info[row]) is not None
    ]
    return snapshot_update.replace_trees(snapshot, records, {*touched, *before} - present)
