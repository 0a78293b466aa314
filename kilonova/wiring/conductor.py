"""Assembly of the standalone conductor process."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from kilonova.bus.notifications import Notifications
from kilonova.cells import denormalized_tables
from kilonova.cells.cell_databases import API, CELL0
from kilonova.cells.cell_urls import find_configured_cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cloud_status import get_database_label
from kilonova.compute.ha.protection import is_resumed
from kilonova.compute.notifications.server_changes import watch_servers
from kilonova.conductor import adoption, cloud_metrics
from kilonova.conductor.agent_reports import AgentReports, NewHostPolicy
from kilonova.conductor.broker_outage import BrokerOutageMonitor
from kilonova.conductor.heartbeat import CONDUCTOR, Heartbeat
from kilonova.conductor.periodic_job import PeriodicJob
from kilonova.conductor.reconciler_loop import ReconcilerLoop
from kilonova.conductor.reconcilers.network_cache import NetworkCache
from kilonova.conductor.service import Conductor
from kilonova.conductor.usage_audit import UsageAuditor
from kilonova.conductor.volume_usage import VolumeUsagePoller
from kilonova.core.errors import Unavailable
from kilonova.core.metrics import Meters
from kilonova.db.queries import cell_mappings, takeover
from kilonova.db.schema_sync import require_cell
from kilonova.metadata import config_drive
from kilonova.metadata import settings as metadata_settings
from kilonova.sql import denormalized_table_checks
from kilonova.sql.engine import Database
from kilonova.wiring.broker import build_broker_check
from kilonova.wiring.database_checks import build_database_check
from kilonova.wiring.host_monitor import create_host_monitor
from kilonova.wiring.metrics import create_conductor_meters
from kilonova.wiring.monitoring import Monitor
from kilonova.wiring.process_components import Cloud, Part, create_process
from kilonova.wiring.region_connections import RegionConnections, find_own_cell, open_region
from kilonova.wiring.service_roles import RoleCheck
from kilonova.workflows.action_notifications import ActionNotifications
from kilonova.workflows.action_recorder import ServerRecorder
from kilonova.workflows.catalogue import WORKFLOWS


class CellZeroMissing(Unavailable):
    """cell0 is not registered. Conductors need it to store servers for which no host is found."""

    code, message = "cell0_missing", "The registry has no cell0 yet: run `kilonova cell map_cell0`."


def create_conductor_service(conf: Any, instance: int = 1) -> Cloud:
    """Assemble a conductor process.

    It runs the workflows of the cell that `[database]` names, if any. If it is connected to the region's top-level
    broker, it also runs the workflows stored in the API database.

    instance: a number that distinguishes several conductors on one host; it must be stable across restarts.
    """
    shared = open_region(conf, of_cell=True)
    try:
        takeover.require_not_copy(shared.cells.api)
        cell = find_own_cell(conf, shared.cells)
        conductor_name = _build_name(conf, shared, instance)
        journals = [*(_list_region_journals(shared) if shared.of_region else []), *([cell] if cell else [])]
        denormalized_table_checks.correct_at_start(denormalized_tables.list_api_tables(shared.cells))
        denormalized_table_checks.correct_at_start(
            denormalized_tables.list_cell_tables(shared.cells.database(cell)) if cell else []
        )
    except BaseException:
        shared.close()
        raise
    api = shared.create_api_context(journals)
    watch_servers(api)
    notifier, process_meters = shared.notifier, create_conductor_meters(conf)
    engine = Conductor(
        api,
        WORKFLOWS,
        ServerRecorder(ActionNotifications(api), conf.host),
        me=conductor_name,
        host=conf.host,
        on_events=NetworkCache(api).handle_events,
    )
    handlers: dict[str, Any] = {}
    parts: list[Any] = [notifier, RoleCheck(shared.users)]
    if cell is not None:
        database = shared.cells.database(cell)
        reports = AgentReports(
            database,
            shared.cells.api,
            cell,
            shared.bus,
            NewHostPolicy.from_conf(conf, all_in_one=False),
            engine.on_heartbeat,
            shared.directory,
            resume_guests=partial(is_resumed, api),
            notifications=notifier,
        )
        handlers = reports.handlers() | config_drive.build_handlers(api, metadata_settings.from_conf(conf))
        handlers |= adoption.build_handlers(api, database)
        parts += _create_cell_jobs(conf, api, database, conductor_name, notifier)
    reconcilers = ReconcilerLoop(
        api, meters=process_meters, report_only=partial(takeover.is_unfinished, shared.cells.api)
    )
    if API in journals:
        handlers |= reconcilers.handlers()
    parts.append(Part(lambda: engine.start(shared.bus, handlers), engine.close))
    parts += [reconcilers] if API in journals else []
    parts += [create_host_monitor(conf, api, cell, process_meters)] if cell else []
    parts.insert(0, Part(shared.bus.connect, shared.disconnect))
    return create_process(parts, shared.databases, monitor=_create_monitor(conf, shared, api, process_meters))


def _create_cell_jobs(
    conf: Any, api: ApiContext, cell: Database, name: str, notifier: Notifications
) -> Iterator[PeriodicJob]:
    yield Heartbeat(cell, name, CONDUCTOR, conf.report_interval, notifier)
    if conf.broker_outage_grace_period:
        yield BrokerOutageMonitor(cell, api.bus, api.settings.service_down_time, conf.broker_outage_grace_period)
    if conf.instance_usage_audit:
        yield UsageAuditor(cell, api.settings.usage_audit_period, notifier)
    if conf.volume_usage_poll_interval > 0:
        yield VolumeUsagePoller(api, cell, notifier, conf.volume_usage_poll_interval)


def _build_name(conf: Any, shared: RegionConnections, instance: int) -> str:
    """Return a conductor's unique name. Installers run one with cell0 in `[database]` on the host of a cell's."""
    row = find_configured_cell(cell_mappings.list_all(shared.cells.api), conf.database.connection)
    host = f"{conf.host}:cell0" if row is not None and row.uuid == CELL0 else conf.host
    return host if instance == 1 else f"{host}:{instance}"


def _create_monitor(conf: Any, shared: RegionConnections, api: ApiContext, meters: Meters) -> Monitor:
    """Create the monitor of a conductor, which needs its broker, the API database and the databases of its journals."""
    checks = [
        build_database_check(get_database_label(api.cells, name), api.cells.database(name))
        for name in dict.fromkeys((API, *api.databases()))
    ]
    checks.append(build_broker_check(shared.own_bus))
    monitor = Monitor(conf, "conductor", meters, lambda: checks)
    for name in api.databases():
        monitor.add_collector(partial(cloud_metrics.collect, api, name))
    return monitor


def _list_region_journals(shared: RegionConnections) -> list[str]:
    """Return the names of the API database and cell0, which hold region-wide workflows, after checking cell0."""
    cell0 = next((cell for cell in shared.cells.list_all() if cell.uuid == CELL0), None)
    if cell0 is None:
        raise CellZeroMissing
    require_cell(cell0.database)
    return [API, CELL0]
