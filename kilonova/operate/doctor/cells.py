"""Checks of the API database, the registry of cells, and each cell's database and agents."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from kilonova.cells import registry
from kilonova.cells.cell_databases import CELL0
from kilonova.conf.databases import opener
from kilonova.core import liveness
from kilonova.db.queries import hosts, region, services
from kilonova.db.schema_sync import API_REVISIONS, CELL_REVISIONS
from kilonova.operate.doctor import databases
from kilonova.operate.doctor.report import Caution, Problem, Report
from kilonova.sql.engine import Database
from kilonova.sql.shared_clock import read_database_time

_MOST_NAMES = 10


@dataclass
class Region:
    """What later checks need. cells: rows of the registry. databases: of the cells. hosts: those that are up."""

    transport_url: str | None = None
    cells: list[Any] = field(default_factory=list)
    databases: list[Database] = field(default_factory=list)
    hosts: list[str] = field(default_factory=list)


def check(report: Report, closing: ExitStack, conf: Any) -> Region:
    """Run the checks."""
    found, open_api = Region(), databases.of_group(conf, "api_database")
    api = databases.check(report, closing, "api", "[api_database] connection", API_REVISIONS, open_api)
    if api is None:
        return found
    report.check("cells", "kilonova cell create_cell", lambda: _registry(conf, api, found))
    for cell in found.cells:
        name, fix = name_of(cell), f"kilonova cell update_cell --cell_uuid {cell.uuid} --database_connection"
        open_cell = partial(opener(conf), cell.database_connection)
        database = databases.check(report, closing, name, fix, CELL_REVISIONS, open_cell)
        if database is not None and cell.uuid != CELL0:
            found.databases.append(database)
            fix = "Start `kilonova agent` there, with the cell's [DEFAULT] transport_url"
            report.check(f"agents of {name}", fix, partial(_agents, conf, api, database, found))
    return found


def name_of(cell: Any) -> str:
    """Return the name of a cell in the report."""
    return str(cell.name or cell.uuid)


def listed(names: Sequence[str]) -> str:
    """Some of many names, for a sentence."""
    rest = len(names) - _MOST_NAMES
    return ", ".join(names[:_MOST_NAMES]) + (f" and {rest} more" if rest > 0 else "")


def _registry(conf: Any, api: Database, found: Region) -> str:
    found.cells, found.transport_url = registry.list_cells(api), region.get_transport_url(api)
    real = [cell for cell in found.cells if cell.uuid != CELL0]
    if len(real) == len(found.cells):
        raise Problem("cell0 is not registered.", "kilonova cell map_cell0")
    if not real:
        raise Problem("There is no cell for servers.")
    if conf.database.connection and conf.database.connection not in [cell.database_connection for cell in real]:
        raise Problem("No cell is registered with exactly this database URL.", "[database] connection")
    if all(cell.disabled for cell in real):
        raise Problem("All cells are disabled.", f"kilonova cell update_cell --cell_uuid {real[0].uuid} --enable")
    return listed([name_of(cell) for cell in found.cells])


def _agents(conf: Any, api: Database, cell: Database, found: Region) -> str:
    now, down_after = read_database_time(cell), liveness.down_after(conf.report_interval, conf.service_down_time)
    with cell.read() as connection:
        known = services.list_services(connection, binary=hosts.COMPUTE)
    if not known:
        raise Problem("No agent has reported a host.")
    enabled = [one for one in known if not (one.disabled or one.forced_down)]
    if not enabled:
        raise Problem("All hosts are disabled or forced down.", "openstack compute service set --enable --up")
    up = [one.host for one in enabled if one.is_up(now, down_after)]
    found.hosts += up
    mapped = {host for _, _, host in registry.list_hosts(api)}
    if unmapped := [host for host in up if host not in mapped]:
        fix = "kilonova cell discover_hosts, or [scheduler] discover_hosts_in_cells_interval"
        raise (Problem if unmapped == up else Caution)(f"These hosts are in no cell yet: {listed(unmapped)}.", fix)
    if down := sorted({one.host for one in enabled} - set(up)):
        raise (Caution if up else Problem)(f"These hosts are down: {listed(down)}.")
    return f"{len(up)} of {len(known)} hosts are up and enabled"
