"""Assembly of the standalone conductor process."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

from kilonova.cells import denormalized_tables
from kilonova.cells.cell_databases import API, CELL0
from kilonova.cells.cell_urls import find_configured_cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cloud_status import get_database_label, lacks_lease
from kilonova.conductor import adoption, cloud_metrics
from kilonova.conductor.broker_outage import BrokerOutageMonitor
from kilonova.core.errors import Unavailable
from kilonova.core.metrics import Meters
from kilonova.core.readiness import OK, Check
from kilonova.db.queries import cell_mappings, takeover
from kilonova.db.schema_sync import require_cell
from kilonova.sql import denormalized_table_checks
from kilonova.wiring.broker import build_broker_check
from kilonova.wiring.conductor_assembly import create_conductor, create_fencing, create_host_monitor
from kilonova.wiring.database_checks import build_database_check
from kilonova.wiring.metrics import create_conductor_meters
from kilonova.wiring.monitoring import Monitor
from kilonova.wiring.process_components import Cloud, Part, create_process
from kilonova.wiring.readiness_reports import add_reports
from kilonova.wiring.region_connections import RegionConnections, find_own_cell, open_region
from kilonova.wiring.service_roles import RoleCheck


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
    api, directory = shared.create_api_context(journals)
    if cell is not None:
        api = replace(api, check_host=create_fencing(conf).check)
    meters = create_conductor_meters(conf)
    conductor = create_conductor(conf, api, directory, conductor_name, cell, meters=meters)
    parts = [Part(shared.bus.connect, shared.disconnect), shared.notifier, RoleCheck(shared.users)]
    if cell is not None:
        database = shared.cells.database(cell)
        conductor.handlers.update(adoption.build_handlers(api, database))
        conductor.parts.append(create_host_monitor(conf, api, cell, meters))
        if grace_period := conf.broker_outage_grace_period:
            parts.append(BrokerOutageMonitor(database, api.bus, api.settings.service_down_time, grace_period).periodic)
    monitor = _create_monitor(conf, shared, api, meters, conductor_name)
    return create_process(parts + conductor.parts, shared.databases, monitor=monitor)


def _build_name(conf: Any, shared: RegionConnections, instance: int) -> str:
    """Return a conductor's unique name. Installers run one with cell0 in `[database]` on the host of a cell's."""
    row = find_configured_cell(cell_mappings.list_all(shared.cells.api), conf.database.connection)
    host = f"{conf.host}:cell0" if row is not None and row.uuid == CELL0 else conf.host
    return host if instance == 1 else f"{host}:{instance}"


def _create_monitor(conf: Any, shared: RegionConnections, api: ApiContext, meters: Meters, own_name: str) -> Monitor:
    """Create the monitor of a conductor, which needs its broker, the API database and the databases of its journals."""
    checks = [
        build_database_check(get_database_label(api.cells, name), api.cells.database(name))
        for name in dict.fromkeys((API, *api.databases()))
    ]
    checks.append(build_broker_check(shared.own_bus))
    checks.append(Check("workflows", partial(probe_leases, api, own_name)))
    monitor = Monitor(conf, "conductor", meters, lambda: checks)
    for name in api.databases():
        monitor.add_collector(partial(cloud_metrics.collect, api, name))
    return add_reports(monitor, conf, api.cells.api)


def probe_leases(api: ApiContext, own_name: str) -> str:
    """Return OK if a conductor renews its leases, without which it runs no workflow, and otherwise the cause."""
    expired = [get_database_label(api.cells, name) for name in api.databases() if lacks_lease(api, name, own_name)]
    return f"no lease in {', '.join(expired)}" if expired else OK


def _list_region_journals(shared: RegionConnections) -> list[str]:
    """Return the names of the API database and cell0, which hold region-wide workflows, after checking cell0."""
    cell0 = next((cell for cell in shared.cells.list_all() if cell.uuid == CELL0), None)
    if cell0 is None:
        raise CellZeroMissing
    require_cell(cell0.database)
    return [API, CELL0]
