"""One pass of an import: reads all of Nova's databases, and writes what differs from the last pass.

Servers are written in pages, each with a fingerprint of Nova's rows. So a pass can be interrupted at any time, and the
next one writes only the servers that are missing or have changed.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import nullcontext

import msgspec
import sqlalchemy as sa

from kilonova.cells import denormalized_tables
from kilonova.cells.cell_databases import Cells
from kilonova.core.data_classes import dataclass
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import cell_mappings
from kilonova.sql.connectivity import translate_errors
from kilonova.sql.engine import Database
from kilonova.takeover import records
from kilonova.takeover.importing import audit_import, host_reports, leftovers, settings_import
from kilonova.takeover.importing.cell_pass import CellPass
from kilonova.takeover.importing.host_checks import HostChecks
from kilonova.takeover.importing.host_import import CellHosts
from kilonova.takeover.importing.pass_options import PassOptions, Progress
from kilonova.takeover.importing.server_repairs import Settings
from kilonova.takeover.importing.server_writing import CellWriter
from kilonova.takeover.problems import Obstacle, Report, TakeoverRefused
from kilonova.takeover.rows import advance_sequences, insert
from kilonova.takeover.source import NovaCell, NovaSource

__all__ = ["PassOptions", "Progress", "Target", "run_pass"]


@dataclass(frozen=True)
class Target:
    """Kilonova's databases. cell_uuids: the UUID in Kilonova of each cell, by its UUID in Nova."""

    cells: Cells
    cell_uuids: Mapping[str, str]


def run_pass(source: NovaSource, target: Target | None, options: PassOptions) -> Report:
    """Copy Nova's databases. Without a target, or as a dry run, only report what would be copied.

    Raises TakeoverRefused, and the errors of the databases and of the neighbours' clients.
    """
    _require_known_hosts(source, options)
    report, uuids = Report(), target.cell_uuids if target else {cell.uuid: cell.uuid for cell in source.cells}
    report.copied["cells"] = len(source.cells)
    tables = settings_import.convert_api(
        source, {cell.mapping["id"]: uuids[cell.uuid] for cell in source.cells}, report
    )
    if target and not options.dry_run:
        _replace_tables(target.cells.api, api_schema.metadata.tables, tables)
    settings = Settings.from_tables(tables)
    for cell in source.cells:
        _copy_cell(source, cell, target, settings, options, report)
    leftovers.check(source, report, is_last=options.is_last)
    report.obstacles += _find_orphans(source, target, options)
    report.unchecked_hosts = [host for host in report.unchecked_hosts if host not in options.set_aside]
    if target and not options.dry_run:
        _complete(source, target)
    return report


def _require_known_hosts(source: NovaSource, options: PassOptions) -> None:
    named = list(options.set_aside)
    known = {row["host"] for cell in source.cells for row in cell.database.read("services", "host", named)}
    if unknown := sorted(set(named) - known):
        raise TakeoverRefused(reason=f"--set-aside names {unknown[0]}, and Nova has no service on such a host.")


def _find_orphans(source: NovaSource, target: Target | None, options: PassOptions) -> list[Obstacle]:
    """Return rows without a server. Nova makes none, so the last pass looks again only if they would block it."""
    known = records.read_fact(target.cells.api, records.ORPHANS) if target and options.is_last else None
    if known == [] or (known and options.leave_out_damaged):
        return msgspec.convert(known, list[Obstacle])
    found = leftovers.find_orphans(source)
    if target and not options.dry_run and records.are_prepared(target.cells.api):  # a twin has no further pass
        with target.cells.api.write() as connection:
            records.write_fact(connection, records.ORPHANS, msgspec.to_builtins(found))
    return found


def _copy_cell(
    source: NovaSource, cell: NovaCell, target: Target | None, settings: Settings, options: PassOptions, report: Report
) -> None:
    api, uuid = (target.cells.api, target.cell_uuids[cell.uuid]) if target else (None, cell.uuid)
    database = target.cells.database(uuid) if target else None
    reports = host_reports.collect(cell, options.fetch_reports, api, dry_run=options.dry_run)
    reported = {host: row.node_uuid or "" for host, row in reports.items()}
    hosts = CellHosts(cell.database, options.set_aside, reported, report)
    tables, written = hosts.convert(), None if options.dry_run else database
    with translate_errors(database) if database else nullcontext():  # else Nova's open snapshot would be blamed
        if written:
            records.prepare(written)
            _replace_tables(written, cell_schema.metadata.tables, tables)
            with written.write() as connection:
                hosts.keep(connection)
        audit_import.copy(cell.database, written, report, rewrite=options.rewrite)
        writer = CellWriter(api, uuid, database) if api and database and records.are_prepared(database) else None
        checks = HostChecks(hosts, reports, options.name_template)
        CellPass(source, cell, uuid, writer, hosts, checks, settings, options, report).run()


def _replace_tables(database: Database, schema: Mapping[str, sa.Table], tables: settings_import.Tables) -> None:
    with database.write() as connection:
        for name in reversed(tables):
            connection.execute(schema[name].delete())
        for name, rows in tables.items():
            insert(connection, schema[name], rows)
        advance_sequences(connection, schema.values())


def _complete(source: NovaSource, target: Target) -> None:
    """Compute the derived tables, and let the cells generate ids above the copied ones."""
    for table in denormalized_tables.list_api_tables(target.cells):
        table.repair(table.find())
    with target.cells.api.write() as connection:
        for cell in source.cells:
            cell_mappings.update(connection, target.cell_uuids[cell.uuid], {"disabled": bool(cell.mapping["disabled"])})
    for uuid in target.cell_uuids.values():
        with target.cells.database(uuid).write() as connection:
            advance_sequences(connection, cell_schema.metadata.tables.values())
