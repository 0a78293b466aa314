"""Converts the tables of Nova that do not belong to one server: flavors, aggregates, quotas, hosts and so on."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Final

import sqlalchemy as sa

from kilonova.core import ids, json
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.hosts import COMPUTE
from kilonova.takeover import releases
from kilonova.takeover.problems import Obstacle, Report, RowDamaged
from kilonova.takeover.rows import Row, fit, parsing
from kilonova.takeover.server_reading import SOFT_DELETED
from kilonova.takeover.snapshot import Snapshot

API_TABLES: Final = (
    "flavors", "flavor_extra_specs", "flavor_projects", "aggregates", "aggregate_hosts", "aggregate_metadata",
    "instance_groups", "instance_group_policy", "instance_group_member", "key_pairs", "quotas", "project_user_quotas",
    "quota_classes", "host_mappings",
)  # fmt: skip
"""Tables of the API database that both schemas have, each after those that it refers to."""
USAGE_AUDIT: Final = "instance_usage_audit"
_UNIQUE: Final = {"instance_group_member": ("group_id", "instance_uuid"), "quota_classes": ("class_name", "resource")}
"""Columns that only Kilonova declares unique. Of several such rows Nova uses the last."""
_NAMESPACE: Final = "0d0c5a52-3f56-4b57-8d0e-6a3c2b1f7e41"
_DRIVERS: Final = ("QEMU", "fake")

Tables = dict[str, list[Row]]


def convert_api(api: Snapshot, cells: Mapping[int, str], report: Report) -> Tables:
    """Convert `API_TABLES`. cells: the UUID in Kilonova of each cell, by Nova's id."""
    changes: dict[str, Callable[[Row], Row]] = {
        "flavors": lambda row: {"root_gb": row["root_gb"] or 0},
        "aggregates": lambda row: {"uuid": row["uuid"] or ids.derived_uuid(_NAMESPACE, row["name"])},
        "instance_groups": lambda row: {"name": row["name"] or "", "hosts_recorded": True},
        "instance_group_policy": _convert_rules,
        "host_mappings": lambda row: {"cell_uuid": cells[row["cell_id"]]},
    } | dict.fromkeys(("quotas", "project_user_quotas", "quota_classes"), _convert_limit)
    tables: Tables = {}
    for name in API_TABLES:
        table, rows = api_schema.metadata.tables[name], api.read(name)
        if columns := _UNIQUE.get(name):
            unique = list({tuple(row[column] for column in columns): row for row in rows}.values())
            report.left_out[name, "a later row has the same key"] += len(rows) - len(unique)
            rows = unique
        tables[name] = _convert_rows(table, _with_parents(table, rows, tables, report), changes.get(name), report)
    with_policy = {row["group_id"] for row in tables["instance_group_policy"]}
    for group in (row for row in tables["instance_groups"] if row["id"] not in with_policy):
        report.add_damage(f"server group {group['uuid']}", "It has no row in instance_group_policy.")
    names = {
        "flavors": "flavors",
        "aggregates": "aggregates",
        "instance_groups": "server groups",
        "key_pairs": "key pairs",
    }
    report.copied.update({label: len(tables[name]) for name, label in names.items()})
    return tables


def _convert_limit(row: Row) -> Row:
    return {"hard_limit": -1 if row["hard_limit"] is None else row["hard_limit"]}


def _convert_rules(row: Row) -> Row:
    return {"rules": json.dump_str({name: int(value) for name, value in json.loads(row["rules"] or "{}").items()})}


def _with_parents(table: sa.Table, rows: list[Row], converted: Tables, report: Report) -> list[Row]:
    """Return the rows whose parent, such as their flavor, was converted. The others are reported."""
    for key in (key for key in table.foreign_keys if key.column.table.name in converted):
        parents, column = {row["id"] for row in converted[key.column.table.name]}, key.parent.name
        for row in (row for row in rows if row[column] not in parents):
            report.add_damage(f"{table.name} {row['id']}", f"Its row in {key.column.table.name} is missing or damaged.")
        rows = [row for row in rows if row[column] in parents]
    return rows


def _convert_rows(
    table: sa.Table, rows: Iterable[Row], change: Callable[[Row], Row] | None, report: Report
) -> list[Row]:
    converted = []
    for row in rows:
        try:
            with parsing(table.name):
                converted.append(fit(table, row, **(change(row) if change else {})))
        except RowDamaged as error:
            report.add_damage(f"{table.name} {row['id']}", f"{error}.")
    return converted


def convert_cell(cell: Snapshot, report: Report) -> Tables:
    """Convert a cell's compute services, nodes and usage audits. Raises TakeoverRefused for a newer release."""
    services, nodes, audits = (read_current(cell, name, report) for name in ("services", "compute_nodes", "task_log"))
    computes = [row for row in services if row["binary"] == COMPUTE]
    report.left_out["services", "Kilonova's own services register themselves"] += len(services) - len(computes)
    for service in services:
        releases.require_service_version(cell.revision, service["host"], service["version"] or 0)
    nodes = _select_nodes(nodes, {row["host"] for row in computes}, report)
    report.copied["hosts"] += len(nodes)
    for row in (row for row in audits if row["task_name"] != USAGE_AUDIT):
        report.add_damage(f"task_log {row['id']}", "It is not about the usage audit.", dispensable=True)
    audits = [row for row in audits if row["task_name"] == USAGE_AUDIT]
    return {
        "services": _convert_rows(cell_schema.services, computes, _convert_service, report),
        "compute_nodes": _convert_rows(cell_schema.compute_nodes, nodes, _convert_node, report),
        "usage_audits": _convert_rows(
            cell_schema.usage_audits, audits, lambda row: {"instances": row["task_items"]}, report
        ),
    }


def read_current(cell: Snapshot, table: str, report: Report) -> list[Row]:
    """Return the rows of a table that are not soft-deleted, and count the others."""
    rows = cell.read(table)
    current = [row for row in rows if not row["deleted"]]
    report.left_out[table, SOFT_DELETED] += len(rows) - len(current)
    return current


def _select_nodes(nodes: list[Row], hosts: set[str], report: Report) -> list[Row]:
    counts, selected = Counter(row["host"] for row in nodes), []
    for row in nodes:
        subject = f"compute node {row['uuid']} ({row['hypervisor_hostname']})"
        if row["hypervisor_type"] not in _DRIVERS:
            problem = f"Its hypervisor is {row['hypervisor_type']}, and Kilonova has only a driver for QEMU."
            report.obstacles.append(Obstacle(subject, problem, "Delete its servers and its compute service."))
        elif counts[row["host"]] > 1:
            problem = f"Its host {row['host']} has several nodes, as after a change of its name."
            report.obstacles.append(Obstacle(subject, problem, "Delete the rows of the former nodes."))
        elif row["host"] not in hosts:
            report.add_damage(subject, "It has no compute service.", dispensable=True)
        else:
            selected.append(row)
    return selected


def _convert_service(row: Row) -> Row:
    return {"uuid": row["uuid"] or ids.derived_uuid(_NAMESPACE, row["host"]), "topic": row["topic"] or "compute"}


def _convert_node(row: Row) -> Row:
    # The agent reports the hardware again when it adopts the host.
    ratios = {name: row[name] or 1.0 for name in row if name.endswith("_allocation_ratio")}
    reported = {"stats": "{}", "metrics": "[]", "numa_topology": None, "pci_stats": None}
    return (
        ratios
        | reported
        | {"cpu_info": row["cpu_info"] or "{}", "supported_instances": row["supported_instances"] or "[]"}
    )
