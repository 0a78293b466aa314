"""An in-memory cache of all hosts, read from the cell databases. Requests get it as an immutable snapshot.

It is refreshed by requests only, not in the background:

- Aggregates are checked for changes at every request, because an outdated availability zone would misplace servers.
- Hosts, heartbeats and metrics are checked at most once in `CHECK_EVERY` seconds; only changed rows are read. A seeded
  (deterministic) cloud checks them at every request.
- A `hosts_changed` message, or a provider that only Placement knows, triggers an immediate read of hosts.
- Everything is read again after `RELOAD_EVERY` seconds, in case a message was lost or clocks differ.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta

from kilonova.cells.cell_databases import Databases
from kilonova.core import clock, seeded_random
from kilonova.core.scheduling.host_fit import NO_HARDWARE, HardwareRequest
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.db.queries import host_states as queries
from kilonova.db.queries import servers as server_rows
from kilonova.db.queries.host_states import HostRow
from kilonova.scheduler.host_state import Aggregates, HostSnapshot, UnreportedClaims
from kilonova.sql.transient_errors import is_local, log_failure

LOG = logging.getLogger(__name__)

CHECK_EVERY = 1.0
RELOAD_EVERY = 300.0
OVERLAP = timedelta(seconds=10)
"""Rows changed up to this long before the last check are read again: the clocks of writers differ, and a row gets its
time stamp before it is committed.
"""
UNREPORTED_CLAIM_TTL = timedelta(seconds=120)
"""An unreported claim expires after this time: the build may have failed before it reached the host."""


class _CellCache:
    """The cached rows of one cell."""

    def __init__(self) -> None:
        self.mark: queries.ChangeMarker = ()  # of `get_host_marker`: differs when a host or service changed
        self.loaded = float("-inf")  # monotonic time at which all rows were read
        self.newest: datetime | None = None  # latest change among the rows
        self.checked: datetime | None = None
        self.hosts: dict[str, HostRow] = {}  # by provider uuid
        self.foreign: set[str] = set()  # the providers of Nova's hosts
        self.uuid_of: dict[str, str] = {}  # host name to provider uuid
        self.seen: dict[str, datetime] = {}  # agent to last heartbeat
        self.presumed_up: dict[str, datetime] = {}  # agent to a later time, during a broker outage
        self.metrics_counts: dict[str, int] = {}  # agent to the number of its last metrics that were read

    def has_working_broker(self) -> bool:
        """Return whether the cell has agents, and one has sent a heartbeat since they were last presumed up."""
        latest = max(self.seen.values(), default=None)
        return latest is not None and all(presumed < latest for presumed in self.presumed_up.values())

    def update(self, rows: Sequence[HostRow], read: Iterable[str]) -> bool:
        """Add or replace the cached database rows of hosts, and return whether anything changed.

        read: the names of all hosts that were queried; those missing from `rows` are removed from the cache.

        The cached object of an unchanged row is kept, because callers compare rows by identity.
        """
        new = [row for row in rows if self.hosts.get(row.uuid) != row]
        names = (*read, *(row.host for row in new))  # includes new rows: a host may have a new node
        removed = {uuid for name in names if (uuid := self.uuid_of.get(name))} - {row.uuid for row in rows}
        if not new and not removed:
            return False
        hosts = dict(self.hosts)  # a copy, because snapshots use the old one
        for uuid in (*removed, *(row.uuid for row in new)):
            if (old := hosts.pop(uuid, None)) is not None:
                self.uuid_of.pop(old.host, None)
        for row in new:
            if row.disk_available_least is not None and row.disk_available_least > row.free_disk_gb:
                _warn_about_disk(row)
            hosts[row.uuid] = row
            self.uuid_of[row.host] = row.uuid
        self.hosts = hosts
        return True


class HostCache:
    """A cache of all hosts, plus recent claims that their compute node rows do not reflect yet. Thread-safe."""

    def __init__(self, databases: Databases) -> None:
        self._databases = databases
        self._lock = threading.Lock()
        self._cells: dict[str, _CellCache] = {}
        self._aggregates = Aggregates()
        self._aggregate_mark: queries.ChangeMarker = ()
        self._checked = float("-inf")
        self._interrupted = False  # an error has ended a refresh, so the snapshot may lack rows that were read
        self._stale: set[str] = set()  # names of hosts to be read before the next request
        self._unknown: frozenset[str] = frozenset()  # providers that only Placement has
        self._serviceless: dict[str, set[tuple[str, str]]] = {}  # cell to (host, node) without a compute service
        self._snapshot = HostSnapshot({}, {}, Aggregates())
        self._unreported: dict[str, UnreportedClaims] = {}

    def invalidate(self, hosts: Sequence[str]) -> None:
        """Mark hosts for reloading before the next request; an empty list means all hosts."""
        with self._lock:
            self._stale.update(hosts)
            if not hosts:
                self._checked = float("-inf")
                for cell in self._cells.values():
                    cell.loaded = float("-inf")

    def get_snapshot(self) -> HostSnapshot:
        """Return the current snapshot of all hosts, refreshing the cache first if a refresh is due."""
        with self._lock:
            changed, self._interrupted = self._interrupted, True
            changed = self._refresh_aggregates() or changed
            now = clock.monotonic()
            if now - self._checked >= CHECK_EVERY or seeded_random.is_seeded():
                self._checked = float("-inf")  # so that an exception does not put off the next check
                changed = self._refresh_hosts(now) or changed
                self._checked = now
            if self._stale:
                changed = self._read_stale() or changed
            if changed:
                self._snapshot = self._build_snapshot()
            self._interrupted = False
            return self._snapshot

    def find_hosts(self, snapshot: HostSnapshot, providers: Iterable[str]) -> HostSnapshot:
        """Reload the scheduler's host cache to find resource providers that `snapshot` lacks; return the new snapshot.

        If `providers` is empty, the cache is always reloaded. A provider that belongs to no compute service is
        remembered, so that it does not cause another reload.
        """
        requested = frozenset(providers)
        needed = requested
        with self._lock:
            if self._snapshot is not snapshot:  # another thread has refreshed the cache in the meantime
                snapshot = self._snapshot
                needed = requested - snapshot.hosts.keys()
            needed = needed.difference(*(cell.foreign for cell in self._cells.values()))
            if requested and needed <= self._unknown:
                return snapshot
            now, self._checked = clock.monotonic(), float("-inf")
            changed, self._interrupted = self._interrupted, True
            if self._refresh_hosts(now) or changed:
                self._snapshot = self._build_snapshot()
            self._checked, self._interrupted = now, False
            missing = needed - self._snapshot.hosts.keys()
            if missing - self._unknown:
                LOG.warning("No compute service record found for the providers %s", sorted(missing)[:20])
            self._unknown = missing
            return self._snapshot

    def get_unreported_claims(self) -> Mapping[str, UnreportedClaims]:
        """Return the recent resource claims that compute nodes have not yet reported as used, by provider uuid."""
        with self._lock:
            return dict(self._unreported)

    def add_claims(self, providers: Iterable[str], flavor: FlavorSpec, guest: HardwareRequest = NO_HARDWARE) -> None:
        """Remember new resource claims until the compute nodes report them as used.

        providers: the provider uuid of each claimed server's host; may contain duplicates.
        flavor, guest: the flavor, and the NUMA topology and PCI requests, that all these servers have.
        """
        now = clock.utcnow()
        with self._lock:
            for uuid in providers:
                row = self._snapshot.hosts.get(uuid)
                claims = self._unreported.get(uuid)
                if claims is None or (row is not None and row.changed_at > claims.at):
                    claims = UnreportedClaims(now)
                self._unreported[uuid] = claims.plus(flavor, now, guest)

    def get_server_hosts(self, servers: Iterable[str]) -> dict[str, str]:
        """Return the host of each given server; servers without a host are omitted."""
        uuids, host_by_server = sorted(set(servers)), dict[str, str]()
        for uuid in self._list_cell_uuids() if uuids else ():
            with skip_unreadable_cell(uuid):
                hosts = server_rows.get_hosts(self._databases.database(uuid), uuids)
                host_by_server |= {server: host for server, host in hosts.items() if host is not None}
        return host_by_server

    def _list_cell_uuids(self) -> list[str]:
        with self._lock:
            return list(self._cells)

    def _refresh_aggregates(self) -> bool:
        mark = queries.get_aggregate_marker(self._databases.api)
        if mark == self._aggregate_mark:
            return False
        self._aggregates = Aggregates(queries.load_aggregates(self._databases.api))
        self._aggregate_mark = mark
        return True

    def _refresh_hosts(self, now: float) -> bool:
        self._expire_unreported()
        uuids = queries.list_enabled_cells(self._databases.api)
        changed = False
        for uuid in [uuid for uuid in self._cells if uuid not in uuids]:
            del self._cells[uuid]
            changed = True
        for uuid in uuids:
            cell = self._cells.get(uuid) or _CellCache()
            self._cells[uuid] = _CellCache()  # stays empty if the cell cannot be read
            with skip_unreadable_cell(uuid):
                changed = self._refresh_cell(uuid, cell, now) or changed
                self._cells[uuid] = cell
            changed = changed or self._cells[uuid] is not cell
        return changed or self._lacks_cell() != self._snapshot.lacks_cell

    def _refresh_cell(self, uuid: str, cell: _CellCache, now: float) -> bool:
        database = self._databases.database(uuid)
        seen, metrics_counts, presumed_up = queries.get_agent_activity(database)
        changed = seen != cell.seen or presumed_up != cell.presumed_up
        cell.seen, cell.presumed_up = seen, presumed_up
        measured = [agent for agent, count in metrics_counts.items() if cell.metrics_counts.get(agent) != count]
        if measured and cell.hosts:
            changed = cell.update(queries.list_hosts_of_agents(database, uuid, measured), ()) or changed
        cell.metrics_counts = metrics_counts
        mark = queries.get_host_marker(database)
        before, cell.checked = cell.checked, clock.utcnow()
        if (
            now - cell.loaded >= RELOAD_EVERY
            or cell.newest is None
            or before is None
            or _get_row_counts(mark) != _get_row_counts(cell.mark)
        ):
            updated = cell.update(queries.list_hosts(database, uuid), tuple(cell.uuid_of))
            cell.loaded = now
            serviceless, cell.foreign = queries.list_nodes_without_service(database)
            self._warn_about_serviceless(uuid, serviceless)
        elif mark != cell.mark:
            updated = cell.update(
                queries.list_hosts_changed_since(database, uuid, min(cell.newest, before) - OVERLAP), ()
            )
        else:
            return changed
        cell.mark = mark
        if updated:
            cell.newest = max((row.changed_at for row in cell.hosts.values()), default=None)
        return changed or updated

    def _warn_about_serviceless(self, cell: str, nodes: Iterable[tuple[str, str]]) -> None:
        """Log a warning for each compute node that has no compute service.

        The warning is repeated only if the node gets a service and loses it again.
        """
        current, before = set(nodes), self._serviceless.get(cell, set())
        for host, node in sorted(current - before):
            LOG.warning("No compute service record found for host %s: its node %s gets no servers", host, node)
        self._serviceless[cell] = current

    def _read_stale(self) -> bool:
        names, changed = set(self._stale), False
        for uuid, cell in self._cells.items():
            with skip_unreadable_cell(uuid):
                rows = queries.list_hosts_by_name(self._databases.database(uuid), uuid, names)
                changed = cell.update(rows, names) or changed
        self._stale.clear()
        return changed

    def _expire_unreported(self) -> None:
        """Forget the resource claims that have expired or that the compute node has now reported as used."""
        oldest, hosts = clock.utcnow() - UNREPORTED_CLAIM_TTL, self._snapshot.hosts
        self._unreported = {
            uuid: claims
            for uuid, claims in self._unreported.items()
            if claims.at >= oldest and not ((row := hosts.get(uuid)) is not None and row.changed_at > claims.at)
        }

    def _lacks_cell(self) -> bool:
        return any(cell.checked is None for cell in self._cells.values())

    def _build_snapshot(self) -> HostSnapshot:
        hosts: dict[str, HostRow] = {}
        seen: dict[str, datetime] = {}
        working = [cell for cell in self._cells.values() if cell.has_working_broker()]
        for cell in self._cells.values():
            hosts.update(cell.hosts)
            seen.update(cell.seen)
        for cell in working or self._cells.values():  # a new server should not wait for a broker if it need not
            seen.update(cell.presumed_up)
        return HostSnapshot(hosts, seen, self._aggregates, self._lacks_cell())


def _warn_about_disk(row: HostRow) -> None:
    LOG.warning(
        "Host %s has more disk space than its database expected (%d GB > %d GB)",
        row.host,
        row.disk_available_least,
        row.free_disk_gb,
    )


@contextmanager
def skip_unreadable_cell(cell: str) -> Iterator[None]:
    """Log and suppress an error in reading a cell, so that the other cells are still read.

    A local error (out of memory or file descriptors) is re-raised.
    """
    try:
        yield
    except Exception as error:
        if is_local(error):
            raise
        log_failure(LOG, error, "Failed to get the computes of cell %s", cell)


def _get_row_counts(mark: queries.ChangeMarker) -> tuple[object, ...]:
    """Return the table row counts (every third value) from the tuple that detects changes to a cell's hosts."""
    return tuple(mark[::3])
