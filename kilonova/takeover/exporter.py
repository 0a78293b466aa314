"""Fills new databases of Nova, and of Placement, with the present state of a Kilonova deployment.

Each new database is written in one transaction, and none is committed before all are complete. Kilonova's databases
are then marked as given back, unless the export was a rehearsal.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any, Final

import msgspec
import sqlalchemy as sa

from kilonova.cells.cell_databases import Cells
from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import takeover
from kilonova.sql import external_database
from kilonova.sql.engine import Database
from kilonova.takeover import obstacles, placement_export, records, request_specs, snapshot, target
from kilonova.takeover.activity import ActivityWatch
from kilonova.takeover.destination import Destination
from kilonova.takeover.host_export import HostExporter
from kilonova.takeover.importer import Progress
from kilonova.takeover.interfaces import NeutronCache
from kilonova.takeover.problems import Obstacle, Report, TakeoverRefused
from kilonova.takeover.rows import Row, group_by
from kilonova.takeover.server_export import ServerExporter, get_ec2_ids
from kilonova.takeover.server_writing import SERVER_COLUMNS
from kilonova.takeover.settings_import import API_TABLES
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.source import NovaUrls

_UNFINISHED: Final = ("running", "undoing", "parked")
_COUNTED: Final = {
    "flavors": "flavors",
    "aggregates": "aggregates",
    "instance_groups": "server groups",
    "key_pairs": "key pairs",
}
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
    """

    nova: NovaUrls
    neutron: NeutronCache
    placement: tuple[str, str] | None = None
    bridge: str = "br-int"
    report_interval: float = 10.0
    dry_run: bool = False
    force: bool = False
    progress: Progress = lambda what, done, total: None


def export(cells: Cells, options: ExportOptions) -> tuple[Report, bool]:
    """Export a deployment, and return the report and whether the new databases were written.

    Raises TakeoverRefused, and the errors of the databases and of Neutron's client.
    """
    sources = [_get_url(database) for database in (cells.api, *(cell.database for cell in cells.list_all()))]
    watch, report = None if options.dry_run else ActivityWatch("Kilonova", sources, options.report_interval), Report()
    with ExitStack() as stack:
        run = _Export(cells, options, stack, report)
        run.copy()
        report.obstacles += watch.finish() if watch else []
        written = not options.dry_run and (options.force or not report.obstacles)
        for destination in reversed(run.destinations) if written else ():  # the API database last
            destination.connection.commit()
    if written and not options.force and takeover.get_phase(cells.api) != takeover.COPYING:
        with cells.api.write() as connection:
            takeover.set_phase(connection, takeover.EXPORTED)
    return report, written


def cancel(api: Database) -> None:
    """Let the services start again after an export, as after the switch. Raises TakeoverRefused."""
    if takeover.get_phase(api) != takeover.EXPORTED:
        raise TakeoverRefused(reason="The cloud has not been given back to Nova.")
    with api.write() as connection:
        takeover.set_phase(connection, takeover.SWITCHED)


def _get_url(database: Database) -> str:
    return database.url.render_as_string(hide_password=False)


class _Export:
    """The open databases of an export."""

    def __init__(self, cells: Cells, options: ExportOptions, stack: ExitStack, report: Report) -> None:
        self._cells, self._options, self._stack, self._report = cells, options, stack, report
        self._originals = (records.read_fact(cells.api, records.SOURCES) or {}).get("locations", [])
        self.destinations: list[Destination] = []

    def copy(self) -> None:
        api, source = (
            self._open_destination(self._options.nova.api, is_api=True),
            self._open_source(self._cells.api, api_schema.metadata),
        )
        mappings = api.read("cell_mappings")
        pairs = target.pair_cells(source.read("cell_mappings"), mappings, "The new Nova")
        urls = {row["uuid"]: url for row, url in zip(mappings, self._options.nova.locate(mappings), strict=True)}
        self.destinations[0].require_empty((*API_TABLES, "instance_mappings", "request_specs"))
        ids = {row["uuid"]: row["id"] for row in mappings}
        self._copy_api(source, self.destinations[0], {ours: ids[theirs] for ours, theirs in pairs.items()})
        for cell in self._cells.list_all():
            revision = self._open_destination(urls[pairs[cell.uuid]], is_api=False).revision
            destination = self.destinations[-1]
            destination.require_empty(("instances", "services", "compute_nodes"))
            source = self._open_source(cell.database, cell_schema.metadata)
            _CellExport(cell.name or cell.uuid, source, destination, revision, self._options, self._report).copy()
        if self._options.placement:
            ours, theirs = self._options.placement
            self.destinations.append(
                placement_export.open_destination(self._stack.enter_context(external_database.open_for_writing(theirs)))
            )
            placement_export.export(
                self._stack.enter_context(external_database.open_snapshot(ours)), self.destinations[-1], self._report
            )

    def _open_destination(self, url: str, *, is_api: bool) -> Snapshot:
        connection = self._stack.enter_context(external_database.open_for_writing(url))
        if target.locate(connection.engine.url) in self._originals:
            raise TakeoverRefused(
                reason=f"{target.locate(connection.engine.url)} is one of Nova's own databases, which are never"
                " written. Create new ones."
            )
        described = snapshot.describe_nova(connection, is_api=is_api)
        self.destinations.append(Destination(connection, described.tables))
        return described

    def _open_source(self, database: Database, metadata: sa.MetaData) -> Snapshot:
        connection = self._stack.enter_context(external_database.open_snapshot(_get_url(database)))
        kept = {table.name: table for table in (records.servers, records.facts) if records.exist(connection)}
        source = Snapshot(connection, {**metadata.tables, **kept})
        for name in _NOT_EXPORTED.keys() & source.tables.keys():
            self._report.left_out[name, _NOT_EXPORTED[name]] += source.count(name)
        for row in source.read("workflows", "state", _UNFINISHED):
            remedy = "Let a conductor and the host's agent finish it."
            self._report.obstacles.append(
                Obstacle(f"workflow {row['name']} of {row['subject']}", "It has not ended.", remedy)
            )
        return source

    def _copy_api(self, source: Snapshot, destination: Destination, cell_ids: Mapping[str, int]) -> None:
        for name in API_TABLES:
            rows = source.read(name)
            if name in _COUNTED:
                self._report.copied[_COUNTED[name]] += len(rows)
            destination.insert(
                name,
                [row | {"cell_id": cell_ids[row["cell_uuid"]]} for row in rows] if name == "host_mappings" else rows,
            )
        for row in source.read("cell_mappings"):
            mappings = destination.tables["cell_mappings"]
            destination.connection.execute(
                mappings.update().where(mappings.c.id == cell_ids[row["uuid"]]).values(disabled=row["disabled"])
            )
        for page in source.iter_pages("instance_mappings"):
            destination.insert("instance_mappings", [row | {"cell_id": cell_ids.get(row["cell_uuid"])} for row in page])
        for page in source.iter_pages("request_specs"):
            destination.insert("request_specs", [row | {"spec": _convert_spec(row)} for row in page])
        for row in source.read("build_requests"):
            self._report.obstacles.append(
                Obstacle(
                    f"server {row['instance_uuid']}", "It has no cell yet.", "Wait until it is built, or delete it."
                )
            )
        destination.finish()


def _convert_spec(row: Row) -> str:
    return json.dump_str(
        request_specs.to_nova(msgspec.json.decode(row["spec"], type=RequestSpec), row["instance_uuid"])
    )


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
        self._hosts = HostExporter(source, destination, revision)
        self._servers = ServerExporter(self._hosts.node_ids, options.neutron, options.bridge)
        self._numbers: dict[str, dict[int, str]] = {"instance_id_mappings": {}, "s3_images": {}}

    def copy(self) -> None:
        self._hosts.write_hosts()
        self._report.copied["hosts"] += len(self._hosts.node_ids)
        total, done = self._source.count("instances"), 0
        for page in self._source.iter_pages("instances"):
            self._copy_page(page)
            done += len(page)
            self._options.progress(f"servers of {self._name}", done, total)
        self._hosts.write_devices()
        for table, numbers in self._numbers.items():
            self._destination.insert(table, [{"id": number, "uuid": uuid} for number, uuid in numbers.items()])
        self._destination.finish()

    def _copy_page(self, instances: list[Row]) -> None:
        source, uuids = self._source, [row["uuid"] for row in instances]
        tables = {
            name: group_by(source.read(name, column, uuids), column)
            for name, column in SERVER_COLUMNS.items()
            if name != "instances"
        }
        actions = [row["id"] for rows in tables["instance_actions"].values() for row in rows]
        events = group_by(source.read("instance_actions_events", "action_id", actions), "action_id")
        stored = (
            source.read(records.servers.name, "instance_uuid", uuids) if records.servers.name in source.tables else []
        )
        kept = {row["instance_uuid"]: json.loads(row["kept"]) for row in stored}
        self._options.neutron.load_subnets(
            {vif["network"]["id"] for row in instances if not row["deleted"] for vif in row["network_info"]}
        )
        converted: dict[str, list[Row]] = {}
        for instance in instances:
            rows = {name: by_server.get(instance["uuid"], []) for name, by_server in tables.items()} | {
                "instances": [instance]
            }
            rows["instance_actions_events"] = [
                event for row in rows["instance_actions"] for event in events.get(row["id"], ())
            ]
            self._inspect(rows, kept.get(instance["uuid"], {}))
            for name, of_server in self._servers.convert(rows, kept.get(instance["uuid"], {})).items():
                converted.setdefault(name, []).extend(of_server)
        for name, rows_of_table in converted.items():
            self._destination.insert(name, rows_of_table)

    def _inspect(self, rows: Mapping[str, list[Row]], kept: dict[str, Any]) -> None:
        (instance,) = rows["instances"]
        self._report.copied["deleted servers" if instance["deleted"] else "servers"] += 1
        for uuid, number in get_ec2_ids(instance).items():  # a server from another cell may have a number that is taken
            self._numbers["instance_id_mappings" if uuid == instance["uuid"] else "s3_images"].setdefault(number, uuid)
        if not instance["deleted"]:
            self._report.obstacles += obstacles.find_common(rows)
            self._report.obstacles += self._hosts.claim(instance, next(iter(rows["instance_extra"]), {}), kept)
