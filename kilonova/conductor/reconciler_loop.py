"""Runs the reconcilers, which find and repair inconsistencies, periodically and on an operator's request.

They run one after another in one thread: first 20 seconds after the start, then every minute, or less often in large
clouds (see `get_delay`). A reconciler that fails is logged and runs again at its next interval. `leaks` counts the
repairs of each reconciler since the start; it stays zero unless something has leaked.

Repairs that need an operator's approval (`findings.get_hold_reasons`) are logged and counted in a metric until an
operator applies them.
"""

from __future__ import annotations

import logging
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from kilonova.bus import calls
from kilonova.bus.calls import ListReconcilers, Reconcile, ReconcileResult, ReconcilerInfo, ReconcilerList
from kilonova.bus.interface import Handler
from kilonova.compute.api_context import ApiContext
from kilonova.conductor import metrics
from kilonova.conductor.reconcilers.findings import WAITING, Finding, exceeds_limit, get_hold_reasons
from kilonova.conductor.reconcilers.state_between_runs import (
    MAX_DELAY_S,
    ReconcilerState,
    get_remaining_grace,
    select_due,
)
from kilonova.core import clock, context, ids, lazy_imports
from kilonova.core.concurrency import runtime
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, KilonovaError, NotFound
from kilonova.core.humanize import format_list
from kilonova.core.metrics import OFF, Meters
from kilonova.db.queries import way_back
from kilonova.sql.transient_errors import log_failure

with lazy_imports.postpone():
    from kilonova.conductor.reconcilers.action_timeouts import find as find_action_timeouts
    from kilonova.conductor.reconcilers.allocations import find as find_allocations
    from kilonova.conductor.reconcilers.archive import find as find_archive
    from kilonova.conductor.reconcilers.console_tokens import find as find_console_tokens
    from kilonova.conductor.reconcilers.group_hosts import find as find_group_hosts
    from kilonova.conductor.reconcilers.guests import find as find_guests
    from kilonova.conductor.reconcilers.instance_mappings import find as find_instance_mappings
    from kilonova.conductor.reconcilers.migrations import find as find_migrations
    from kilonova.conductor.reconcilers.newer_guests import find as find_newer_guests
    from kilonova.conductor.reconcilers.ports import find as find_ports
    from kilonova.conductor.reconcilers.quota_usage import find as find_quota_usage
    from kilonova.conductor.reconcilers.rebalancing import find as find_rebalancing
    from kilonova.conductor.reconcilers.rebalancing import measure as measure_rebalancing
    from kilonova.conductor.reconcilers.shares import find as find_shares
    from kilonova.conductor.reconcilers.shelved_servers import find as find_shelved_servers
    from kilonova.conductor.reconcilers.soft_deleted_servers import find as find_soft_deleted_servers
    from kilonova.conductor.reconcilers.stuck_boots import find as find_stuck_boots
    from kilonova.conductor.reconcilers.stuck_servers import find as find_stuck_servers
    from kilonova.conductor.reconcilers.volumes import find as find_volumes

LOG = logging.getLogger(__name__)

_DELAY_FACTOR = 4  # the delay is at least this many times the last run's duration
_CORE_SHARE = 0.0025  # of one CPU core, for each reconciler in _FULL_SCANS
_FULL_SCANS: Final = (
    find_instance_mappings,
    find_quota_usage,
    find_ports,
    find_volumes,
    find_group_hosts,
    find_allocations,
)
"""Reconcilers that read the whole cloud in each run, and find nothing in a healthy one."""
_WITHOUT_HOSTS: Final = (find_quota_usage, find_archive, find_console_tokens, find_newer_guests)
"""Reconcilers that do no harm if the records are older than the hosts."""
ListHosts = Callable[[], Sequence[str]]
_RECOVERY_S = 300.0  # after a start, which may follow a restore or a power failure
_SECOND_SCAN_S = 240.0  # after a start; it covers the servers whose resumed workflows hid them from the first scan
_AFTER_CORRECTION_S = 10.0  # in which the resumed workflows end
_MAX_FINDINGS_SHOWN = 1000  # findings in a response
INITIAL_DELAY_S = 20.0
"""By then agents have sent heartbeats, and conductors have resumed the workflows of the last run."""


class ReconcilerNotFound(NotFound):
    """An operator has asked for a reconciler that does not exist."""

    code, message = "no_such_reconciler", "There is no reconciler {name}. There are: {known}."


class FindingNotFound(NotFound):
    """An operator asked to repair an inconsistency that no longer exists, or that another reconciler found."""

    code, message = "no_such_finding", "Reconciler {name} does not find {ids} now. Nothing was changed."


class FindingNotRepairable(Conflict):
    """An operator asked to repair an inconsistency for which Kilonova has no repair."""

    code, message = "finding_not_repairable", "Kilonova has no repair for finding {id}: {finding}"


class TooManyServersAffected(Conflict):
    """The repairs that an operator asked for would affect more servers than `max_affected_servers` allows."""

    code = "too_many_servers_affected"
    message = (
        "These repairs would remove something from more than {limit} running servers "
        "([reconcilers] max_affected_servers). Nothing was changed. Choose findings by their ids, or use --no-limit."
    )


class RepairChoiceInvalid(Invalid):
    """A request to run a reconciler combines options that exclude each other."""

    code, message = "repair_choice_invalid", "Use either apply or apply_all, and no_limit only with apply_all."


@dataclass(frozen=True, slots=True)
class Reconciler:
    """A periodic check for one kind of inconsistency or overdue task.

    find(api, state): yields each problem as a `Finding`, with its repair.
    interval: seconds between runs, at least 60.
    purpose: a short description.
    measure(api, meters): records further metrics after each run.
    """

    name: str
    interval: float
    find: Callable[[ApiContext, ReconcilerState], Iterable[Finding]]
    purpose: str
    measure: Callable[[ApiContext, Meters], None] | None = None


RECONCILERS: Final[tuple[Reconciler, ...]] = (
    Reconciler("guests", 60.0, find_guests, "guests without a server, and servers that are not as their guest"),
    Reconciler("stuck_boots", 60.0, find_stuck_boots, "servers whose creation stopped before a cell had them"),
    Reconciler("stuck_servers", 60.0, find_stuck_servers, "servers with a task that nobody does"),
    Reconciler("timeouts", 60.0, find_action_timeouts, "builds, reboots and rescues that take too long"),
    Reconciler("deleted_servers", 60.0, find_soft_deleted_servers, "soft-deleted servers whose time is up"),
    Reconciler("shelved_servers", 60.0, find_shelved_servers, "shelved servers to offload, or images to protect"),
    Reconciler("migrations", 60.0, find_migrations, "unconfirmed resizes, evacuated guests, and stale migrations"),
    Reconciler("mappings", 60.0, find_instance_mappings, "servers that the API database does not know as they are"),
    Reconciler("quota_usage", 60.0, find_quota_usage, "projects whose usage is not the sum of their servers"),
    Reconciler("ports", 60.0, find_ports, "ports without their server, and interfaces without their port"),
    Reconciler("volumes", 60.0, find_volumes, "volumes without their server, and servers without their volume"),
    Reconciler("shares", 60.0, find_shares, "access to shares that no server needs"),
    Reconciler("group_hosts", 60.0, find_group_hosts, "members of server groups that are recorded on the wrong host"),
    Reconciler("allocations", 60.0, find_allocations, "allocations without a server, and servers without allocations"),
    Reconciler("newer_guests", 60.0, find_newer_guests, "guests that are newer than a restored backup"),
    Reconciler("archive", 3600.0, find_archive, "deleted servers that are to be archived or purged"),
    Reconciler("console_tokens", 300.0, find_console_tokens, "console tokens that have expired"),
    Reconciler("rebalance", 60.0, find_rebalancing, "a scheduled rebalancing that is due", measure_rebalancing),
)


def reconcile(
    row: Reconciler, api: ApiContext, state: ReconcilerState, meters: Meters = OFF, list_awaited: ListHosts = tuple
) -> int:
    """Run the reconciler `row`, and repair or log the problems that have outlasted their grace period.

    list_awaited: returns the hosts without whose evidence the records are in doubt.

    Returns the number of repairs.
    """
    current = _find(row, api, state, list_awaited)
    overdue = select_due(state, current)
    if state.pause(0):  # the process is stopping, and not everything was compared
        return 0
    held = get_hold_reasons(current, api.settings)
    for finding in overdue:  # findings with a grace period are due with back-off, all others in each run
        if finding.key in held and (finding.grace or finding.key not in state.reported):
            text = "Reconciler %s leaves finding %s to an operator (%s): %s"
            LOG.log(
                logging.INFO if finding.routine else logging.WARNING,
                text,
                row.name,
                finding.id,
                held[finding.key],
                finding.text,
            )
    state.reported.update(finding.key for finding in overdue)
    state.reported.intersection_update(held)
    pending = sum(finding.key in state.reported and not finding.routine for finding in current)
    done, _errors = _repair(row, state, [finding for finding in overdue if finding.key not in held])
    repaired = sum(not finding.routine for finding in done)
    meters.record(metrics.PENDING, pending, row.name)
    meters.record(metrics.REPAIRS, repaired, row.name)
    if row.measure is not None and meters.on:
        row.measure(api, meters)
    return repaired


def _find(row: Reconciler, api: ApiContext, state: ReconcilerState, list_awaited: ListHosts) -> list[Finding]:
    """Return a reconciler's findings. While the records may be older than a host, no repair is automatic."""
    hosts = () if row.find in _WITHOUT_HOSTS else list_awaited()  # first, because the records may catch up meanwhile
    findings = list(row.find(api, state))
    if not hosts:
        return findings
    state.facts.clear()
    note = f"That waits for evidence from {format_list(hosts)}"
    return [replace(each, text=f"{each.text}. {note}", hold=WAITING) if each.repair else each for each in findings]


def get_delay(
    row: Reconciler, state: ReconcilerState, *, took: float, cpu: float, uptime: float, healthy: bool = False
) -> float:
    """Return the seconds until the reconciler `row` should run again.

    took, cpu: the wall time and CPU time of its last run.
    uptime: seconds since the conductor started.
    healthy: since then, no reconciler has failed or found an inconsistency.

    A reconciler that scans the whole cloud is delayed further, so that it uses only a fixed share of a CPU core. That
    extra delay ends when one of the reconciler's repairs is due. Shortly after the start it applies only to a healthy
    cloud, which is scanned at least twice in that time.
    """
    usual = max(row.interval * ids.uniform(0.8, 1.2), _DELAY_FACTOR * took)
    if row.find not in _FULL_SCANS or (uptime < _RECOVERY_S and not healthy):
        return usual
    now, longest = clock.monotonic(), _SECOND_SCAN_S - uptime if uptime < _SECOND_SCAN_S else MAX_DELAY_S
    return max(usual, min(cpu / _CORE_SHARE, longest, *(finding.due - now for finding in state.suspects.values())))


def _repair(row: Reconciler, state: ReconcilerState, findings: list[Finding]) -> tuple[list[Finding], list[Exception]]:
    """Run and log each repair, even if earlier ones fail. Returns the repaired findings, and the errors."""
    done, errors = [], []
    for finding in findings:
        try:
            if finding.repair is not None and finding.repair():
                LOG.log(logging.INFO if finding.routine else logging.WARNING, "%s", finding.text)
                done.append(finding)
        except Exception as error:
            errors.append(error)
            if isinstance(error, KilonovaError):
                LOG.warning("Reconciler %s could not repair finding %s: %s", row.name, finding.id, error.text)
            else:
                log_failure(LOG, error, "Reconciler %s could not repair finding %s", row.name, finding.id)
            if state.pause(0):  # the process is stopping, and each further repair could wait for a timeout
                break
    return done, errors


def _select_findings(row: Reconciler, current: Iterable[Finding], chosen_ids: Sequence[str]) -> list[Finding]:
    """Return the inconsistencies that an operator chose by id, from those that a reconciler has just found.

    Raises FindingNotFound or FindingNotRepairable for an unusable id.
    """
    chosen = {finding.id: finding for finding in current if finding.id in chosen_ids}
    if unknown := sorted(set(chosen_ids) - chosen.keys()):
        raise FindingNotFound(name=row.name, ids=", ".join(unknown))
    for finding in chosen.values():
        if finding.repair is None:
            raise FindingNotRepairable(id=finding.id, finding=finding.text)
    return list(chosen.values())


class ReconcilerLoop:
    """The thread that runs the reconcilers, with their state between runs and their repair counts.

    report_only: returns whether they only report for now, as with the option of that name.
    list_awaited: see `reconcile`.
    """

    def __init__(
        self,
        api: ApiContext,
        reconcilers: Sequence[Reconciler] = RECONCILERS,
        *,
        meters: Meters = OFF,
        report_only: Callable[[], bool] = lambda: False,
        list_awaited: ListHosts = tuple,
    ) -> None:
        self._report_only, self._list_awaited = report_only, list_awaited
        self._api, self._rows, self._meters = api, tuple(reconcilers), meters
        self._created_at, task = clock.monotonic(), partial(Task, adaptive=True, thread="reconcilers")
        tasks = [
            task(row.name, row.interval, partial(self._run_periodically, row), first=INITIAL_DELAY_S + number)
            for number, row in enumerate(self._rows)
        ]
        self.periodic = PeriodicTasks(tasks, log_failure)
        pause = partial(runtime.get().wait, self.periodic.stopping)
        self._states = {row.name: ReconcilerState(pause) for row in self._rows}
        self.leaks: Counter[str] = Counter()
        self._healthy = True

    def handlers(self) -> dict[str, Handler]:
        """Return the conductor's RPC handlers with which operators list and run reconcilers."""
        return {calls.list_reconcilers.name: self._list, calls.reconcile.name: self._run_on_request}

    def run(self, name: str) -> int:
        """Run one reconciler now. Returns the number of repairs."""
        with context.preserved():
            context.service_context()
            row, state = self._get_reconciler(name), self._states[name]
            repaired = reconcile(row, self._get_api(), state, self._meters, self._list_awaited)
        if repaired:
            self.leaks[name] += repaired
            LOG.warning("Reconciler %s repaired %s leftovers, %s since the start", name, repaired, self.leaks[name])
        return repaired

    def begin_recovery(self) -> None:
        """Run all reconcilers soon, and then as often as after a start, because records have been corrected."""
        self._created_at, self._healthy = clock.monotonic(), False
        for number, row in enumerate(self._rows):
            self._states[row.name].facts.clear()
            self.periodic.run_soon(row.name, _AFTER_CORRECTION_S + number)

    def _get_api(self) -> ApiContext:
        if self._report_only():
            return replace(self._api, settings=replace(self._api.settings, report_only=True))
        return self._api

    def _get_reconciler(self, name: str) -> Reconciler:
        for row in self._rows:
            if row.name == name:
                return row
        raise ReconcilerNotFound(name=name, known=", ".join(row.name for row in self._rows))

    def _list(self, _ctx: Context, _request: ListReconcilers) -> ReconcilerList:
        return ReconcilerList(tuple(ReconcilerInfo(row.name, row.interval, row.purpose) for row in self._rows))

    def _run_on_request(self, ctx: Context, request: Reconcile) -> ReconcileResult:
        """Run a reconciler at an operator's request.

        It repairs the problems that the operator chose. If none were chosen, it repairs the problems that have
        outlasted their grace period. The first error of a repair is raised after all repairs were tried.
        """
        if (request.apply and request.apply_all) or (request.no_limit and not request.apply_all):
            raise RepairChoiceInvalid
        row = self._get_reconciler(request.name)
        state = replace(self._states[request.name], facts={})
        current = _find(row, self._api, state, self._list_awaited)
        held = get_hold_reasons(current, self._get_api().settings)
        waiting = {finding.key: get_remaining_grace(state, finding) for finding in current}
        overdue = [finding for finding in current if not waiting[finding.key]]
        if request.apply:
            current = chosen = _select_findings(row, current, request.apply)
        elif request.apply_all:
            chosen = [finding for finding in overdue if held.get(finding.key, WAITING) != WAITING and finding.repair]
            if not request.no_limit and exceeds_limit(chosen, self._api.settings):
                raise TooManyServersAffected(limit=self._api.settings.max_affected_servers)
        else:
            chosen = [finding for finding in overdue if finding.key not in held]
        repaired, errors = _repair(row, state, [] if request.dry_run else chosen)
        done = {finding.key: finding.text for finding in repaired}
        if applied := len(done.keys() & held.keys()):
            LOG.warning("User %s has applied %s repairs of reconciler %s", ctx.user_id, applied, row.name)
        if (applied or errors) and self._report_only():  # ports, volumes or guests may now differ from Nova's rows
            with self._api.cells.api.write() as connection:
                way_back.update(connection, baseline=None)
        if applied and row.name == "newer_guests":
            self.begin_recovery()
        if errors:
            raise errors[0]
        for finding in chosen:  # these need neither approval nor a grace period
            held[finding.key], waiting[finding.key] = "", 0.0
        unrepaired = [
            calls.UnrepairedFinding(
                finding.text, waiting[finding.key], finding.repair is not None, finding.id, held.get(finding.key, "")
            )
            for finding in current
            if finding.key not in done
        ]
        return ReconcileResult(tuple(done.values())[:_MAX_FINDINGS_SHOWN], tuple(unrepaired[:_MAX_FINDINGS_SHOWN]))

    def _run_periodically(self, row: Reconciler) -> float:
        """Run a reconciler, and return the seconds until its next run."""
        started, cpu, state, is_clean = clock.monotonic(), time.thread_time(), self._states[row.name], False
        try:
            is_clean = not (self.run(row.name) or state.suspects)
        except KilonovaError as error:
            LOG.warning("Reconciler %s could not finish and will run again: %s", row.name, error.text)
        except Exception as error:
            log_failure(LOG, error, "Reconciler %s failed", row.name)
        ended, cpu = clock.monotonic(), time.thread_time() - cpu
        uptime = ended - self._created_at
        if self._healthy and not is_clean and uptime < _RECOVERY_S:
            self._begin_recovery(row)
        return get_delay(row, state, took=ended - started, cpu=cpu, uptime=uptime, healthy=self._healthy)

    def _begin_recovery(self, cause: Reconciler) -> None:
        """End the long pauses of the other full scans, because one repair can uncover the need for another."""
        self._healthy = False
        for row in self._rows:
            if row.find in _FULL_SCANS and row is not cause:
                self.periodic.run_soon(row.name, row.interval)
