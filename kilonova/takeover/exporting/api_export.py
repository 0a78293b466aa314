"""Copies Kilonova's API database into a new one of Nova."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Final

import msgspec

from kilonova.core import json
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries.quotas import API_NAMES
from kilonova.takeover.exporting import unique_keys
from kilonova.takeover.exporting.destination import CHANGE_IT, SUBJECT, Destination, describe_row
from kilonova.takeover.exporting.server_conversions import ServerConverter
from kilonova.takeover.formats import request_specs
from kilonova.takeover.importing.settings_import import API_TABLES, QUOTA_KEYS
from kilonova.takeover.problems import CONVERSION_ERRORS, Obstacle, Repair
from kilonova.takeover.rows import Row
from kilonova.takeover.snapshot import Snapshot

CONVERSION_FAILURES: Final = (*CONVERSION_ERRORS, Invalid)
"""What the conversion of one server raises if its rows are damaged."""

_COUNTED: Final = {
    "flavors": "flavors",
    "aggregates": "aggregates",
    "instance_groups": "server groups",
    "key_pairs": "key pairs",
}
_PARENTS: Final = {"flavors": "flavor_id", "aggregates": "aggregate_id", "instance_groups": "group_id"}
_DEFAULT_CLASS: Final = "default"


def describe_failure(error: Exception) -> str:
    """Return the problem for one of `CONVERSION_FAILURES`. The text of a parser's error may have a secret."""
    return f"It cannot be converted: {error.text if isinstance(error, Invalid) else type(error).__name__}"


def copy_settings(
    source: Snapshot, destination: Destination, cell_ids: Mapping[str, int]
) -> dict[tuple[int, str], str]:
    """Copy what belongs to no server. Returns the new ids of renamed flavors, by the row's id and the old id."""
    subjects: dict[tuple[str, int], str] = {}
    renamed = {}
    for name in API_TABLES:
        rows = [row | _find_subject(row, subjects) for row in source.read(name)]
        if name in QUOTA_KEYS:
            rows = _rename_resources(rows, QUOTA_KEYS[name])
        if name in _COUNTED:
            destination.report.copied[_COUNTED[name]] += len(rows)
        if name in _PARENTS:
            subjects |= {(_PARENTS[name], row["id"]): describe_row(name, row) for row in rows}
        elif name == "host_mappings":
            rows = [row | {"cell_id": cell_ids[row["cell_uuid"]]} for row in rows]
        elif name == "quota_classes":
            rows = _without_false_defaults(rows, destination)
        written = destination.insert(name, rows)
        if name == "flavors":
            old = {row["id"]: row["flavorid"] for row in rows}
            renamed = {(row["id"], old[row["id"]]): row["flavorid"] for row in written}
    mappings = destination.tables["cell_mappings"]
    for row in source.read("cell_mappings"):
        destination.connection.execute(
            mappings.update().where(mappings.c.id == cell_ids[row["uuid"]]).values(disabled=row["disabled"])
        )
    return {key: new for key, new in renamed.items() if key[1] != new}


def _find_subject(row: Row, subjects: Mapping[tuple[str, int], str]) -> Row:
    return next(({SUBJECT: subjects.get((column, row[column]))} for column in _PARENTS.values() if column in row), {})


def _rename_resources(rows: list[Row], key: tuple[str, ...]) -> list[Row]:
    """Give quotas Nova's names of their resources. A limit that was set in Kilonova replaces the imported one."""
    renamed = [row | {"resource": API_NAMES[row["resource"]]} for row in rows if row["resource"] in API_NAMES]
    others = [row for row in rows if row["resource"] not in API_NAMES]
    return list({tuple(row[column] for column in key): row for row in others + renamed}.values())


def _without_false_defaults(rows: list[Row], destination: Destination) -> list[Row]:
    """Leave out classes such as `Default`, which have no effect in Kilonova, and in Nova would limit all projects."""
    limits = destination.limits["quota_classes"]["class_name"]
    stored = {
        row["class_name"]: limits.fit(row["class_name"])[0] for row in rows if row["class_name"] != _DEFAULT_CLASS
    }
    keys = destination.fetch_sort_keys("quota_classes", "class_name", {_DEFAULT_CLASS, *stored.values()})
    false = [name for name, fitted in stored.items() if keys[fitted] == keys[_DEFAULT_CLASS]]
    destination.report.repairs += [Repair(f"quota class {name}", unique_keys.MERGED) for name in false]
    return [row for row in rows if row["class_name"] not in false]


def copy_servers(
    source: Snapshot, destination: Destination, cell_ids: Mapping[str, int], converter: ServerConverter
) -> None:
    """Copy the mappings and request specs of the servers."""
    deleted = set()
    for page in source.iter_pages("instance_mappings"):
        destination.insert("instance_mappings", [row | {"cell_id": cell_ids.get(row["cell_uuid"])} for row in page])
        deleted |= {row["instance_uuid"] for row in page if row["queued_for_delete"]}
    for page in source.iter_pages("request_specs"):
        destination.insert("request_specs", convert_specs(page, deleted, converter))
    for row in source.read("build_requests"):
        remedy = "Wait until it is built, or delete it."
        destination.report.obstacles.append(Obstacle(f"server {row['instance_uuid']}", "It has no cell yet.", remedy))
    destination.finish()


def convert_specs(rows: list[Row], deleted: Container[str], converter: ServerConverter) -> list[Row]:
    """Return the request specs that can be converted, and report the others. deleted: those servers."""
    converted, report = [], converter.report
    for row in rows:
        try:
            converted.append(row | {"spec": _convert_spec(row, converter)})
        except CONVERSION_FAILURES as error:
            subject, problem = f"server {row['instance_uuid']}", describe_failure(error)
            if row["instance_uuid"] in deleted:
                report.repairs.append(Repair(subject, "The request spec of a deleted server is left out.", problem))
            else:
                report.obstacles.append(Obstacle(f"request spec of {subject}", problem, CHANGE_IT))
    return converted


def _convert_spec(row: Row, converter: ServerConverter) -> str:
    server = row["instance_uuid"]
    spec = converter.convert_spec(server, msgspec.json.decode(row["spec"], type=RequestSpec))
    return json.dump_str(request_specs.to_nova(spec, server, with_topology=converter.has_valid_topology(server, spec)))
