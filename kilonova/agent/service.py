"""The agent service: one bus address, one state file, and one driver with one or thousands of hosts.

It connects the modules of `agent` and orders their startup: send a heartbeat, register the first hosts with the
conductor and Placement, become ready, then register the other hosts. It reaches the control plane only through RPC and
the Placement API. Heartbeats have a thread of their own (`agent.heartbeat`).
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from kilonova.agent import metrics
from kilonova.agent.claims import Claims
from kilonova.agent.commands import (
    COMMANDS,
    Command,
    CommandUnfinished,
    Result,
    check_complete,
    get_console_output,
    list_guests,
)
from kilonova.agent.consoles import open_console
from kilonova.agent.copied_providers import CopiedProviderTracker
from kilonova.agent.dispatch import Dispatcher
from kilonova.agent.evacuated_guests import EvacuatedGuests
from kilonova.agent.health import HostHealth
from kilonova.agent.heartbeat import RETRY_DELAYS, Heartbeat, HeartbeatHooks
from kilonova.agent.image_caching import ImagePrecacher
from kilonova.agent.key_checks import KeyChecks
from kilonova.agent.live_migration import LiveMigrations
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.power_state_sync import PowerStateReporter
from kilonova.agent.record_keeper import RecordKeeper
from kilonova.agent.reports import Reporter, ReportResult
from kilonova.agent.resource_tracker import FIRST_BATCH_SIZE, Providers, ResourceTracker
from kilonova.agent.settings import AgentSettings
from kilonova.bus import calls
from kilonova.bus.calls import (
    CacheImages,
    Connector,
    ConsoleText,
    GetConnector,
    GetConsoleOutput,
    GetDiagnostics,
    Guest,
    Guests,
    ListGuests,
    RefreshHosts,
    RemoveGuests,
    SetAdminPassword,
    StopGuests,
)
from kilonova.bus.consoles import ConsoleAccess, GetConsoleAddress
from kilonova.bus.diagnostics import Diagnostics
from kilonova.bus.interface import Bus, Handler
from kilonova.bus.live_migration import steer_migration
from kilonova.bus.port_devices import choose_port_devices
from kilonova.core import clock, readiness, seeded_random
from kilonova.core.concurrency import runtime
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.core.metrics import Sample
from kilonova.sql.transient_errors import log_failure
from kilonova.virt.driver import (
    Driver,
    GuestDiagnostics,
    GuestUnharmed,
    Inventory,
    Lifecycle,
    Passwords,
    Quiescing,
    Watch,
    need,
    offers,
)

LOG = logging.getLogger(__name__)

_PROBE_INTERVAL: Final = 5.0  # seconds, unless `report_interval` is shorter
_ON_DEMAND: Final = float("inf")
_COMPARE_INTERVAL: Final = 600.0  # seconds: how long until a manually deleted provider is recreated
_RESOURCES_INTERVAL: Final = 60.0  # seconds, when `update_resources_interval` is 0
_PRUNE_INTERVAL: Final = 300.0
_RESUME_AFTER: Final = 1.0  # seconds until a command is retried after a transient error such as a full disk
_FIRST_WAIT: Final = 5.0  # seconds that the other hosts wait for the first ones
_FULL_WAIT: Final = 3.0  # seconds that `set_full` waits for placement


class Agent:
    """The compute agent, which runs commands on its driver's hosts and reports their state.

    `start` returns at once; `wait_ready` waits until the hosts are registered.
    """

    def __init__(
        self,
        agent_id: str,
        bus: Bus,
        driver: Driver,
        placement: Providers,
        settings: AgentSettings,
        state_dir: str | Path,
        key_checks: KeyChecks | None = None,
    ) -> None:
        self._key_checks = key_checks or KeyChecks()
        self.id, self._bus, self._driver, self._settings = agent_id, bus, driver, settings
        self._state = AgentState(state_dir, settings.sqlite_synchronous)
        self.epoch = self._state.start_epoch()
        if not driver.quick:  # real guests can fill the disk, and must then still be deleted or moved
            self._state.reserve_space()
        self._hosts: Sequence[str] = need(driver, Inventory).hosts()
        tracker = CopiedProviderTracker if settings.copied_providers else ResourceTracker
        self._tracker = tracker(placement, driver, self._state, settings)
        self._claims = Claims(driver, settings, placement, self._tracker.get_adopted_cards)
        self._health = HostHealth(driver, self._hosts, self._state, lambda: self._periodic.run_soon("beat"))
        self._reporter = Reporter(agent_id, self.epoch, bus, driver, self._state, settings, self._claims, self._health)
        self._tracker.on_cards_adopted = self._reporter.mark_changed  # a report names the providers of its cards
        self._dispatcher = Dispatcher(
            bus,
            driver,
            self._claims,
            self._state,
            self._on_usage_changed,
            settings.max_concurrent_builds,
            put_off=lambda: self._periodic.run_soon("resume", _RESUME_AFTER),
            max_concurrent_snapshots=settings.max_concurrent_snapshots,
        )
        self._changes = PowerStateReporter(bus, driver, lambda: self._periodic.run_soon("changes"))
        self._evacuated = EvacuatedGuests(driver, lambda: self._periodic.run_soon("beat"))
        self._records = RecordKeeper(driver, self._state, self.epoch, lambda: self._periodic.run_soon("beat"))
        self._image_caching = ImagePrecacher(driver)
        self._migrations = LiveMigrations(bus, settings, lambda seconds: self._periodic.run_soon("resume", seconds))
        hooks = HeartbeatHooks(
            hosts=tuple(self._hosts),
            list_in_flight=self._dispatcher.list_in_flight,
            get_faults=self._health.get_faults,
            wake=lambda task: self._periodic.run_soon(task),
            on_superseded=self._stop_accepting,
        )
        self._heartbeat = Heartbeat(agent_id, self.epoch, bus, self._evacuated, self._records.checks, hooks)
        self._periodic = PeriodicTasks(self._build_tasks(), log_failure)
        self._registered = threading.Event()
        self._all_queued = False  # for the tracker
        self._must_register, self._failures = True, 0
        self._refresh: set[str] = set()
        self._lock = threading.Lock()
        self._before: Callable[[str, Any], float] = lambda command, request: 0.0
        self._stop_serving: Callable[[], None] | None = None

    def start(self) -> None:
        """Start accepting commands and sending reports, in the background."""
        self._stop_serving = self._bus.serve("agent", self.handlers(), address=self.id)
        self._periodic.start()
        if offers(self._driver, Watch):
            need(self._driver, Watch).watch(self._changes.on_change)

    def handlers(self) -> dict[str, Handler]:
        """Return the agent's RPC handlers by method name, for `Bus.serve`."""
        commands = (*COMMANDS, *self._migrations.list_commands())
        check_complete(calls.COMMANDS, commands)
        return {
            **self._dispatcher.build_handlers(
                replace(command, run=partial(self._run, command)) for command in commands
            ),
            **self._records.handlers(),
            steer_migration.name: self._migrations.steer,
            choose_port_devices.name: lambda _ctx, request: self._claims.choose_port_devices(request),
            calls.cache_images.name: self._cache_images,
            calls.caching_progress.name: lambda _ctx, request: self._image_caching.get_progress(request),
            calls.console_address.name: self._get_console_address,
            calls.console_output.name: self._get_console_output,
            calls.guest_diagnostics.name: self._get_diagnostics,
            calls.guest_quiesce.name: self._quiesce,
            calls.guest_password.name: self._set_password,
            calls.host_connector.name: self._get_connector,
            calls.list_guests.name: self._list_guests,
            calls.remove_guests.name: self._remove_guests,
            calls.remove_evacuated.name: self._remove_guests,
            calls.stop_guests.name: self._stop_guests,
            calls.refresh_hosts.name: self._refresh_hosts,
        }

    def wait_ready(self, timeout: float) -> bool:
        """Wait until all hosts are registered with the conductor, and the first batch of them with Placement.

        Returns False on a timeout.
        """
        deadline, wait = clock.monotonic() + timeout, runtime.get().wait
        return wait(self._registered, timeout) and wait(self._tracker.first_done, deadline - clock.monotonic())

    @property
    def settled(self) -> bool:
        """Whether the resource providers of all hosts are up to date in Placement."""
        return self._all_queued and self._tracker.idle

    def probe_conductor(self, down_time: float) -> str:
        """Return OK if the hosts are registered and up, otherwise the cause. down_time: as `service_down_time`."""
        if not self._registered.is_set():
            return "the hosts are not registered yet"
        age = clock.monotonic() - self._heartbeat.acknowledged_at
        return readiness.OK if age <= down_time else f"no heartbeat was acknowledged for {age:.0f} seconds"

    def probe_hypervisors(self) -> str:
        """Return OK if no host has a fault, otherwise the names of the faults."""
        return ", ".join(sorted(set(self._health.get_faults().values()))) or readiness.OK

    def read_gauges(self) -> Iterable[Sample]:
        """Return the current values of the agent's gauges. Pass this method to `Meters.watch`."""
        return (
            (metrics.HEARTBEAT_AGE, clock.monotonic() - self._heartbeat.acknowledged_at),
            (metrics.COMMANDS, len(self._dispatcher.list_in_flight())),
        )

    def stop(self) -> None:
        """Stop the agent after its running commands have finished. Guests are not affected."""
        self._stop_accepting()
        self._image_caching.stop()
        self._dispatcher.stop()
        self._changes.close()
        self._evacuated.close()
        self._tracker.stop()
        self._state.close()

    def _stop_accepting(self) -> None:
        if self._stop_serving is not None:
            self._stop_serving()
        self._periodic.stop()

    # -- fault injection

    @property
    def hosts(self) -> Sequence[str]:
        """The names of the agent's hosts."""
        return self._hosts

    def intercept(self, before: Callable[[str, Any], float]) -> None:
        """Install a fault injection hook, called as `before(name, request)` before each command runs.

        The hook can fail the command by raising an error, or defer it by returning a number of seconds. For a deferred
        command, the hook is called again within that time.
        """
        self._before = before

    def resume(self) -> None:
        """Retry now the commands that were deferred because they were unfinished or hit a transient error."""
        self._periodic.run_soon("resume")

    def set_full(self, hosts: Collection[str]) -> None:
        """Report these hosts, and no others, as full regardless of their capacity. For fault injection."""
        self._tracker.set_full(hosts, _FULL_WAIT)
        self._apply_results(self._reporter.report(sorted(self._reporter.set_full(hosts))))

    def set_silent(self, hosts: Collection[str]) -> None:
        """Stop reporting these hosts to the conductor, for fault injection. Hosts no longer listed resume at once."""
        returned = self._reporter.set_muted(hosts)
        if returned:
            self._apply_results(self._reporter.report(sorted(returned), always=True))
            self._heartbeat.ask_soon()  # for the servers that were evacuated meanwhile

    def set_hung(self, hosts: Collection[str]) -> None:
        """Report the hypervisors of these hosts, and no others, as unreachable. For fault injection."""
        self._health.inject(hosts)

    def stop_all_guests(self, host: str) -> None:
        """Force off all guests of a host, as the loss of its power would. For fault injection."""
        lifecycle = need(self._driver, Lifecycle)
        for guest in lifecycle.guests(host):
            lifecycle.power(host, guest.server, "shutdown", 0)

    # -- handlers

    def _run(self, command: Command, driver: Driver, claims: Claims, request: Any) -> Result:
        if (skipped := self._records.admit(command, request.ticket)) is not None:
            return skipped
        self._evacuated.check(command.row, request)
        if seconds := self._before(command.row.name, request):
            self._periodic.run_soon("resume", seconds)
            raise CommandUnfinished
        self._records.save(command, request.ticket)
        return command.run(driver, claims, self._key_checks.prepare(driver, request))

    def _get_console_output(self, _ctx: Context, request: GetConsoleOutput) -> ConsoleText:
        return get_console_output(self._driver, request)

    def _get_console_address(self, _ctx: Context, request: GetConsoleAddress) -> ConsoleAccess:
        return open_console(self._driver, self._settings.console_proxies, request)

    def _get_diagnostics(self, _ctx: Context, request: GetDiagnostics) -> Diagnostics:
        return need(self._driver, GuestDiagnostics).diagnostics(request.host, request.server)

    def _quiesce(self, _ctx: Context, request: calls.Quiesce) -> None:
        need(self._driver, Quiescing).quiesce(request.host, request.server, request.on)

    def _set_password(self, _ctx: Context, request: SetAdminPassword) -> None:
        need(self._driver, Passwords).set_password(request.host, request.server, request.password)

    def _get_connector(self, _ctx: Context, request: GetConnector) -> Connector:
        connector = need(self._driver, Inventory).connector(request.host)
        return Connector(dict(connector), self._settings.my_shared_fs_storage_ip)

    def _list_guests(self, _ctx: Context, request: ListGuests) -> Guests:
        listed = list_guests(self._driver, request, self._state.get_last_workflows, self._health.list_silent())
        return Guests(tuple(map(self._records.add_stamp, listed.guests)), listed.hosts) if request.only else listed

    def _remove_guests(self, _ctx: Context, request: RemoveGuests) -> None:
        for guest in self._filter_unchanged(request.guests):
            LOG.warning("Guest %s on host %s is removed: its server is not on this host", guest.server, guest.host)
            need(self._driver, Lifecycle).remove(guest.host, guest.server, ())
            self._state.records.set_kept(guest.server, guest.host, kept=False)
            self._on_usage_changed(guest.host)

    def _stop_guests(self, _ctx: Context, request: StopGuests) -> None:
        for guest in self._filter_unchanged(request.guests):
            LOG.warning("Guest %s on host %s is switched off: its server is not running", guest.server, guest.host)
            need(self._driver, Lifecycle).power(guest.host, guest.server, "shutdown", 0)

    def _filter_unchanged(self, guests: Sequence[Guest]) -> list[Guest]:
        """Return the guests whose server has had no command from a new workflow since the guests were listed.

        guests: entries from an earlier reply to `ListGuests`. A request to stop or remove any other guest is out of
        date.
        """
        if self._records.checks.is_outdated:
            return []
        now = self._state.get_last_workflows([guest.server for guest in guests])
        return [guest for guest in guests if guest.last_workflow in (None, now.get(guest.server, 0))]

    def _cache_images(self, _ctx: Context, request: CacheImages) -> None:
        self._image_caching.load(request)

    def _refresh_hosts(self, _ctx: Context, request: RefreshHosts) -> None:
        with self._lock:
            self._refresh.update(request.hosts or self._hosts)
        self._periodic.run_soon("refresh")

    def _on_usage_changed(self, host: str) -> None:
        """Schedule a report of a host's changed resource usage for the next heartbeat.

        A host with dedicated CPUs or devices is reported at once, because the scheduler learns their usage only from
        reports. With a configured random seed every host is reported at once, so that heartbeat timing cannot affect
        scheduling.
        """
        self._reporter.mark_changed(host)
        if self._registered.is_set() and (self._claims.has_dedicated_hardware(host) or seeded_random.is_seeded()):
            try:
                self._tracker.update([host])  # each guest adds to `HostState.overhead_mb`
                self._apply_results(self._reporter.report_changed())
                if seeded_random.is_seeded():
                    self._reporter.report_metrics([host])
            except KilonovaError as error:
                LOG.debug("Failed to report the usage of %s; will retry at the next heartbeat: %s", host, error.text)

    # -- periodic tasks

    def _build_tasks(self) -> tuple[Task, ...]:
        resources = self._settings.update_resources_interval
        interval, commands = self._settings.report_interval, "agent-commands"
        task = partial(Task, adaptive=True, thread="agent-timetable")
        tasks = [
            task("health", min(interval, _PROBE_INTERVAL), self._health.probe, thread="agent-health"),
            task("beat", interval, self._heartbeat.send, first=0, thread="agent-heartbeat"),
            task("log", _ON_DEMAND, self._heartbeat.write_log, thread=commands),
            task("evacuated", _ON_DEMAND, self._evacuated.force_off, thread=commands),
            task("report", _ON_DEMAND, self._report),
            task("refresh", _ON_DEMAND, self._send_refresh),
            task("resume", _ON_DEMAND, self._dispatcher.resume, thread=commands),
            task("changes", _ON_DEMAND, self._changes.send, thread=commands),
            task("prune", _PRUNE_INTERVAL, self._prune),
        ]
        if resources >= 0 and self._settings.periodic_enable:
            tasks.append(task("resources", resources or _RESOURCES_INTERVAL, self._update_resources))
            tasks.append(task("compare", _COMPARE_INTERVAL, self._compare))
        return tuple(tasks)

    def _report(self) -> float | None:
        """Act on the replies to heartbeats, and send pending reports; after the first reply, register all hosts.

        Returns a short retry delay while the conductor is unreachable at startup.
        """
        self._records.store_beat()
        try:
            replies = self._heartbeat.take_replies()
            if replies is not None and replies.unknown:
                self._must_register = True
                self._reporter.reset_fingerprints()
            if replies is not None and replies.disabled is not None:
                with self._health.watch():
                    self._tracker.set_disabled(self._hosts, replies.disabled)
            if self._must_register:
                self._register_hosts()
                if replies is not None and replies.unknown:  # so that any backup from now on has a heartbeat
                    self._periodic.run_soon("beat")
            else:
                self._apply_results(self._reporter.report_changed())
        except Unavailable as error:
            self._failures += 1
            if self._failures == 1:
                LOG.warning("The agent %s cannot report its hosts: %s", self.id, error.text)
            return None if self._registered.is_set() else RETRY_DELAYS[min(self._failures, len(RETRY_DELAYS)) - 1]
        except GuestUnharmed as error:
            LOG.error("The driver cannot say what the hosts of agent %s are doing: %s", self.id, error.text)
        self._failures = 0
        return None

    def _register_hosts(self) -> None:
        self._reporter.report_metrics(self._hosts)  # first, so that no new host is registered without metrics
        first, others = self._hosts[:FIRST_BATCH_SIZE], self._hosts[FIRST_BATCH_SIZE:]
        self._apply_results(self._reporter.report(first))
        if not self._tracker.first_done.is_set():
            self._tracker.start(self._hosts)
            runtime.get().wait(self._tracker.first_done, _FIRST_WAIT)
        self._apply_results(self._reporter.report(others))
        self._apply_results(self._reporter.report_changed())  # the tracker may have adopted cards
        if not self._registered.is_set():
            LOG.info("The agent %s serves %s hosts (epoch %s)", self.id, len(self._hosts), self.epoch)
        self._registered.set()
        self._tracker.update(others)
        self._all_queued, self._must_register = True, False

    def _send_refresh(self) -> float | None:
        with self._lock:
            requested, self._refresh = self._refresh, set()
        if not requested:
            return None
        hosts = [host for host in self._hosts if host in requested]
        try:
            self._apply_results(self._reporter.report(hosts, always=True))
        except Unavailable:
            with self._lock:
                self._refresh |= requested
            return self._settings.report_interval
        self._heartbeat.forget_disabled()
        return None

    def _apply_results(self, results: Iterable[ReportResult]) -> None:
        for result in results:
            self._tracker.set_disabled(result.hosts, result.disabled)
            for host in sorted(result.refused):
                LOG.error(
                    "Host %s was refused: it has another node uuid on record, Nova owns it, or another agent serves it",
                    host,
                )

    def _update_resources(self) -> float | None:
        """Send any changes in the hosts' resources to the conductor and to Placement, and new metrics."""
        if self._registered.is_set():
            self._apply_results(self._reporter.report(self._hosts))
            with self._health.watch():
                self._tracker.update(self._hosts)
            self._reporter.report_metrics(self._hosts)
        return None

    def _compare(self) -> float | None:
        if self._registered.is_set() and self._tracker.idle:
            self._tracker.compare(self._hosts)
        return None

    def _prune(self) -> float | None:
        self._records.prune()
        self._state.prune()
        return None
