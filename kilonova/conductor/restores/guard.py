"""Holds back a conductor's workflows while their database may be older than the hosts (`db.queries.restores`).

Two kinds of workflow run all the same: the creation of a new server, and that of a server whose guest is on where its
record says, so that no other host can have it.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from kilonova.bus.guest_commands import CommandId
from kilonova.bus.saved_records import RequestHeartbeat, request_heartbeat
from kilonova.cells.cell_databases import API, CELL0
from kilonova.compute import host_evidence
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock, context, json, lazy_imports
from kilonova.core.concurrency.pool import Executor
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.humanize import format_list
from kilonova.db.queries import block_devices, build_requests, restores, servers
from kilonova.db.queries.restores import Doubt
from kilonova.db.queries.workflows import journal
from kilonova.sql.transient_errors import log_failure
from kilonova.workflows.engine.context import RecordGuard
from kilonova.workflows.engine.run import ActiveRun

with lazy_imports.postpone():
    from kilonova.conductor.restores.catch_up import catch_up
    from kilonova.workflows.evidence.saving import add_record

LOG = logging.getLogger(__name__)

_INTERVAL_S: Final = 1.5  # less than the engine's between two polls
_NEW_SERVERS: Final = ("boot", "build")


@dataclass(slots=True)
class _CellState:
    """A conductor's knowledge of one cell.

    doubt: None until the cell has been read. has_failed: the last attempt to read it has failed.
    trusted: most witnesses have been heard since this conductor's start, and since the last failure.
    busy: a thread is reading the cell. catching_up: a thread is correcting it.
    """

    doubt: Doubt | None = None
    trusted: bool = False
    has_failed: bool = False
    restores: int = 0
    due: float = float("-inf")
    busy: bool = False
    catching_up: bool = False


class RestoreGuard(RecordGuard):
    """The `RecordGuard` of a conductor. Thread-safe. on_checked: called when more hosts have been checked."""

    def __init__(self, api: ApiContext) -> None:
        self._api, self._lock, self._started_at = api, threading.Lock(), clock.utcnow()
        self._states: dict[str, _CellState] = {}
        self.on_checked: Callable[[], object] = lambda: None

    def poll(self, pool: Executor, on_change: Callable[[], object]) -> None:
        now, cells = clock.monotonic(), self._list_cells(API if API in self._api.databases() else None)
        with self._lock:
            due = [(cell, state) for cell in cells if not (state := self._get_state(cell)).busy and state.due <= now]
            for _, state in due:
                state.busy, state.due = True, now + _INTERVAL_S
        for cell, state in due:
            pool.submit(self._refresh, cell, state, pool, on_change)

    def on_heartbeat(self, *, is_outdated: bool = False) -> None:
        for state in list(self._states.values()):
            if is_outdated or state.doubt:
                state.due = float("-inf")

    def count_restores(self, database: str) -> int:
        return sum(self._get_state(cell).restores for cell in self._list_cells(database))

    def on_lost_commit(self, database: str) -> None:
        for cell in self._list_cells(database):
            LOG.error("The database of cell %s has lost commits: its records are compared with all hosts", cell)
            with self._api.cells.database(cell).write() as connection:
                restores.flag_restore(connection)
            self._read(cell, self._get_state(cell))

    def needs_check(self, name: str) -> bool:
        return name not in (*_NEW_SERVERS, "delete")  # the others act on a guest that may be elsewhere by now

    def add_record(self, run: ActiveRun, ticket: CommandId) -> CommandId:
        return add_record(self._api, run, ticket)

    def list_awaited_hosts(self) -> list[str]:
        """Return the hosts without whose evidence the records are in doubt, as of now."""
        doubts = (self._read(cell.uuid, self._get_state(cell.uuid)) for cell in self._api.cells)
        return [host for doubt in doubts for host in doubt.hosts]

    def admits(self, database: str, workflow: str) -> bool:
        states = {cell: self._get_state(cell) for cell in self._list_cells(database)}
        doubts = [None if state.has_failed and cell == database else state.doubt for cell, state in states.items()]
        if all(doubt is not None and not doubt for doubt in doubts):
            return True
        store, tables = self._api.database(database)
        with store.read() as connection:
            row = journal.Journal(store, tables, "").load(connection, workflow)
        if row is None:
            return True
        since = max([self._started_at, *(doubt.restored_at for doubt in doubts if doubt and doubt.restored_at)])
        if row.name in _NEW_SERVERS and row.created_at > since and not self._brings_volumes(database, row):
            return True
        if database == API:
            return row.name not in (*_NEW_SERVERS, "delete_volumes")
        return doubts[0] is not None and self._is_settled(database, row, doubts[0])

    def _brings_volumes(self, database: str, row: journal.Row) -> bool:
        """Return whether a new server gets an existing volume, which the guest of a silent host may have."""
        if database != API:
            devices = block_devices.list_for_server(self._api.cells.database(database), row.subject)
        else:
            request = build_requests.get(self._api.cells.api, json.loads(row.params)["servers"][0])
            devices = request.devices if request else []
        return any(device.source_type == "volume" for device in devices)

    def _is_settled(self, cell: str, row: journal.Row, doubt: Doubt) -> bool:
        """Return whether no silent host can know more about a workflow's server."""
        server = servers.get(self._api.cells.database(cell), row.subject)
        if server is None:  # a drain, or a recovery
            return not doubt.pending
        if server.host is None or server.host in doubt.hosts or row.name == "attach_volume":
            return False
        evidence = host_evidence.ask(self._api, server.host, server.uuid)
        return evidence.is_on and row.name not in ("build", "evacuate", "unshelve")  # whose guests start paused

    def _list_cells(self, database: str | None) -> list[str]:
        """Return the cells whose doubts concern the workflows of a database; with None, of this conductor."""
        if database == API:
            return [cell.uuid for cell in self._api.cells]
        return [name for name in ([database] if database else self._api.databases()) if name != CELL0]

    def _get_state(self, cell: str) -> _CellState:
        return self._states.get(cell) or self._states.setdefault(cell, _CellState())

    def _refresh(self, cell: str, state: _CellState, pool: Executor, on_change: Callable[[], object]) -> None:
        before = None if state.has_failed else state.doubt
        try:
            doubt = self._read(cell, state)
        except Exception as error:
            log_failure(LOG, error, "Cell %s could not be checked for a restore", cell)
            state.has_failed = True  # the outage may end with the promotion of a standby
            return
        finally:
            state.busy = False
        if doubt.hosts and (before is None or doubt.unchecked != before.unchecked):
            level = logging.WARNING if doubt.unchecked else logging.INFO
            LOG.log(level, "The records of cell %s await evidence from: %s", cell, format_list(doubt.hosts))
        if before is None or (bool(before), before.restored_at) != (bool(doubt), doubt.restored_at):
            on_change()
        with self._lock:
            is_due = bool(doubt.pending) and cell in self._api.databases() and not state.catching_up
            state.catching_up |= is_due
        if is_due:
            pool.submit(self._catch_up, cell, state, doubt, on_change)
        if state.due == float("-inf"):  # a heartbeat has come meanwhile
            self.poll(pool, on_change)

    def _read(self, cell: str, state: _CellState) -> Doubt:
        database, down_time = self._api.cells.database(cell), self._api.settings.service_down_time
        witnesses: list[str] = []
        if is_new := state.doubt is None or state.has_failed:
            with database.write() as connection:
                witnesses = restores.call_witnesses(connection, down_time)
            state.trusted = False
        with database.read() as connection:
            doubt = restores.read(connection, down_time, witnesses=not state.trusted)
        with self._lock:
            before = Doubt(doubt.restored_at) if state.doubt is None else state.doubt
            state.restores += before.restored_at != doubt.restored_at
            state.doubt, state.trusted = doubt, state.trusted or not doubt.unheard
            state.has_failed &= not is_new
        if before.restored_at != doubt.restored_at or len(doubt.unchecked) < len(before.unchecked):
            self.on_checked()
        for agent in witnesses:
            with suppress(KilonovaError):
                self._api.bus.cast(request_heartbeat, RequestHeartbeat(), to=agent)
        return doubt

    def _catch_up(self, cell: str, state: _CellState, doubt: Doubt, on_change: Callable[[], object]) -> None:
        try:
            with context.preserved():
                context.service_context()
                has_progressed = catch_up(self._api, self._api.cells.cell(cell), doubt)
            self._read(cell, state)
        except Exception as error:
            log_failure(LOG, error, "The records of cell %s could not catch up with its hosts", cell)
        else:
            if has_progressed:
                on_change()
        finally:
            state.catching_up = False
