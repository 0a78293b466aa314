"""Runs workflows: takes ownership of them, advances each in one thread at a time, suspends and resumes them.

The journal (database tables) is the only durable state; in memory there is one `Entry` per running workflow. A
conductor owns its workflows while it renews its lease. After that other conductors take them over, and writes by the
former owner raise LostWorkflow.

`start` begins a housekeeping thread. Tests and simulations pass their own executor and timers instead, and call
`renew`, `poll` and `sweep` themselves.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any

from kilonova.bus.calls import CommandReport, Event, WakeWorkflow, wake_workflow
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.rpc_method import Call
from kilonova.core.concurrency import run_token, runtime
from kilonova.core.concurrency.fair_queue import FairQueue
from kilonova.core.concurrency.pool import Executor
from kilonova.core.context import current, preserved
from kilonova.core.errors import KilonovaError
from kilonova.db.queries.workflows import journal as sql
from kilonova.db.queries.workflows import journal_statements
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.sql.transient_errors import log_failure, to_try_again
from kilonova.workflows.engine import step_runner
from kilonova.workflows.engine.command_outbox import CommandOutbox
from kilonova.workflows.engine.commands import to_event_payload
from kilonova.workflows.engine.compensations import Compensations
from kilonova.workflows.engine.context import EngineContext, Recorder, RecordGuard
from kilonova.workflows.engine.housekeeping import create_housekeeper, prune
from kilonova.workflows.engine.journal import commit, has_lost_commit
from kilonova.workflows.engine.leases import Leases
from kilonova.workflows.engine.recent_ends import RecentEnds
from kilonova.workflows.engine.run import ActiveRun, EngineCallbacks, Entry
from kilonova.workflows.engine.run_loader import RunLoader
from kilonova.workflows.engine.settings import EngineSettings
from kilonova.workflows.engine.state_machine import Checkpoint
from kilonova.workflows.engine.step import CANCEL, COMMAND, CommandFailed, DeliveredEvent, Workflow
from kilonova.workflows.engine.stored_steps import Plans
from kilonova.workflows.engine.timers import Timers, TimerThread

LOG = logging.getLogger(__name__)


class Engine:
    """The workflow engine of one conductor.

    me: the conductor's id, which is stable across restarts.
    """

    def __init__(
        self,
        api: EngineContext,
        workflows: Iterable[Workflow[Any, Any]],
        recorder: Recorder,
        *,
        me: str,
        host: str = "",
        pool: Executor | None = None,
        timers: Timers | None = None,
        settings: EngineSettings | None = None,
        guard: RecordGuard | None = None,
    ) -> None:
        self.settings = s = settings or EngineSettings()
        self.me, self.host = me, host or me
        self._api, self._guard = api, guard or RecordGuard()
        self._pool = pool or runtime.get().create_pool("workflow", self.settings.threads, service="conductor")
        self._timers: Timers = timers or TimerThread("deadlines")
        self._lock = threading.Lock()
        self._entries: dict[tuple[str, str], Entry] = {}
        self._ready: FairQueue[Entry] = FairQueue()  # workflows that wait for a thread
        self._journals: dict[str, sql.Journal] = {}
        self._leases = Leases(self.journal, self.host)
        self._stopped = False
        self._housekeeper = create_housekeeper(
            [(self.renew, s.renew_s), (self.poll, s.poll_s), (self.sweep, s.sweep_s), (self.prune, s.prune_s)]
        )
        self.outbox = CommandOutbox(
            api.bus, api.agent_of, self._timers, self._pool, limit=self.settings.commands_per_agent
        )
        callbacks = EngineCallbacks(me, self._read_events, self._commit_note, self._open_command, self._wake_here)
        self._compensations = Compensations(self.journal, self._pool)
        self._services = step_runner.EngineServices(
            api,
            recorder,
            self.journal,
            self._on_parked,
            self._close_commands,
            self._compensations,
            self._on_ended,
            self.settings.unjournaled_s,
        )
        self._loader = RunLoader(Plans(workflows), self._services, callbacks)
        self._ends = RecentEnds(self.settings.retain_s)

    def start(self) -> None:
        """Resume this conductor's unfinished workflows, then start the housekeeping thread."""
        self.recover()
        self._housekeeper.start()

    # -- interface of the conductor ----------------------------------------------------------------------------------

    def wake(self, database: str, workflow: str) -> None:
        """Run a new workflow, or resume a waiting one. Raises KeyError for an unknown database."""
        self.journal(database)
        caller = current()
        with self._lock:
            entry = self._entries.get((database, workflow))
            if entry is None:
                entry = self._entries[database, workflow] = Entry(
                    database, workflow, project=(caller and caller.project_id) or ""
                )
            entry.stale = True
            self._schedule(entry)

    def submit(self, database: str, new: NewWorkflow) -> None:
        """Add a workflow to the journal, unless its id exists, and run it."""
        journal = self.journal(database)
        with journal.database.write() as connection:
            sql.insert(connection, journal.tables, new)
        self.wake(database, new.id)

    def cancel(self, database: str, subject: str, workflow: str) -> None:
        """Fail and undo a workflow of a server (`subject`), unless it is past its point of no return."""
        self.deliver([Event(database, subject, CANCEL, workflow)])

    def deliver(self, events: Sequence[Event]) -> None:
        """Store events for the unfinished workflows of their servers, and wake the workflows that wait for them."""
        by_database: dict[str, list[Event]] = {}
        for event in events:
            by_database.setdefault(event.database, []).append(event)
        for database, batch in by_database.items():
            journal = self.journal(database)
            deliveries: list[tuple[Event, list[sql.WorkflowSummary]]] = []
            with journal.database.write() as connection:
                for event in batch:
                    payload = {"status": event.status}
                    if sql.add_event(connection, journal.tables, event.server, event.name, event.key, payload):
                        deliveries.append((event, sql.list_live(connection, journal.tables, event.server)))
                    else:
                        LOG.info("unexpected event %s %s for %s", event.name, event.key, event.server)
            for event, live in deliveries:
                self._wake_receivers(database, live, event.name, event.key)

    def deliver_report(self, report: CommandReport) -> None:
        """Deliver an agent's report on a finished command to the workflow that sent the command.

        If another conductor owns the workflow, store the report and notify that conductor.
        """
        ticket = report.ticket
        event = DeliveredEvent(COMMAND, ticket.id, to_event_payload(report))
        self.outbox.close(ticket.id)
        with self._lock:
            entry = self._entries.get((ticket.database, ticket.workflow))
            if entry is not None and entry.epoch is not None:
                entry.inbox.append(event)
                self._schedule_if_awaited(entry, event.name, event.key)
                return
        self._store_report(ticket.database, ticket.workflow, ticket.server, event)

    def on_heartbeat(self, agent: str, epoch: int, in_hand: Sequence[str] = ()) -> None:
        """Process an agent's heartbeat, and resend the commands that the agent seems to have lost.

        epoch: changes when the agent restarts.
        in_hand: ids of the commands that the agent is working on.
        """
        self.outbox.on_heartbeat(agent, epoch, in_hand)
        self._guard.on_heartbeat()
        self._guard.poll(self._pool, self._recheck_entries)

    @property
    def live(self) -> int:
        """The number of workflows that this conductor runs, including those that wait for an event."""
        return len(self._entries)

    def journal(self, name: str) -> sql.Journal:
        """Return the workflow journal (storage) of the named database. Raises KeyError for an unknown database."""
        journal = self._journals.get(name)
        if journal is None:
            database, tables = self._api.database(name)
            journal = self._journals[name] = sql.Journal(database, tables, self.me)
        return journal

    # -- housekeeping ------------------------------------------------------------------------------------------------

    def recover(self) -> None:
        """Take an ownership lease in every database, and resume the workflows owned before this conductor's restart."""
        self._guard.poll(self._pool, self._recheck_entries)
        for name in self._api.databases():
            self._leases.write(name, self.settings.lease_s)
            self._adopt_own(name)

    def renew(self) -> None:
        """Renew this conductor's lease on its workflows in each database; reclaim them if the lease expired."""
        for name in self._api.databases():
            self._renew_lease(name)

    def poll(self, limit: int = 500) -> int:
        """Take over workflows that have no owning conductor, or whose owner's lease has expired.

        Also runs the cleanup callbacks of ended workflows. Returns the number of workflows and callbacks found.
        """
        self._guard.poll(self._pool, self._recheck_entries)
        count = self._compensations.poll()
        for name in self._api.databases():
            journal = self.journal(name)
            with journal.database.read() as connection:
                ids = journal.list_orphans(connection, limit)
            for id_ in ids:
                if (name, id_) not in self._entries and (name, id_) not in self._loader.without_plan:
                    count += 1
                    self.wake(name, id_)
        return count

    def sweep(self) -> None:
        """Resume the workflows whose wake-up message was lost, and those whose end the database has lost."""
        for name in self._api.databases():
            self._adopt_own(name)
            journal = self.journal(name)
            with journal.database.read() as connection:
                ids = journal.list_parked_with_events(connection)
            for id_ in ids:
                self.wake(name, id_)

    def prune(self) -> int:
        """Delete workflows that ended more than `retain_s` ago. Returns how many."""
        return sum(prune(self.journal(name), self.settings.retain_s) for name in self._api.databases())

    def close(self) -> None:
        """Stop starting steps, wait for running steps, and release the leases so that other conductors take over."""
        self._stopped = True
        self._housekeeper.stop()
        self._timers.close()
        self._pool.close()
        for name in self._api.databases():
            try:
                self._leases.write(name, -1.0)  # in the past, so that it has lapsed for the coarsest database clock too
            except Exception as error:  # the cell is down; the lease lapses by itself
                log_failure(LOG, error, "The lease in database %s could not be ended", name)

    def _store_report(self, database: str, workflow: str, subject: str, event: DeliveredEvent) -> None:
        """Store an agent's command result for a workflow that another conductor runs, and notify that conductor."""
        journal = self.journal(database)
        with journal.database.write() as connection:
            live = [
                receiver for receiver in sql.list_live(connection, journal.tables, subject) if receiver.id == workflow
            ]
            if live:
                sql.add_event(connection, journal.tables, subject, event.name, event.key, event.payload)
        self._wake_receivers(database, live, event.name, event.key)

    # -- running one workflow ----------------------------------------------------------------------------------------

    def _schedule(self, entry: Entry) -> None:
        """Queue a workflow for a worker thread. The lock must be held."""
        if entry.busy:
            entry.signalled = True
        elif not self._stopped:
            entry.busy = True
            self._ready.put(entry.project, entry)
            self._pool.submit(self._run_next)

    def _schedule_if_awaited(self, entry: Entry, name: str, key: str) -> None:
        """Schedule a workflow if it is running, waits for this event or is cancelled by it. The lock must be held."""
        if entry.busy or (name, key) in entry.waits or (name == CANCEL and key == entry.id):
            self._schedule(entry)

    def _run_next(self) -> None:
        """Advance the next scheduled workflow. Projects are served round-robin."""
        with self._lock:
            entry = self._ready.get()
        self._run_entry(entry)

    def _run_entry(self, entry: Entry) -> None:
        while True:
            wait = self._run_until_parked(entry)
            with self._lock:
                if entry.dropped:
                    return
                if entry.signalled and wait is None:
                    entry.signalled = False
                    continue
                entry.busy = entry.signalled = False
                if wait is not None:
                    self._set_timer(entry, wait, expired=False)
                elif entry.run is not None:
                    self._unload(entry)
                return

    def _run_until_parked(self, entry: Entry) -> float | None:
        """Advance a workflow until it waits or ends. Returns the retry delay in seconds after an error, else None."""
        try:
            return self._advance(entry)
        except sql.LostWorkflow as error:
            LOG.warning("%s", error)
            self._drop(entry)
            self._pool.submit(self._look_for_lost_commit, entry.database, entry.id, entry.epoch or 0)
            run, inbox = entry.run, entry.inbox
            if run is not None and inbox:  # agents sent these reports here before the new owner was known
                for event in inbox:
                    self._store_report(entry.database, entry.id, run.subject, event)
        except Exception as error:
            entry.failures += 1
            # It is unknown whether the last commit succeeded. A new claim raises the epoch, which tells the steps to
            # look for their earlier work.
            entry.run, entry.epoch, entry.stale = None, None, True
            entry.outage = transient_cause = to_try_again(error)
            wait = min(4.0 if transient_cause else 60.0, 0.25 * 2.0 ** min(entry.failures, 10))
            LOG.warning(
                "workflow %s: trying again in %.1f s: %s",
                entry.id,
                wait,
                error,
                exc_info=None if transient_cause else error,
            )
            return wait
        return None

    def _look_for_lost_commit(self, database: str, workflow: str, epoch: int) -> None:
        if has_lost_commit(self.journal(database), workflow, epoch):
            self._guard.on_lost_commit(database)
            self.wake(database, workflow)

    def _advance(self, entry: Entry) -> float | None:
        with preserved():
            while True:
                if not self._is_admitted(entry):
                    return self.settings.admit_s
                is_new, run = entry.epoch is None, entry.run or self._load_run(entry)
                if run is None:
                    return None
                journal = self.journal(entry.database)
                if is_new and self._ends.reveal_loss(entry, journal, read=self._guard.needs_check(run.name)):
                    self._ends.clear()
                    self._guard.on_lost_commit(entry.database)
                    continue
                run.ctx.update_store()
                with self._lock:
                    entry.waits = frozenset()
                    run.inbox_seen = len(entry.inbox)
                    run.expired, entry.expired = run.expired or entry.expired, False
                    if entry.timer is not None:
                        entry.timer.cancel()
                        entry.timer = None
                runnable = step_runner.run_step(self._services, run)
                run.expired = False
                if not runnable or self._stopped:
                    return None
                run_token.yield_to_waiters()

    def _load_run(self, entry: Entry) -> ActiveRun | None:
        journal, is_new = self.journal(entry.database), entry.epoch is None
        entry.run = self._loader.load(entry, journal)
        if entry.run is None and is_new:
            self._hand_to_owner(entry, journal)
        return entry.run

    def _hand_to_owner(self, entry: Entry, journal: sql.Journal) -> None:
        """Forget a workflow that this conductor failed to take over, and notify the owning conductor, if any."""
        self._drop(entry)
        with journal.database.read() as connection:
            row = journal.load(connection, entry.id)
        if row is not None and row.state in journal_statements.LIVE and row.owner not in (None, self.me):
            self._notify_conductor(str(row.owner), entry.database, entry.id)

    def _drop(self, entry: Entry) -> None:
        with self._lock:
            entry.dropped = True
            if entry.timer is not None:
                entry.timer.cancel()
            if self._entries.get(entry.key) is entry:
                del self._entries[entry.key]
                if entry.signalled:  # woken meanwhile: a new claim shows whether this conductor may run it again
                    self._schedule(
                        self._entries.setdefault(entry.key, Entry(entry.database, entry.id, project=entry.project))
                    )
        self.outbox.close_all(entry.key)

    def _unload(self, entry: Entry) -> None:
        """Evict a waiting workflow's state from memory if over `kept_runs` are running. The lock must be held."""
        if len(self._entries) > self.settings.kept_runs:
            entry.run, entry.stale = None, True

    # -- callbacks of `step_runner` ----------------------------------------------------------------------------------

    def _on_parked(self, run: ActiveRun, waits: Sequence[tuple[str, str]], seconds: float, expired: bool) -> None:
        entry = run.entry
        with self._lock:
            entry.waits = frozenset(waits)
            self._set_timer(entry, seconds, expired=expired)

    def _set_timer(self, entry: Entry, seconds: float, *, expired: bool = True) -> None:
        if entry.timer is not None:
            entry.timer.cancel()
        entry.timer = self._timers.after(seconds, self._on_timer, entry, expired)

    def _on_timer(self, entry: Entry, expired: bool) -> None:
        with self._lock:
            if not entry.dropped:
                entry.expired, entry.timer = entry.expired or expired, None
                self._schedule(entry)

    def _close_commands(self, run: ActiveRun) -> None:
        self.outbox.close_all(run.entry.key)

    def _on_ended(self, run: ActiveRun, others: list[sql.WorkflowSummary]) -> None:
        LOG.info("workflow %s %s of %s ended: %s", run.name, run.id, run.subject, run.checkpoint.state)
        self._ends.add(run.entry)
        self._drop(run.entry)
        self._wake_receivers(run.database, others, "ended", run.id)

    def _wake_receivers(self, database: str, live: Iterable[sql.WorkflowSummary], name: str, key: str) -> None:
        """Wake workflows for which an event was stored. Workflows of other conductors are woken over the bus."""
        for receiver in live:
            with self._lock:
                entry = self._entries.get((database, receiver.id))
                if entry is not None:
                    entry.stale = True
                    self._schedule_if_awaited(entry, name, key)
                    continue
            if receiver.owner is not None and receiver.state in journal_statements.LIVE:
                if receiver.owner == self.me:
                    self.wake(database, receiver.id)
                else:
                    self._notify_conductor(receiver.owner, database, receiver.id)

    def _notify_conductor(self, owner: str, database: str, workflow: str) -> None:
        try:
            self._api.bus.cast(wake_workflow, WakeWorkflow(database, workflow), to=owner)
        except KilonovaError as error:
            LOG.info("conductor %s could not be notified of workflow %s: %s", owner, workflow, error)

    # -- callbacks of a run ------------------------------------------------------------------------------------------

    def _read_events(self, run: ActiveRun) -> list[sql.StoredEvent]:
        journal = self.journal(run.database)
        with journal.database.read() as connection:
            return journal.list_events(connection, run.subject)

    def _commit_note(self, run: ActiveRun, checkpoint: Checkpoint) -> None:
        commit(self.journal(run.database), run, checkpoint)

    def _open_command(self, run: ActiveRun, row: Call[Any, Any], request: Any, ticket: CommandId) -> None:
        complete = partial(self._guard.add_record, run)
        if not self.outbox.open(run.entry.key, ticket.host, ticket.id, row, request, run.ctx, complete):
            raise CommandFailed("no_agent", "No agent serves the host of the server.", retriable=True)

    def _wake_here(self, database: str, workflow: str) -> bool:
        if here := database in self._api.databases():
            self.wake(database, workflow)
        return here

    def _is_admitted(self, entry: Entry) -> bool:
        """Return whether a workflow may run now. After a lapse of the lease or a restore, it must be claimed again."""
        if self._leases.has_ended(entry.database):
            self._renew_lease(entry.database)
        lapses = self._leases.count_lapses(entry.database) + self._guard.count_restores(entry.database)
        if entry.lapses != lapses:
            entry.run, entry.epoch, entry.stale, entry.lapses, entry.admitted = None, None, True, lapses, False
        entry.admitted = entry.admitted or self._guard.admits(entry.database, entry.id)
        if not entry.admitted:
            self.outbox.close_all(entry.key)
        return entry.admitted

    def _renew_lease(self, name: str) -> None:
        if self._leases.write(name, self.settings.lease_s):
            LOG.warning("the lease of conductor %s in %s had lapsed", self.me, name)
            self._recheck_entries(name)
            self._adopt_own(name)

    def _adopt_own(self, name: str) -> None:
        journal = self.journal(name)
        with journal.database.read() as connection:
            ids = journal.list_owned(connection)
        for id_ in ids:
            if (name, id_) not in self._entries:
                self.wake(name, id_)

    def _recheck_entries(self, name: str | None = None) -> None:
        """Queue the in-memory workflows of a database, or of all, so that each is reclaimed or else dropped."""
        with self._lock:
            for entry in [entry for entry in self._entries.values() if name in (None, entry.database)]:
                self._schedule(entry)
