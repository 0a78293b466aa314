"""Runs the commands that workflows send to an agent: in order for each server, deduplicated, within limits.

Commands for one server run one at a time. An urgent command starts without waiting for the running command; queued
commands then wait for the urgent one. A duplicate command runs once, but its result is reported to the conductor twice.
After a transient error (`errors.TryAgain`), a command is retried instead of reported.

Each command carries its workflow's epoch, a counter that rises when another conductor takes the workflow over. A
command with an outdated epoch is only logged, because a result would confuse the new owner. So is a command that its
own rollback has overtaken.

A command fails if a later workflow has cancelled the command's workflow. This module knows no command by name.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import field, replace
from functools import partial
from typing import Any

import msgspec

from kilonova.agent.claims import Claims
from kilonova.agent.commands import COMMANDS, Command, CommandUnfinished
from kilonova.agent.overtaken_power import OvertakenPowerCommands
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.record_checks import CommandDropped
from kilonova.bus import calls
from kilonova.bus.calls import CommandReport
from kilonova.bus.guest_commands import CommandId, guest_power, guest_reboot
from kilonova.bus.interface import Bus, NoConsumer
from kilonova.core import context, phases, tracing
from kilonova.core.concurrency import runtime
from kilonova.core.concurrency.pool import Executor
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, KilonovaError, TryAgain, Unavailable
from kilonova.virt.driver import Driver, GuestAborted, GuestUnharmed, Inventory, NotInDriver, need

LOG = logging.getLogger(__name__)

_UNBOUNDED_BUILDS = 128  # threads when a `max_concurrent_…` is 0, which means unlimited in Nova
_OTHER_THREADS = 1024  # started on demand; one for each guest, because a guest can take minutes to shut down
_URGENT_THREADS = 16  # a separate pool, so that hung commands cannot block urgent ones
_STOP_SECONDS = 10.0


@dataclass(frozen=True, slots=True)
class _Job:
    command: Command
    asked: Any
    ctx: Context
    corrects: bool = False  # the command has run, and its effect is to be undone


@dataclass(slots=True, eq=False)
class _ServerQueue:
    """The queue of commands for one server.

    running: the first command has started.
    passed: an urgent command has replaced this queue with a new one, so this queue ends after its running command.
    """

    jobs: deque[_Job] = field(default_factory=deque)
    running: bool = False
    passed: bool = False


class Dispatcher:
    """Queues incoming commands per server, runs them, and reports their results to the conductor.

    moved: called with the host after a command that changes its resource usage.
    put_off: called when a command is deferred; the caller must then call `resume` shortly afterwards.
    """

    def __init__(
        self,
        bus: Bus,
        driver: Driver,
        claims: Claims,
        state: AgentState,
        moved: Callable[[str], None],
        max_concurrent_builds: int,
        put_off: Callable[[], object] = lambda: None,
        max_concurrent_snapshots: int = 0,
    ) -> None:
        self._bus, self._driver, self._claims, self._state, self._on_usage_changed = bus, driver, claims, state, moved
        self._hosts = frozenset(need(driver, Inventory).hosts())
        self._lock = threading.Lock()
        self._in_flight: dict[str, CommandId] = {}
        self._queues: dict[str, _ServerQueue] = {}
        self._removals: dict[tuple[str, str], _Job] = {}  # by server and host: the last one that overtook a command
        self._overtaken_power = OvertakenPowerCommands(driver)
        self._pools: dict[str, Executor] = {}
        if not driver.quick:
            pool = runtime.get().create_pool
            self._pools = {
                "build": pool("agent-build", max_concurrent_builds or _UNBOUNDED_BUILDS, service="agent"),
                "upload": pool("agent-upload", max_concurrent_snapshots or _UNBOUNDED_BUILDS, service="agent"),
                "other": pool("agent-command", _OTHER_THREADS, service="agent"),
                "urgent": pool("agent-urgent", _URGENT_THREADS, service="agent"),
            }
        self._stopping = False
        self._receiving, self._drained = set[object](), threading.Event()  # the handlers that threads of the bus are in
        self._on_deferred, self._deferred = put_off, deque[Callable[[], None]]()

    def build_handlers(self, commands: Iterable[Command] = COMMANDS) -> dict[str, Callable[[Context, Any], None]]:
        """Return an RPC handler for each command, by name, for `Bus.serve`."""
        return {command.row.name: self._build_handler(command) for command in commands}

    def _build_handler(self, command: Command) -> Callable[[Context, Any], None]:
        def handle(ctx: Context, request: Any) -> None:
            if (token := request.ticket.user_token) is not None:  # the ticket is stored, and returned in the report
                ticket = msgspec.structs.replace(request.ticket, user_token=None)
                request, ctx = msgspec.structs.replace(request, ticket=ticket), ctx.with_token(token)
            self._receiving.add(call := object())
            try:
                self._receive(_Job(command, request, ctx))
            finally:
                self._receiving.remove(call)
                if self._stopping and not self._receiving:
                    self._drained.set()

        return handle

    def list_in_flight(self) -> tuple[str, ...]:
        """Return the ids of the commands that were accepted and have not finished."""
        with self._lock:
            return tuple(self._in_flight)

    def resume(self) -> None:
        """Retry the commands that were deferred because they were unfinished or hit a transient error."""
        for _ in range(len(self._deferred)):
            self._deferred.popleft()()

    def stop(self) -> None:
        """Wait for running commands to end, and drop the queued ones, which the conductor will resend."""
        self._stopping = True
        if self._receiving:  # a `quick` driver's commands run there
            self._drained.wait(_STOP_SECONDS)
        for pool in self._pools.values():
            pool.close(_STOP_SECONDS)

    def _receive(self, job: _Job) -> None:
        ticket: CommandId = job.asked.ticket
        if self._stopping:
            return
        if ticket.host not in self._hosts:  # no report, so that the workflow treats it as any host that is down
            LOG.warning("Command %s is dropped: this agent does not serve host %s", ticket.id, ticket.host)
            return
        try:
            admitted = self._state.admit(ticket)
            overridden = not admitted and self._state.is_overridden(ticket)
        except TryAgain as error:
            self._defer(error, partial(self._receive, job))
            return
        if overridden:
            self._refuse_overridden(job)
            return
        if not admitted:
            LOG.warning("Command %s for server %s (epoch %s) is outdated", ticket.id, ticket.server, ticket.epoch)
            return
        with self._lock:
            repeated = ticket.id in self._in_flight
            self._in_flight[ticket.id] = _strip(ticket)  # the report goes out under the newest epoch
            if repeated:
                return
            queue = self._add_to_queue(job)
        if queue is not None:
            self._run_queue(queue)

    def _add_to_queue(self, job: _Job) -> _ServerQueue | None:
        """Queue a job, and return its queue if that is new and has to be run. The caller holds the lock."""
        server = job.asked.ticket.server
        queue = self._queues.get(server)
        if queue is not None and not job.command.row.urgent:
            queue.jobs.append(job)
            return None
        queue = self._queues[server] = self._create_queue(job, queue)
        return queue

    def _refuse_overridden(self, job: _Job) -> None:
        """Report a command as failed, because a later workflow has cancelled the workflow that sent it.

        Such a command is usually a late duplicate. But after a database restore, the cancelled workflow may be running
        again and waiting for this report.
        """
        ticket: CommandId = job.asked.ticket
        LOG.warning("Command %s for server %s belongs to an overridden workflow", ticket.id, ticket.server)
        text = "The host has already carried out a later action on this server. The database may have been restored."
        report = CommandReport(_strip(ticket), False, error_code=calls.WORKFLOW_OVERRIDDEN, error=text, retriable=False)
        self._report(report, job.ctx)

    def _create_queue(self, job: _Job, passed: _ServerQueue | None) -> _ServerQueue:
        """Create a server's command queue that starts with the command `job`. The caller holds the lock.

        passed: the server's previous queue, if `job` is urgent and bypasses it. The commands waiting there move to the
        new queue. Waiting commands from the same workflow as `job` are dropped, because that workflow has abandoned
        them.
        """
        queue = _ServerQueue(deque([job]))
        if passed is None:
            return queue
        passed.passed = True
        if passed.running and job.command.removes and not passed.jobs[0].command.removes:
            self._removals[job.asked.ticket.server, job.asked.ticket.host] = job
        if passed.running and job.command.row is guest_reboot and passed.jobs[0].command.row is guest_power:
            self._overtaken_power.add(passed.jobs[0].asked.ticket)
        for waiting in list(passed.jobs)[passed.running :]:
            passed.jobs.remove(waiting)
            if waiting.asked.ticket.workflow == job.asked.ticket.workflow:
                self._in_flight.pop(waiting.asked.ticket.id, None)
            else:
                queue.jobs.append(waiting)
        return queue

    def _run_queue(self, queue: _ServerQueue) -> None:
        """Run a server's queued commands: on this thread if the driver is `quick`, otherwise in thread pools."""
        if not self._pools:
            while self._run_first(queue):
                pass
            return
        with self._lock:
            if not queue.jobs:
                return
            command = queue.jobs[0].command
        kind = "urgent" if command.row.urgent else "build" if command.build else "upload" if command.upload else "other"
        self._pools[kind].submit(self._run_in_pool, queue)

    def _run_in_pool(self, queue: _ServerQueue) -> None:
        if self._run_first(queue) and not self._stopping:
            self._run_queue(queue)

    def _run_first(self, queue: _ServerQueue) -> bool:
        """Run the first command of a queue, and return whether the next one should run."""
        with self._lock:
            if not queue.jobs:  # an urgent command has moved them to its queue
                return False
            job = queue.jobs[0]
            queue.running = True
            if not job.command.removes and not job.corrects:
                self._removals.pop((job.asked.ticket.server, job.asked.ticket.host), None)
        with context.preserved():  # the user's token must not remain with the thread
            job.ctx.update_store()
            transient_error = self._run(job)
        with self._lock:
            queue.running = False
            if transient_error is None or queue.passed:
                queue.jobs.popleft()
            if transient_error is not None and queue.passed:
                self._in_flight.pop(job.asked.ticket.id, None)
            if not queue.jobs and self._queues.get(job.asked.ticket.server) is queue:
                del self._queues[job.asked.ticket.server]
        if queue.passed:
            self._remove_again(job)
            self._correct_power(job)
        elif transient_error is not None:
            self._defer(transient_error, partial(self._run_queue, queue))
            return False
        return bool(queue.jobs)

    def _remove_again(self, job: _Job) -> None:
        """Repeat a guest deletion that ran during this job, because the job may have recreated the guest."""
        ticket = job.asked.ticket
        with self._lock:
            removal = None if job.command.removes else self._removals.pop((ticket.server, ticket.host), None)
        if removal is not None:
            try:
                removal.command.run(self._driver, self._claims, removal.asked)
            except Exception as error:
                LOG.error("A guest of server %s may be left on %s: %s", ticket.server, ticket.host, error)
            self._on_usage_changed(ticket.host)

    def _correct_power(self, job: _Job) -> None:
        """Queue the correction of an overtaken job that has ended, if it is a power command."""
        with self._lock:
            is_power = job.asked.ticket in self._overtaken_power
            queue = self._add_to_queue(replace(job, corrects=True)) if is_power and not self._stopping else None
        if queue is not None:
            self._run_queue(queue)

    def _defer(self, error: TryAgain, retry: Callable[[], None]) -> None:
        if not isinstance(error, CommandUnfinished):
            LOG.warning("Command deferred after a transient error: %s", error.text)
        self._deferred.append(retry)
        self._on_deferred()

    def _run(self, job: _Job) -> TryAgain | None:
        """Run a job and report its result. Return the transient error instead if the job must be retried."""
        if job.corrects:
            self._overtaken_power.correct(job.asked.ticket)
            return None
        with self._lock:
            ticket = self._in_flight[job.asked.ticket.id]  # a resent command has the newer epoch
        report = earlier = None
        try:
            if not self._stopping and not self._state.is_stale(ticket):
                earlier = self._state.get_result(ticket.id)
                report = earlier or self._execute(job)
            elif not self._stopping:
                LOG.warning("Command %s for server %s is skipped: it was overtaken", ticket.id, ticket.server)
        except TryAgain as error:
            return error
        except CommandDropped:
            LOG.warning("Command %s is dropped: the database has yet to catch up with this agent", ticket.id)
        except Exception:
            LOG.exception("Command %s could not be recorded", ticket.id)  # not reported either: it will be sent again
        with self._lock:
            newest = self._in_flight.pop(ticket.id)
        if report is not None:
            # If a report is asked for again, the queue with the conductor's name may not be this conductor's.
            self._report(msgspec.structs.replace(report, ticket=newest), job.ctx, "" if earlier else newest.conductor)
        return None

    def _execute(self, job: _Job) -> CommandReport:
        ticket = _strip(job.asked.ticket)
        spent: phases.Phases = {}
        attributes = {"kilonova.server.id": ticket.server, "kilonova.host": ticket.host}
        span = tracing.start_span(f"command {job.command.row.name}", job.ctx.traceparent, attributes)
        try:
            with span, phases.collected(spent):
                report = CommandReport(ticket, True, job.command.run(self._driver, self._claims, job.asked))
            LOG.info("%s of server %s on %s done", job.command.row.name, ticket.server, ticket.host)
        except (TryAgain, CommandDropped):
            raise
        except KilonovaError as error:
            LOG.warning("Command %s for server %s on %s failed: %s", ticket.id, ticket.server, ticket.host, error.text)
            retriable = not isinstance(error, GuestAborted | Invalid)
            code = calls.GUEST_UNHARMED if isinstance(error, GuestUnharmed | NotInDriver) else error.code
            report = CommandReport(ticket, False, error_code=code, error=error.text, retriable=retriable)
        except Exception as error:
            LOG.exception("Command %s for server %s failed", ticket.id, ticket.server)
            report = CommandReport(ticket, False, error_code="internal", error=f"{type(error).__name__}: {error}")
        report = msgspec.structs.replace(report, phases=spent)
        self._overtaken_power.record(job.command.row, report)
        self._state.store_result(report)
        if job.command.moves_usage:
            self._on_usage_changed(ticket.host)
        return report

    def _report(self, report: CommandReport, ctx: Context, conductor: str = "") -> None:
        """Send a report to the named conductor. Any other one forwards it through the database, which costs more."""
        try:
            self._bus.cast(calls.command_report, report, to=conductor, ctx=ctx)
        except Unavailable as error:
            if conductor and isinstance(error, NoConsumer):  # it uses the broker of another cell
                self._report(report, ctx)
                return
            LOG.warning("Failed to report command %s; will report when it is resent: %s", report.ticket.id, error.text)


def _strip(ticket: CommandId) -> CommandId:
    """Return a ticket in the form that a report has."""
    return msgspec.structs.replace(ticket, stamp=None, record=b"")
