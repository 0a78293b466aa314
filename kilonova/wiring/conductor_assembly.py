"""Assembly of a conductor, for every kind of deployment."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from kilonova.bus.interface import Handler
from kilonova.cells.cell_databases import API
from kilonova.clients.fencing import Fencing, FencingFailed, FileFencing
from kilonova.compute.api_context import ApiContext
from kilonova.compute.notifications.server_changes import watch_servers
from kilonova.conductor.agent_reports import AgentReports, NewHostPolicy
from kilonova.conductor.ha.monitor import HostMonitor
from kilonova.conductor.ha.settings import MonitorSettings
from kilonova.conductor.heartbeat import CONDUCTOR, SCHEDULER, Heartbeat
from kilonova.conductor.reconciler_loop import ReconcilerLoop
from kilonova.conductor.reconcilers.network_cache import NetworkCache
from kilonova.conductor.restores.guard import RestoreGuard
from kilonova.conductor.service import Conductor
from kilonova.conf.load import ConfigError
from kilonova.conf.settings import read_settings
from kilonova.core import lazy_imports
from kilonova.core.concurrency.periodic import PeriodicTasks
from kilonova.core.concurrency.pool import Executor
from kilonova.core.data_classes import dataclass
from kilonova.core.metrics import OFF, Meters
from kilonova.db.queries import takeover
from kilonova.db.queries.hosts import AgentDirectory
from kilonova.metadata import config_drive
from kilonova.metadata import settings as metadata_settings
from kilonova.sql.engine import Database
from kilonova.wiring.process_components import Part
from kilonova.workflows.action_notifications import ActionNotifications
from kilonova.workflows.action_recorder import ServerRecorder
from kilonova.workflows.engine.settings import EngineSettings
from kilonova.workflows.engine.step import Workflow
from kilonova.workflows.engine.timers import Timers

with lazy_imports.postpone():
    from kilonova.compute.ha.protection import is_protected, is_resumed
    from kilonova.conductor import guest_crashes
    from kilonova.conductor.guest_power_events import Restarts
    from kilonova.conductor.usage_audit import UsageAuditor
    from kilonova.conductor.volume_usage import VolumeUsagePoller
    from kilonova.workflows import catalogue
    from kilonova.workflows.evidence.history import reveals_loss


class _Catalogue:
    """All workflows. Their modules are imported when it is iterated."""

    def __iter__(self) -> Iterator[Workflow[Any, Any]]:
        return iter(catalogue.WORKFLOWS)


_ALL_WORKFLOWS = _Catalogue()


@dataclass(frozen=True)
class ConductorCore:
    """An assembled conductor.

    parts: its components, in start order.
    handlers: the RPC handlers that it serves besides those of workflows. They may be changed until it starts.
    create_reports: creates the handlers of agents' reports, given a cell and a callback for heartbeats.
    """

    service: Conductor
    reconcilers: ReconcilerLoop
    parts: list[Any]
    handlers: dict[str, Handler]
    create_reports: Callable[[str, Callable[..., None] | None], dict[str, Handler]]


def create_conductor(
    conf: Any,
    api: ApiContext,
    directory: AgentDirectory,
    name: str,
    cell: str | None,
    *,
    all_in_one: bool = False,
    meters: Meters = OFF,
    workflows: Iterable[Workflow[Any, Any]] = _ALL_WORKFLOWS,
    settings: EngineSettings | None = None,
    pool: Executor | None = None,
    timers: Timers | None = None,
) -> ConductorCore:
    """Assemble a conductor that runs the workflows of the journals of `api`.

    name: unique among conductors, and stable across restarts.
    cell: the cell whose agents report to it, if any.
    all_in_one: its process is also the scheduler, and maps new hosts at once.
    pool, timers: run the steps and the deadlines of workflows; by default those of the current runtime.
    """
    watch_servers(api)
    guard = RestoreGuard(api)
    create_reports = partial(
        _create_reports, api, directory, NewHostPolicy.from_conf(conf, all_in_one=all_in_one), guard
    )
    recorder, on_events = ServerRecorder(ActionNotifications(api), conf.host), NetworkCache(api).handle_events
    service = Conductor(
        api,
        workflows,
        recorder,
        me=name,
        host=conf.host,
        settings=settings,
        pool=pool,
        timers=timers,
        on_events=on_events,
        guard=guard,
    )
    report_only = partial(takeover.is_unfinished, api.cells.api)
    reconcilers = ReconcilerLoop(api, meters=meters, report_only=report_only, list_awaited=guard.list_awaited_hosts)
    handlers: dict[str, Handler] = {}
    parts: list[Any] = [Part(lambda: service.start(api.bus, handlers), service.close)]
    if cell is not None:
        handlers |= create_reports(cell, service.on_heartbeat)
        handlers |= config_drive.build_handlers(api, metadata_settings.from_conf(conf))
        parts[:0] = _create_cell_jobs(conf, api, api.cells.database(cell), name, all_in_one)
    if API in api.databases():
        handlers |= reconcilers.handlers()
        parts.append(reconcilers.periodic)
        guard.on_checked = reconcilers.begin_recovery
    return ConductorCore(service, reconcilers, parts, handlers, create_reports)


def _create_reports(
    api: ApiContext,
    directory: AgentDirectory,
    new_hosts: NewHostPolicy,
    guard: RestoreGuard,
    cell: str,
    on_heartbeat: Callable[..., None] | None,
) -> dict[str, Handler]:
    return AgentReports(
        api.cells.database(cell),
        api.cells.api,
        cell,
        api.bus,
        new_hosts,
        on_heartbeat,
        directory,
        resume_guests=partial(is_resumed, api),
        restarts=Restarts(partial(is_protected, api), lambda server: guest_crashes.restart(api, cell, server)),
        notifications=api.notifications,
        reveals_loss=partial(reveals_loss, api),
        on_outdated=partial(guard.on_heartbeat, is_outdated=True),
    ).handlers()


def _create_cell_jobs(conf: Any, api: ApiContext, cell: Database, name: str, all_in_one: bool) -> Iterator[Any]:
    notifier = api.notifications
    yield Heartbeat(cell, name, CONDUCTOR | SCHEDULER if all_in_one else CONDUCTOR, conf.report_interval, notifier)
    if conf.instance_usage_audit:
        yield UsageAuditor(cell, api.settings.usage_audit_period, notifier).periodic
    if conf.volume_usage_poll_interval > 0:
        yield VolumeUsagePoller(api, cell, notifier, conf.volume_usage_poll_interval).periodic


def create_host_monitor(
    conf: Any, api: ApiContext, cell: str, meters: Meters, default: Fencing | None = None
) -> PeriodicTasks:
    """Create the monitor of a cell's hosts. default: used if `[ha] fencing_file` is not set. Raises ConfigError."""
    return HostMonitor(api, cell, create_fencing(conf, default), MonitorSettings.from_conf(conf), meters).periodic


def create_fencing(conf: Any, default: Fencing | None = None) -> Fencing:
    """Create the access to hosts. default: used if `[ha] fencing_file` is not set. Raises ConfigError."""
    from_file = read_settings(FileFencing, conf)
    try:
        from_file.load()
    except FencingFailed as error:
        raise ConfigError(error.text) from None
    return from_file if from_file.path or default is None else default
