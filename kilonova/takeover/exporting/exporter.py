"""Fills new databases of Nova, and of Placement, with the present state of a Kilonova deployment.

Each new database is written in one transaction, and none is committed before all are complete. Kilonova's databases
are then marked as given back, unless the export was a rehearsal.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from typing import Any, Final

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cell, Cells
from kilonova.core.data_classes import dataclass
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import takeover, way_back
from kilonova.sql import external_database
from kilonova.sql.engine import Database
from kilonova.sql.urls import mask_password
from kilonova.takeover import obstacles, records, snapshot, target
from kilonova.takeover.activity import ActivityWatch
from kilonova.takeover.exporting import api_export, placement_export, server_rows, shelved_images
from kilonova.takeover.exporting.destination import Destination
from kilonova.takeover.exporting.host_export import HostExporter
from kilonova.takeover.exporting.server_conversions import ServerConverter
from kilonova.takeover.exporting.server_export import ServerExporter, get_ec2_ids
from kilonova.takeover.formats.interfaces import NeutronCache
from kilonova.takeover.importing.importer import Progress
from kilonova.takeover.importing.settings_import import API_TABLES
from kilonova.takeover.problems import Obstacle, Report, TakeoverRefused
from kilonova.takeover.rows import Row
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.source import NovaUrls

_UNFINISHED: Final = ("running", "undoing", "parked")
_REPEAT: Final = "Nova's new databases lack that change. Stop Kilonova's APIs, and export again into empty databases."
_NOT_EXPORTED: Final = {
    "archived_rows": "Kilonova has archived these rows",
    "console_auth_tokens": "console URLs expire within minutes; users request new ones",
    "volume_usages": "the totals of `volume.usage` notifications start again from the guests' counters",
    "move_batches": "Nova has no drains",
    "host_recoveries": "Nova does not recover hosts",
    "ha_modes": "Nova does not recover hosts",
    "scheduler_decisions": "Nova does not keep its decisions",
}


@dataclass(frozen=True)
class ExportOptions:
    """Where an export writes, and how.

    placement: the URLs of Kilonova's Placement database and of the new one.
    bridge: `[neutron] ovs_bridge`.
    force: write also if there are obstacles, as a rehearsal.
    connect_images: returns a client of the image service; None leaves the images of shelved servers protected.
    """

    nova: NovaUrls
    neutron: NeutronCache
    placement: tuple[str, str] | None = None
    bridge: str = "br-int"
    report_interval: float = 10.0
    dry_run: bool = False
    force: bool = False
    progress: Progress = lambda what, done, total: None
    connect_images: shelved_images.ConnectImages | None = None


def export(cells: Cells, options: ExportOptions) -> tuple[Report, bool]:
    """Export a deployment, and return the report and whether the new databases were written.

    Raises TakeoverRefused, and the errors of the databases and of Neutron's client.
    """
    if takeover.get_phase(cells.api) == takeover.SHARED:
        raise TakeoverRefused(
            reason="The cloud is shared with Nova. Hand its hosts back with `kilonova handover to-nova`."
        )
    sources = [snapshot.get_url(database) for database in (cells.api, *(cell.database for cell in cells.list_all()))]
    watch, report = None if options.dry_run else ActivityWatch("Kilonova", sources, options.report_interval), Report()
    with ExitStack() as stack:
        run = _Export(cells, options, stack, report)
        run.copy()
        report.obstacles += watch.finish() if watch else []
        written = not options.dry_run and (options.force or not report.obstacles)
        for destination in reversed(run.destinations) if written else ():  # the API database last
            destination.connection.commit()
    report.repairs = list(dict.fromkeys(report.repairs))
    if written and not options.force and takeover.get_phase(cells.api) != takeover.COPYING:
        with cells.api.write() as connection:
            takeover.set_phase(connection, takeover.EXPORTED)
        report.obstacles += [replace(row, remedy=_REPEAT) for row in watch.finish_again()] if watch else []
        shelved_images.unprotect(options.connect_images, run.shelved_images, report)
    return report, written


def cancel(api: Database) -> None:
    """Let the services start again after an export, as after the switch. Raises TakeoverRefused."""
    if takeover.get_phase(api) != takeover.EXPORTED:
        raise TakeoverRefused(reason="The cloud has not been given back to Nova.")
    with api.write() as connection:
        takeover.set_phase(connection, takeover.SWITCHED)
        way_back.update(connection, frozen=False, baseline=None)


class _Export:
    """The open databases of an export."""

    def __init__(self, cells: Cells, options: ExportOptions, stack: ExitStack, report: Report) -> None:
        self._cells, self._options, self._stack, self._report = cells, options, stack, report
        self._originals = (records.read_fact(cells.api, records.SOURCES) or {}).get("locations", [])
        self.destinations: list[Destination] = []
        self.shelved_images: list[str] = []

    def copy(self) -> None:
        api, source = (
            self._open_destination(self._options.nova.api, is_api=True),
            self._open_source(self._cells.api, api_schema.metadata),
        )
        mappings = api.read("cell_mappings")
        pairs = target.pair_cells(source.read("cell_mappings"), mappings, "The new Nova")
        urls = {row["uuid"]: url for row, url in zip(mappings, self._options.nova.locate(mappings), strict=True)}
        is_repeated = takeover.get_phase(self._cells.api) == takeover.EXPORTED
        self.destinations[0].require_empty((*API_TABLES, "instance_mappings", "request_specs"), is_repeated=is_repeated)
        ids = {row["uuid"]: row["id"] for row in mappings}
        cell_ids = {ours: ids[theirs] for ours, theirs in pairs.items()}
        cells = [self._open_cell(cell, urls[pairs[cell.uuid]]) for cell in self._cells.list_all()]
        flavor_ids = api_export.copy_settings(source, self.destinations[0], cell_ids)
        with_hosts = [cell for cell in cells if cell.hosts.node_ids] or cells
        version = min(cell.hosts.service_version for cell in with_hosts)
        converter = ServerConverter(version, self.destinations[-1].limits, flavor_ids, self._report)
        api_export.copy_servers(source, self.destinations[0], cell_ids, converter)
        for cell in cells:
            cell.copy(converter)
            self.shelved_images += cell.shelved_images
        if self._options.placement:
            ours, theirs = self._options.placement
            connection = self._stack.enter_context(external_database.open_for_writing(theirs))
            self.destinations.append(placement_export.open_destination(connection, self._report))
            placement_export.export(
                self._stack.enter_context(external_database.open_snapshot(ours)), self.destinations[-1], self._report
            )

    def _open_cell(self, cell: Cell, url: str) -> _CellExport:
        revision = self._open_destination(url, is_api=False).revision
        destination = self.destinations[-1]
        destination.require_empty(("instances", "services", "compute_nodes"))
        source = self._open_source(cell.database, cell_schema.metadata)
        return _CellExport(cell.name or cell.uuid, source, destination, revision, self._options, self._report)

    def _open_destination(self, url: str, *, is_api: bool) -> Snapshot:
        connection = self._stack.enter_context(external_database.open_for_writing(url))
        if target.locate(connection.engine.url) in self._originals:
            raise TakeoverRefused(
                reason=f"{mask_password(connection.engine.url)} is one of Nova's own databases, which are never"
                " written. Create new ones."
            )
        described = snapshot.describe_nova(connection, is_api=is_api)
        self.destinations.append(Destination(connection, described.tables, self._report))
        return described

    def _open_source(self, database: Database, metadata: sa.MetaData) -> Snapshot:
        source = self._stack.enter_context(snapshot.open_own(database, metadata))
        for name in _NOT_EXPORTED.keys() & source.tables.keys():
            self._report.left_out[name, _NOT_EXPORTED[name]] += source.count(name)
        for row in source.read("workflows", "state", _UNFINISHED):
            remedy = "Let a conductor and the host's agent finish it."
            self._report.obstacles.append(
                Obstacle(f"workflow {row['name']} of {row['subject']}", "It has not ended.", remedy)
            )
        return source


class _CellExport:
    """The export of one cell."""

    def __init__(
        self,
        name: str,
        source: Snapshot,
        destination: Destination,
        revision: str,
        options: ExportOptions,
        report: Report,
    ) -> None:
        self._name, self._source, self._destination, self._options, self._report = (
            name,
            source,
            destination,
            options,
            report,
        )
        self.hosts = HostExporter(source, destination, revision)
        self._servers = ServerExporter(self.hosts.node_ids, options.neutron, options.bridge)
        self.shelved_images: list[str] = []
        self._numbers: dict[str, dict[int, str]] = {"instance_id_mappings": {}, "s3_images": {}}

    def copy(self, converter: ServerConverter) -> None:
        self.hosts.write_hosts()
        self._report.copied["hosts"] += len(self.hosts.node_ids)
        total, done = self._source.count("instances"), 0
        for page in self._source.iter_pages("instances"):
            for name, rows in server_rows.convert(self._source, page, converter, self._servers, self._inspect).items():
                self._destination.insert(name, rows)
            done += len(page)
            self._options.progress(f"servers of {self._name}", done, total)
        self.hosts.write_devices()
        for table, numbers in self._numbers.items():
            self._destination.insert(table, [{"id": number, "uuid": uuid} for number, uuid in numbers.items()])
        self._destination.finish()

    def _inspect(self, rows: Mapping[str, list[Row]], kept: dict[str, Any]) -> None:
        (instance,) = rows["instances"]
        self._report.copied["deleted servers" if instance["deleted"] else "servers"] += 1
        self.shelved_images += shelved_images.list_images(instance)
        for uuid, number in get_ec2_ids(instance).items():  # a server from another cell may have a number that is taken
            self._numbers["instance_id_mappings" if uuid == instance["uuid"] else "s3_images"].setdefault(number, uuid)
        if not instance["deleted"]:
            self._report.obstacles += obstacles.find_common(rows)
            self._report.obstacles += self.hosts.claim(instance, next(iter(rows["instance_extra"]), {}), kept)
