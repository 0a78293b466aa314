"""Converts servers of Kilonova as an export does, and writes them into Nova's databases.

Nova gets the servers that it will own. Its rows of those that have left the host are replaced too, because nova-compute
would take them for its own.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cell
from kilonova.core import clock, owners
from kilonova.db import api_schema, cell_schema
from kilonova.takeover import obstacles, snapshot
from kilonova.takeover.exporting import api_export, server_rows, shelved_images
from kilonova.takeover.exporting.host_export import HostExporter
from kilonova.takeover.exporting.server_conversions import ServerConverter
from kilonova.takeover.exporting.server_export import ServerExporter
from kilonova.takeover.gradual import conflicts
from kilonova.takeover.gradual.handover import id_ranges, nova_rows, settling
from kilonova.takeover.gradual.handover.command import Command, require_none
from kilonova.takeover.gradual.handover.nova_rows import NovaRows, Tables
from kilonova.takeover.importing.host_import import CellHosts
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import Row, is_current
from kilonova.takeover.snapshot import Snapshot


class Departure(NamedTuple):
    """The result for one cell.

    given: the servers for Nova, with those that Kilonova has archived.
    written: all whose rows in Nova are replaced.
    images: those of the shelved servers for Nova.
    """

    given: set[str]
    written: set[str]
    report: Report
    images: list[str]


class _Plan(NamedTuple):
    """The servers to write. archived: with the time of each one's deletion. marked: all whose marks may change."""

    instances: list[Row]
    given: set[str]
    archived: dict[str, datetime]
    moved: set[str]
    marked: set[str]


def run(command: Command, host: str, cell: Cell, *, side: str | None, records_only: bool = False) -> Departure:
    """Check the servers of a host, or those without one, and write them. Raises Blocked for a write.

    side: that of the handover, which remembers the write; None to write nothing.
    """
    sides, report = command.sides, Report()
    with sides.open_cell(cell) as (_, original), ExitStack() as stack:
        ours = stack.enter_context(snapshot.open_own(cell.database, cell_schema.metadata))
        our_api = stack.enter_context(snapshot.open_own(sides.cells.api, api_schema.metadata))
        api = stack.enter_context(NovaRows.open(sides.databases.urls.api, report, is_api=True))
        nova = stack.enter_context(NovaRows.open(original.url, report, is_api=False))
        marks, earlier = conflicts.read_marks(cell.database), settling.list_written(command, host, cell)
        plan = _plan(
            ours, our_api, nova.database, host, cell, marks, frozen=side == owners.NOVA, records_only=records_only
        )
        written = plan.given | plan.marked
        if not command.overwrite:
            report.obstacles += conflicts.check_servers(
                nova.database, {u: marks[u] for u in marks.keys() & written - earlier}
            )
        nodes = {name: row["id"] for name, row in CellHosts(nova.database, (), {}, Report()).nodes.items()}
        new, converter = _convert(command, ours, nova, plan, nodes, None if records_only else host)
        new_api = _convert_api(our_api, api.database, new, original.mapping["id"], converter)
        if side is None:
            nova.check(new)
            api.check(new_api)
        elif written or "pci_devices" in new:
            require_none(report.obstacles)
            nova.read_cell(written, nodes[host] if "pci_devices" in new else None)
            nova.read_archived(new.get("instances", ()))
            api.read_api(written)
            path = nova_rows.save_backup(sides.settings.backup_directory, host or "hostless", api, nova)
            command.begin(host, f"writing {len(written)} servers to Nova, whose rows are saved in {path}")
            settling.add_written(command, host, cell, side, written)
            _write(cell, api, nova, new_api, new, plan)
    images = [image for row in plan.instances if row["uuid"] in plan.given for image in shelved_images.list_images(row)]
    return Departure(plan.given | (set() if records_only else set(plan.archived)), written | earlier, report, images)


def _plan(
    ours: Snapshot,
    our_api: Snapshot,
    nova: Snapshot,
    host: str,
    cell: Cell,
    marks: Mapping[str, str],
    *,
    frozen: bool,
    records_only: bool,
) -> _Plan:
    """Choose the servers. frozen: only those that no longer change may be given to Nova."""
    own, theirs = ours.tables["instances"], nova.tables["instances"].c
    is_chosen = own.c.owner == owners.LEAVING if frozen else sa.func.coalesce(own.c.owner, "") != owners.NOVA
    on_host = ours.query(own.select().where(own.c.host == (host or None), is_chosen))
    given = [] if records_only else on_host
    here = nova.query(sa.select(theirs.uuid, theirs.deleted).where(theirs.host == (host or None)))
    here = [row for row in here if is_current(row) or marks.get(row["uuid"]) != conflicts.DELETED]
    outdated = {row["uuid"] for row in (*here, *on_host)} & marks.keys()
    others = ours.read("instances", "uuid", outdated - {row["uuid"] for row in given})
    absent = outdated - {row["uuid"] for row in (*given, *others)}
    mappings = our_api.read("instance_mappings", "instance_uuid", absent)
    moved = {row["instance_uuid"] for row in mappings if row["cell_uuid"] != cell.uuid}
    times = {row["instance_uuid"]: row["deleted_at"] for row in ours.read("archived_rows", "instance_uuid", absent)}
    known = {row["uuid"] for row in nova.read("instances", "uuid", outdated)}
    archived_by_nova = outdated - known  # a second row with their ids would make its next archiving fail
    instances = [row for row in (*given, *others) if not (row["deleted"] and row["uuid"] in archived_by_nova)]
    archived = {uuid: times.get(uuid) or clock.utcnow() for uuid in absent - moved}
    return _Plan(instances, {row["uuid"] for row in given}, archived, moved, outdated)


def _convert(
    command: Command, ours: Snapshot, nova: NovaRows, plan: _Plan, nodes: dict[str, int], host: str | None
) -> tuple[Tables, ServerConverter]:
    report, hosts = nova.destination.report, HostExporter(ours, nova.destination, nova.database.revision)

    def inspect(rows: Mapping[str, list[Row]], kept: dict[str, Any]) -> None:
        (instance,) = rows["instances"]
        report.copied["deleted servers" if instance["deleted"] else "servers"] += (
            instance["uuid"] in plan.given or not host
        )
        if instance["uuid"] in plan.given and not instance["deleted"]:
            report.obstacles += obstacles.find_common(rows)
            report.obstacles += hosts.claim(instance, next(iter(rows["instance_extra"]), {}), kept)

    converter = ServerConverter(hosts.service_version, nova.destination.limits, {}, report)
    exporter = ServerExporter(nodes, command.connect().neutron, command.sides.nova_conf.neutron.ovs_bridge)
    new = server_rows.convert(ours, plan.instances, converter, exporter, inspect)
    return new | ({"pci_devices": hosts.convert_devices(host, nodes[host])} if host in nodes else {}), converter


def _convert_api(ours: Snapshot, nova: Snapshot, new: Tables, cell: int, converter: ServerConverter) -> Tables:
    deleted = {row["uuid"] for row in new.get("instances", ()) if row["deleted"]}
    mappings, specs, members = (
        ours.read(name, "instance_uuid", [row["uuid"] for row in new.get("instances", ())])
        for name in ("instance_mappings", "request_specs", "instance_group_member")
    )
    groups = {row["id"] for row in nova.read("instance_groups", "id", {row["group_id"] for row in members})}
    return {
        "instance_mappings": [row | {"cell_id": cell} for row in mappings],
        "request_specs": api_export.convert_specs(specs, deleted, converter),
        "instance_group_member": [row for row in members if row["group_id"] in groups],
    }


def _write(cell: Cell, api: NovaRows, nova: NovaRows, new_api: Tables, new: Tables, plan: _Plan) -> None:
    known = {row["uuid"] for row in nova.old["instances"]}
    id_ranges.make_room(
        cell.database, nova.database, [row["id"] for row in new.get("instances", ()) if row["uuid"] not in known]
    )
    nova.write_cell(new, plan.archived, plan.moved)
    api.write_api(new_api, plan.archived)
    require_none(nova.destination.report.obstacles)
    nova.database.connection.commit()
    api.database.connection.commit()
