"""Reads servers from a cell of Kilonova, and converts them for Nova."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from kilonova.core import json
from kilonova.takeover import obstacles, records
from kilonova.takeover.exporting import api_export
from kilonova.takeover.exporting.destination import CHANGE_IT
from kilonova.takeover.exporting.server_conversions import ServerConverter
from kilonova.takeover.exporting.server_export import ServerExporter
from kilonova.takeover.importing.server_writing import SERVER_COLUMNS
from kilonova.takeover.problems import Obstacle, Repair
from kilonova.takeover.rows import Row, group_by
from kilonova.takeover.snapshot import Snapshot

Inspect = Callable[[Mapping[str, list[Row]], dict[str, Any]], None]
"""Gets a server's rows in Kilonova's schema, and what the import has kept of it."""


def convert(
    source: Snapshot, instances: list[Row], converter: ServerConverter, exporter: ServerExporter, inspect: Inspect
) -> dict[str, list[Row]]:
    """Return Nova's rows of some servers by table. The converter's report gets those that cannot be converted."""
    uuids = [row["uuid"] for row in instances]
    tables = {
        name: group_by(source.read(name, column, uuids), column)
        for name, column in SERVER_COLUMNS.items()
        if name != "instances"
    }
    actions = [row["id"] for rows in tables["instance_actions"].values() for row in rows]
    events = group_by(source.read("instance_actions_events", "action_id", actions), "action_id")
    stored = source.read(records.servers.name, "instance_uuid", uuids) if records.servers.name in source.tables else []
    kept = {row["instance_uuid"]: json.loads(row["kept"]) for row in stored}
    exporter.neutron.load_subnets(
        {vif["network"]["id"] for row in instances if not row["deleted"] for vif in row["network_info"]}
    )
    converted: dict[str, list[Row]] = {}
    for instance in instances:
        uuid = instance["uuid"]
        rows = {name: by_server.get(uuid, []) for name, by_server in tables.items()} | {"instances": [instance]}
        rows["instance_actions_events"] = [
            event | {"instance_uuid": uuid} for row in rows["instance_actions"] for event in events.get(row["id"], ())
        ]
        for name, of_server in _convert(rows, kept.get(uuid, {}), converter, exporter, inspect).items():
            converted.setdefault(name, []).extend(of_server)
    return converted


def _convert(
    rows: Mapping[str, list[Row]], kept: Row, converter: ServerConverter, exporter: ServerExporter, inspect: Inspect
) -> dict[str, list[Row]]:
    (instance,) = rows["instances"]
    try:
        rows = converter.convert_rows(rows)
        inspect(rows, kept)
        return exporter.convert(rows, kept)
    except api_export.CONVERSION_FAILURES as error:
        subject, problem = obstacles.describe_server(instance), api_export.describe_failure(error)
        if instance["deleted"]:
            converter.report.repairs.append(Repair(subject, "A deleted server is left out.", problem))
        else:
            converter.report.obstacles.append(Obstacle(subject, problem, CHANGE_IT))
        return {}
