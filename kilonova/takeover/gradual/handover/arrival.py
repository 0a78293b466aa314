"""Converts servers of Nova with the repairs and checks of an import, and makes them Kilonova's."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cell
from kilonova.compute import settings
from kilonova.core import owners, states
from kilonova.db.cell_schema import instances
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.connection import Connection
from kilonova.takeover.gradual import conflicts
from kilonova.takeover.gradual.following import api_rows, settings_copy
from kilonova.takeover.gradual.handover.command import Command
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.importing import server_repairs, server_writing, settings_import
from kilonova.takeover.importing.cell_pass import CellPass
from kilonova.takeover.importing.host_checks import HostChecks
from kilonova.takeover.importing.host_import import CellHosts
from kilonova.takeover.importing.pass_options import PassOptions
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import Row
from kilonova.takeover.source import NovaCell, NovaSource
from kilonova.virt.libvirt.nova.host_report import HostReport

_I = instances.c
_HOSTLESS = sa.select(_I.uuid).where(
    _I.host.is_(None),
    _I.task_state.is_(None),
    _I.vm_state != states.BUILDING,
    _I.deleted == sa.false(),
    _I.owner == owners.NOVA,
)


class Arrival(NamedTuple):
    """Converted servers, from one snapshot of Nova. members: their rows of `instance_group_member`."""

    servers: list[ConvertedServer]
    members: list[Row]
    marks: dict[str, str]
    hosts: CellHosts
    report: Report


def convert(
    command: Command,
    source: NovaSource,
    cell: NovaCell,
    chosen: sa.ColumnElement[bool],
    checked: HostReport | None = None,
) -> Arrival:
    """Convert the existing servers that meet a condition, except Kilonova's. checked: the report of their host."""
    copy, columns, report = command.sides.get_cell(cell), cell.database.tables["instances"].c, Report()
    rows = cell.database.query(sa.select(columns.uuid).where(chosen, columns.deleted == 0))
    uuids = sorted({row["uuid"] for row in rows} - conflicts.read_marks(copy.database).keys())
    reports = {checked.host: checked} if checked else {}
    hosts = CellHosts(cell.database, (), {host: row.node_uuid or "" for host, row in reports.items()}, Report())
    tables = {name: source.api.read(name) for name in (*settings_copy.FLAVORS, *settings_copy.GROUPS)}
    shared = server_repairs.Settings.from_tables(settings_import.convert_api(source, {}, Report(), tables))
    ours = settings.from_conf(command.sides.conf)
    options = PassOptions(command.connect(), aliases=ours.pci_aliases, name_template=ours.instance_name_template)
    checks = HostChecks(hosts, reports, ours.instance_name_template)
    servers = CellPass(source, cell, copy.uuid, None, hosts, checks, shared, options, report).convert(uuids)
    taken = [server.instance["uuid"] for server in servers]
    members = source.api.read("instance_group_member", "instance_uuid", taken)
    return Arrival(servers, members, conflicts.compute_marks(cell.database, taken), hosts, report.without_leftovers())


def write(command: Command, connection: Connection, arrival: Arrival) -> None:
    """Make servers Kilonova's. connection: of `Sides.lock`."""
    marked = [(server, arrival.marks[server.instance["uuid"]]) for server in arrival.servers]
    server_writing.replace_in_cell(connection, marked)
    with command.sides.cells.api.write() as api:
        api_rows.replace(api, arrival.servers, arrival.members, [])


def add_to_report(command: Command, arrival: Arrival) -> None:
    """Add the servers and their repairs to the command's report."""
    command.report.copied["servers"] += len(arrival.servers)
    command.report.repairs += arrival.report.repairs
    command.report.warnings += arrival.report.warnings


def list_hostless(sides: Sides) -> set[str]:
    """Return the servers of Nova that the copy, and so the front, has as idle and without a host."""
    found: set[str] = set()
    for cell in sides.list_cells():
        with cell.database.read() as connection:
            found.update(connection.execute(_HOSTLESS).scalars())
    return found


def iter_hostless(command: Command, only: set[str] | None) -> Iterator[tuple[Cell, Arrival]]:
    """Yield those of some servers that are idle and have no host. only: None for all whose host has no service."""
    for copy in command.sides.list_cells():
        with command.sides.open_cell(copy) as (source, cell):
            servers, services = (cell.database.tables[name].c for name in ("instances", "services"))
            if only is None:
                chosen = ~sa.exists().where(
                    services.host == servers.host, services.binary == COMPUTE, services.deleted == 0
                )
            else:
                chosen = servers.host.is_(None) & servers.task_state.is_(None) & servers.uuid.in_(only)
            arrival = convert(command, source, cell, chosen)
        yield copy, arrival
