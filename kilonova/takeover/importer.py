"""One pass of an import: reads all of Nova's databases, and writes what differs from the last pass.

Servers are written in pages, each with a fingerprint of Nova's rows. So a pass can be interrupted at any time, and the
next one converts only the servers that are missing or have changed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field

import msgspec
import sqlalchemy as sa

from kilonova.cells import denormalized_tables
from kilonova.cells.cell_databases import Cells
from kilonova.core.data_classes import dataclass
from kilonova.core.pci.requests import Alias
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import cell_mappings
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.connectivity import translate_errors
from kilonova.sql.engine import Database
from kilonova.takeover import leftovers, obstacles, records, server_import, server_reading, settings_import
from kilonova.takeover.interfaces import NeutronCache
from kilonova.takeover.problems import Obstacle, Report, RowDamaged
from kilonova.takeover.rows import advance_sequences, group_by, insert, parsing
from kilonova.takeover.server_import import ConvertedServer
from kilonova.takeover.server_reading import NovaServer
from kilonova.takeover.server_writing import CellWriter
from kilonova.takeover.source import NovaCell, NovaSource

Progress = Callable[[str, int, int], None]
"""Called with what is being copied, the number that is done, and the total."""


@dataclass(frozen=True)
class Target:
    """Kilonova's databases. cell_uuids: the UUID in Kilonova of each cell, by its UUID in Nova."""

    cells: Cells
    cell_uuids: Mapping[str, str]


@dataclass(frozen=True)
class PassOptions:
    """How a pass converts servers.

    aliases: `[pci] alias`, which their flavors may name.
    rewrite: write every server again, also if Nova's rows are unchanged.
    edit: returns what is written in place of a converted server, or None to leave it out.
    """

    neutron: NeutronCache = field(default_factory=lambda: NeutronCache(None))
    aliases: Mapping[str, Alias] = field(default_factory=dict)
    rewrite: bool = False
    edit: Callable[[ConvertedServer], ConvertedServer | None] = lambda server: server
    progress: Progress = lambda what, done, total: None


def run_pass(source: NovaSource, target: Target | None, options: PassOptions) -> Report:
    """Copy Nova's databases. Without a target, only report what would be copied.

    Raises TakeoverRefused, and the errors of the databases and of Neutron's client.
    """
    report, uuids = Report(), target.cell_uuids if target else {cell.uuid: cell.uuid for cell in source.cells}
    report.copied["cells"] = len(source.cells)
    tables = settings_import.convert_api(
        source.api, {cell.mapping["id"]: uuids[cell.uuid] for cell in source.cells}, report
    )
    if target:
        _replace_tables(target.cells.api, api_schema.metadata.tables, tables)
    for cell in source.cells:
        _copy_cell(source, cell, target, options, report)
    leftovers.check(source, report)
    if target:
        _complete(source, target)
    return report


def _copy_cell(source: NovaSource, cell: NovaCell, target: Target | None, options: PassOptions, report: Report) -> None:
    tables = settings_import.convert_cell(cell.database, report)
    if target is None:
        _CellPass(source, cell, cell.uuid, None, options, report).run()
        return
    uuid = target.cell_uuids[cell.uuid]
    with translate_errors(database := target.cells.database(uuid)):  # else Nova's open snapshot would be blamed
        records.prepare(database)
        _replace_tables(database, cell_schema.metadata.tables, tables)
        _keep_hosts(cell, database)
        _CellPass(source, cell, uuid, CellWriter(target.cells.api, uuid, database), options, report).run()


def _replace_tables(database: Database, schema: Mapping[str, sa.Table], tables: settings_import.Tables) -> None:
    with database.write() as connection:
        for name in reversed(tables):
            connection.execute(schema[name].delete())
        for name, rows in tables.items():
            insert(connection, schema[name], rows)


def _keep_hosts(cell: NovaCell, database: Database) -> None:
    ignored = Report()
    services, nodes, devices = (
        settings_import.read_current(cell.database, name, ignored)
        for name in ("services", "compute_nodes", "pci_devices")
    )
    versions = {row["host"]: row["version"] for row in services if row["binary"] == COMPUTE}
    by_node = group_by(devices, "compute_node_id")
    with database.write() as connection:
        for node in nodes:
            kept = {"version": versions.get(node["host"]), "pci_devices": by_node.get(node["id"], [])}
            records.write_fact(connection, f"{records.HOST_PREFIX}{node['uuid']}", msgspec.to_builtins(kept))


def _complete(source: NovaSource, target: Target) -> None:
    """Compute the derived tables, and let the databases generate ids above the copied ones."""
    api = target.cells.api
    for table in denormalized_tables.list_api_tables(target.cells):
        table.repair(table.find())
    with api.write() as connection:
        advance_sequences(connection, api_schema.metadata.tables.values())
        for cell in source.cells:
            cell_mappings.update(connection, target.cell_uuids[cell.uuid], {"disabled": bool(cell.mapping["disabled"])})
    for uuid in target.cell_uuids.values():
        with target.cells.database(uuid).write() as connection:
            advance_sequences(connection, cell_schema.metadata.tables.values())


@dataclass(frozen=True)
class _CellPass:
    """The part of a pass that copies the servers of one cell. uuid: the cell's in Kilonova."""

    source: NovaSource
    cell: NovaCell
    uuid: str
    writer: CellWriter | None
    options: PassOptions
    report: Report

    def run(self) -> None:
        total, done, after = self.cell.database.count("instances"), 0, 0
        for page in server_reading.iter_pages(self.source.api, self.cell.database, self.report):
            self._copy(page, after, page[-1].instance["id"])
            done, after = done + len(page), page[-1].instance["id"]
            self.options.progress(f"servers of {self.cell.name}", done, total)
        self._copy([], after, None)

    def _copy(self, page: list[NovaServer], after: int, last: int | None) -> None:
        stored = self.writer.read_fingerprints(after, last) if self.writer else {}
        changed: list[tuple[NovaServer, str]] = []
        for server in filter(self._is_mapped_here, page):
            fingerprint = server.fingerprint
            if stored.get(server.uuid) == fingerprint and not self.options.rewrite:
                del stored[server.uuid]
                self._count(server)
            else:
                changed.append((server, fingerprint))
        self.options.neutron.load_subnets(
            {network for server, _ in changed for network in server_import.list_networks(server)}
        )
        converted = [entry for server, fingerprint in changed if (entry := self._convert(server, fingerprint))]
        self.report.written += len(converted)
        if self.writer:
            self.writer.remove(sorted(stored.keys() - {server.instance["uuid"] for server, _ in converted}))
            self.writer.replace(converted)

    def _is_mapped_here(self, server: NovaServer) -> bool:
        mapping, subject = server.get_one("instance_mappings"), obstacles.describe_server(server.instance)
        if mapping and mapping["cell_id"] not in (None, self.cell.mapping["id"]):
            problem = (
                f"It has rows in {self.cell.name}, and is mapped to another cell, as during a resize across cells."
            )
            self.report.add_damage(subject, problem, dispensable=bool(server.is_deleted or server.instance["hidden"]))
            return False
        if not server.is_deleted and mapping.get("cell_id") is None:
            remedy = f"Run `nova-manage cell_v2 map_instances --cell_uuid {self.cell.uuid}`."
            self.report.obstacles.append(Obstacle(subject, "It is not mapped to its cell.", remedy))
            return False
        return True

    def _convert(self, server: NovaServer, fingerprint: str) -> tuple[ConvertedServer, str] | None:
        try:
            converted = server_import.convert(server, self.uuid, self.options.neutron)
            with parsing("instance_info_caches.network_info"):
                found = (
                    []
                    if server.is_deleted
                    else list(obstacles.find_for_import(server, converted, self.options.aliases))
                )
        except RowDamaged as error:
            self.report.add_damage(
                obstacles.describe_server(server.instance), f"{error}.", dispensable=server.is_deleted
            )
            return None
        self.report.obstacles += found
        if (edited := self.options.edit(converted)) is None:
            return None
        self._count(server)
        return edited, "" if found else fingerprint

    def _count(self, server: NovaServer) -> None:
        self.report.copied["deleted servers" if server.is_deleted else "servers"] += 1
        self.report.copied["instance actions"] += len(server.rows["instance_actions"])
        self.report.copied["migrations"] += len(server.rows["migrations"])
