"""Checks of the API database, the registry of cells, and each cell's database and agents."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import field
from functools import partial
from typing import Any

from kilonova.cells import registry
from kilonova.cells.cell_databases import CELL0
from kilonova.cells.cell_urls import find_configured_cell
from kilonova.conf.database_urls import build_opener
from kilonova.core import liveness
from kilonova.core.data_classes import dataclass
from kilonova.core.owners import NOVA
from kilonova.db.queries import api_transport_url, hosts, services, takeover
from kilonova.db.schema_sync import API_REVISIONS, CELL_REVISIONS
from kilonova.operate.doctor import databases
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Finding, Report
from kilonova.operate.placement.status import Result
from kilonova.sql.database_clock import read_database_time
from kilonova.sql.engine import Database

_MAX_NAMES = 10


@dataclass
class RegionInfo:
    """The cells and hosts that the cell checks discovered, for use by later checks.

    api: the API database, if it is usable.
    cells: rows of the cell registry.
    databases: the cells' databases.
    hosts: names of the hosts that are up.
    """

    api: Database | None = None
    transport_url: str | None = None
    cells: list[Any] = field(default_factory=list)
    databases: list[Database] = field(default_factory=list)
    hosts: list[str] = field(default_factory=list)


def check(report: Report, closing: ExitStack, conf: Any) -> RegionInfo:
    """Check the API database, the cell registry and each cell; return the discovered cells and hosts."""
    info, open_api = RegionInfo(), databases.build_opener(conf, "api_database")
    api = databases.check(report, closing, "api", "[api_database] connection", API_REVISIONS, open_api)
    if api is None:
        return info
    info.api = api
    report.check("cells", "kilonova cell create_cell", lambda: _check_registry(conf, api, info))
    for cell in info.cells:
        name, fix = get_display_name(cell), f"kilonova cell update_cell --cell_uuid {cell.uuid} --database_connection"
        open_cell = partial(build_opener(conf), cell.database_connection)
        database = databases.check(report, closing, name, fix, CELL_REVISIONS, open_cell)
        if database is not None and cell.uuid != CELL0:
            info.databases.append(database)
            fix = "Start `kilonova agent` there, with the cell's [DEFAULT] transport_url"
            report.check(f"agents of {name}", fix, partial(_check_agents, conf, api, database, info))
            _check_set_aside(report, database)
    return info


def get_display_name(cell: Any) -> str:
    """Return a cell's name, or its UUID if it has none."""
    return str(cell.name or cell.uuid)


def format_names(names: Sequence[str]) -> str:
    """Join the first ten names with commas, and count the rest."""
    rest = len(names) - _MAX_NAMES
    return ", ".join(names[:_MAX_NAMES]) + (f" and {rest} more" if rest > 0 else "")


def _check_registry(conf: Any, api: Database, info: RegionInfo) -> str:
    info.cells, info.transport_url = registry.list_cells(api), api_transport_url.get_transport_url(api)
    real = [cell for cell in info.cells if cell.uuid != CELL0]
    if len(real) == len(info.cells):
        raise CheckFailed("cell0 is not registered.", "kilonova cell map_cell0")
    if not real:
        raise CheckFailed("There is no cell for servers.")
    if conf.database.connection and find_configured_cell(info.cells, conf.database.connection) is None:
        raise CheckFailed("No cell is registered with this database.", "[database] connection")
    if all(cell.disabled for cell in real):
        raise CheckFailed("All cells are disabled.", f"kilonova cell update_cell --cell_uuid {real[0].uuid} --enable")
    return format_names([get_display_name(cell) for cell in info.cells])


def _check_agents(conf: Any, api: Database, cell: Database, info: RegionInfo) -> str:
    now, down_after = read_database_time(cell), liveness.get_down_time(conf.report_interval, conf.service_down_time)
    with cell.read() as connection:
        compute_services = services.list_services(connection, binary=hosts.COMPUTE)
    if not compute_services:
        raise CheckFailed("No agent has reported a host.")
    if not (compute_services := [service for service in compute_services if service.owner != NOVA]):
        return "All hosts are Nova's"
    enabled = [service for service in compute_services if not (service.disabled or service.forced_down)]
    if not enabled:
        raise CheckFailed("All hosts are disabled or forced down.", "openstack compute service set --enable --up")
    up = [service.host for service in enabled if liveness.is_up(service.last_seen_up, now, down_after)]
    info.hosts += up
    mapped = {host for _, _, host in registry.list_hosts(api)}
    if unmapped := [host for host in up if host not in mapped]:
        fix = "kilonova cell discover_hosts, or [scheduler] discover_hosts_in_cells_interval"
        raise (CheckFailed if unmapped == up else CheckWarning)(
            f"These hosts are in no cell yet: {format_names(unmapped)}.", fix
        )
    if down := sorted({service.host for service in enabled} - set(up)):
        raise (CheckWarning if up else CheckFailed)(f"These hosts are down: {format_names(down)}.")
    return f"{len(up)} of {len(compute_services)} hosts are up and enabled"


def _check_set_aside(report: Report, cell: Database) -> None:
    by_host: dict[str, list[str]] = {}
    for host, guest, _ in takeover.list_set_aside(cell):
        by_host.setdefault(host, []).append(guest)
    for host, guests in by_host.items():
        text = f"These guests of Nova are set aside, and cannot be operated: {format_names(guests)}."
        fix = "Follow the remedies in `kilonova import status`, and restart the host's agent"
        report.add(Finding(f"guests of {host}", Result.WARNING, text, fix))
