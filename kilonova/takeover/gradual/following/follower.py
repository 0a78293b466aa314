"""Polls Nova's databases for the changes that no request has brought into the copy. One API process does that.

Each second it copies the servers that Nova has marked as changed, and those of recent requests. It also goes through
all servers, a few at a time, for the changes that leave no mark.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import takeover
from kilonova.sql.transient_errors import log_failure
from kilonova.takeover import snapshot
from kilonova.takeover.gradual import conflicts, open_requests, state
from kilonova.takeover.gradual.following import host_copy, pending_servers, server_copy, settings_copy
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.importing import server_reading
from kilonova.takeover.importing.server_writing import CellWriter

LOG = logging.getLogger(__name__)

_LEASE_SECONDS: Final = 10.0
_MARGIN: Final = timedelta(seconds=10)  # for Nova's clocks, and for the time between a row's time stamp and its commit
_SLOW_SECONDS: Final = 60.0
_SWEPT_AT_ONCE: Final = 50


class Follower:
    """The periodic tasks of the follower. deliver_events: sends the events that were kept during a handover."""

    def __init__(self, sides: Sides, deliver_events: Callable[[], None]) -> None:
        self._sides, self._name = sides, f"{sides.conf.host} {ids.new_secret_uuid()}"
        self._leads_until, self._failing = 0.0, set[str]()
        self._sweep: Iterator[list[str]] = iter(())
        self._version: str | None = None
        jobs: dict[str, tuple[float, Callable[[], None]]] = {
            "servers": (1.0, self._follow_servers),
            "hosts": (min(10.0, sides.nova_conf.report_interval), partial(host_copy.refresh, sides)),
            "events": (1.0, deliver_events),
            "version": (_SLOW_SECONDS, self._read_version),
            "settings": (_SLOW_SECONDS, self._follow_settings),
            "sweep": (1.0, self._sweep_servers),
            "conflicts": (_SLOW_SECONDS, self._report_conflicts),
        }
        tasks = [
            Task(
                f"nova-{name}", seconds, partial(self._run, name, job), first=0, adaptive=True, thread=_get_thread(name)
            )
            for name, (seconds, job) in jobs.items()
        ]
        self.periodic = PeriodicTasks([Task("nova-lease", 1.0, self._lead, first=0), *tasks], log_failure)

    def stop(self) -> None:
        """End the tasks, and leave the lease to another process."""
        self.periodic.stop(2)
        if self._is_leading:
            self._leads_until = 0.0
            self._run("lease", partial(self._take, -1), always=True)
        self._sides.databases.close()

    @property
    def _is_leading(self) -> bool:
        return clock.monotonic() < self._leads_until

    def _take(self, seconds: float, saved: dict[str, str] | None = None) -> bool:
        return state.take_lease(self._sides.cells.api, state.FOLLOWER, self._name, seconds, saved)

    def _lead(self) -> None:
        api, started = self._sides.cells.api, clock.monotonic()
        if (phase := takeover.get_phase(api)) != takeover.SHARED:
            self._leads_until = 0.0
            if phase not in (None, takeover.COPYING):
                self.periodic.stopping.set()
            return
        lease = state.get_lease(api, state.FOLLOWER)
        if (lease.holder == self._name or lease.expires_at < clock.utcnow()) and self._take(_LEASE_SECONDS):
            self._leads_until = started + _LEASE_SECONDS

    def _run(self, name: str, job: Callable[[], object], *, always: bool = False) -> float | None:
        """Run a job if this process leads, and return a short pause if it has not succeeded."""
        if not (always or self._is_leading):
            return 0.2
        try:
            job()
        except KilonovaError as error:
            if name not in self._failing and self._is_leading:
                LOG.warning("The copy of Nova's side cannot follow (%s): %s", name, error.text)
            self._failing.add(name)
            return 2.0
        self._failing.discard(name)
        return None

    def _follow_servers(self) -> None:
        saved, started = state.get_lease(self._sides.cells.api, state.FOLLOWER).saved, clock.utcnow()
        if self._version and self._version != saved.get("version"):
            self._take(_LEASE_SECONDS, saved := saved | {"version": self._version})
        copy_changes(self._sides, datetime.fromisoformat(saved["copied_at"]))
        self._take(_LEASE_SECONDS, saved | {"copied_at": started.isoformat()})

    def _read_version(self) -> None:
        self._version = self._sides.nova.call("GET", "/")["version"]["version"]

    def _follow_settings(self) -> None:
        for names in settings_copy.ALL:
            settings_copy.refresh(self._sides, names)
        with self._sides.databases.open() as source:
            for cell in source.cells:
                host_copy.refresh_audits(self._sides, cell)

    def _sweep_servers(self) -> None:
        if (uuids := next(self._sweep, None)) is None:
            self._sweep = iter_batches(self._sides)
        else:
            server_copy.refresh(self._sides, uuids)

    def _report_conflicts(self) -> None:
        for row in conflicts.find(self._sides):
            LOG.error("Conflict with Nova: %s: %s %s", row.subject, row.problem, row.remedy)


def _get_thread(job: str) -> str:
    return "nova-api" if job in ("events", "version") else "nova-copy" if job in ("servers", "hosts") else "nova-sweep"


def copy_changes(sides: Sides, since: datetime) -> None:
    """Copy the servers that may have changed since a time. The error of one cell is raised after the others."""
    with sides.databases.open() as source:
        uuids = pending_servers.list_uuids(source.api, sides.cells.api)
    batches, failures = [uuids | open_requests.list_recent_servers(sides.cells.api)], []
    for cell in source.cells:
        try:
            with sides.databases.open() as opened:
                database = next(row.database for row in opened.cells if row.uuid == cell.uuid)
                columns = database.tables["instances"].c
                rows = database.query(sa.select(columns.uuid).where(columns.updated_at >= since - _MARGIN))
            batches.append({row["uuid"] for row in rows} - batches[0])
        except KilonovaError as error:
            failures.append(error)
    for batch in batches:
        try:
            server_copy.refresh(sides, batch)
        except KilonovaError as error:
            failures.append(error)
    if failures:
        raise failures[0]


def iter_batches(sides: Sides) -> Iterator[list[str]]:
    """Yield the servers of Nova and of the copy, except those whose deletion the copy has. Some batches are empty."""
    with sides.databases.open() as source:
        copies = [sides.get_cell(cell) for cell in source.cells]
    for number, copy in enumerate(copies):
        writer, after = CellWriter(sides.cells.api, copy.uuid, copy.database), -1
        while after is not None:
            with sides.databases.open() as source:
                page = next(server_reading.iter_pages(source.cells[number].database, after), [])
            last = page[-1]["id"] if len(page) == snapshot.PAGE_SIZE else None
            stored, after = writer.read_fingerprints(after, last), last  # type: ignore[assignment]
            settled = {
                row["uuid"] for row in page if server_reading.fingerprint_settled(row) == stored.get(row["uuid"], "")
            }
            due = sorted(({row["uuid"] for row in page} | stored.keys()) - settled)
            yield from (due[start : start + _SWEPT_AT_ONCE] for start in range(0, len(due) or 1, _SWEPT_AT_ONCE))
