"""Converts the tables of Nova that do not belong to one server: flavors, aggregates, quotas, key pairs, groups."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

import sqlalchemy as sa

from kilonova.core import ids, json
from kilonova.db import api_schema
from kilonova.db.queries.hosts import COMPUTE
from kilonova.takeover.importing import repairs
from kilonova.takeover.importing.server_reading import SOFT_DELETED
from kilonova.takeover.problems import Report, RowDamaged
from kilonova.takeover.rows import Row, fit, is_current, parsing
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.source import NovaSource

API_TABLES: Final = (
    "flavors", "flavor_extra_specs", "flavor_projects", "aggregates", "aggregate_hosts", "aggregate_metadata",
    "instance_groups", "instance_group_policy", "instance_group_member", "key_pairs", "quotas", "project_user_quotas",
    "quota_classes", "host_mappings",
)  # fmt: skip
"""Tables of the API database that both schemas have, each after those that it refers to."""
NAMESPACE: Final = "0d0c5a52-3f56-4b57-8d0e-6a3c2b1f7e41"
"""Of the UUIDs that are derived for rows without one."""
QUOTA_KEYS: Final = {
    "quotas": ("project_id", "resource"),
    "project_user_quotas": ("project_id", "user_id", "resource"),
    "quota_classes": ("class_name", "resource"),
}
_KEYS: Final = QUOTA_KEYS | {
    "aggregate_hosts": ("aggregate_id", "host"),
    "aggregate_metadata": ("aggregate_id", "key"),
    "instance_group_member": ("group_id", "instance_uuid"),
    "instance_group_policy": ("group_id",),
}
"""Columns that Kilonova declares unique and not null. Nova allows more."""
_COUNTED: Final = {
    "flavors": "flavors",
    "aggregates": "aggregates",
    "instance_groups": "server groups",
    "key_pairs": "key pairs",
}
_HARMLESS_POLICY: Final = "soft-anti-affinity"

Tables = dict[str, list[Row]]


def convert_api(source: NovaSource, cells: Mapping[int, str], report: Report, given: Tables | None = None) -> Tables:
    """Convert `API_TABLES`.

    cells: the UUID in Kilonova of each cell, by Nova's id.
    given: convert only these rows of Nova.
    """
    changes: dict[str, Callable[[Row], Row]] = {
        "flavors": lambda row: {"root_gb": row["root_gb"] or 0, "is_public": bool(row["is_public"])},
        "aggregates": _convert_aggregate,
        "aggregate_metadata": lambda row: {"value": row["value"] or ""},
        "instance_groups": lambda row: _fill_texts(row, "name", "user_id", "project_id") | {"hosts_recorded": True},
        "instance_group_policy": _convert_rules,
        "key_pairs": lambda row: _fill_texts(row, "fingerprint", "public_key"),
        "host_mappings": lambda row: {"cell_uuid": cells[row["cell_id"]]},
    } | dict.fromkeys(QUOTA_KEYS, _convert_limit)
    tables: Tables = {}
    for name in given or API_TABLES:
        table = api_schema.metadata.tables[name]
        rows = _select_unique(name, given[name] if given else source.api.read(name), report)
        if name in QUOTA_KEYS:
            rows += _list_legacy_quotas(source, name, rows, report)
        elif name == "host_mappings":
            rows += _list_missing_hosts(source, rows, report)
        elif name == "instance_group_policy":
            rows += _list_missing_policies(tables["instance_groups"], rows, report)
        tables[name] = convert_rows(table, _with_parents(table, rows, tables, report), changes.get(name), report)
    report.copied.update({label: len(tables[name]) for name, label in _COUNTED.items() if name in tables})
    return tables


def _select_unique(name: str, rows: list[Row], report: Report) -> list[Row]:
    """Return one row for each key: of policies the first, and otherwise the last, as Nova uses them."""
    if name not in _KEYS:
        return rows
    ordered = [row for row in reversed(rows) if row["policy"]] if name == "instance_group_policy" else rows
    unique = [row for key, row in {_get_key(name, row): row for row in ordered}.items() if None not in key]
    report.left_out[name, "their key is NULL, or that of another row"] += len(rows) - len(unique)
    return unique


def _get_key(name: str, row: Row) -> tuple[object, ...]:
    return tuple(row[column] for column in _KEYS[name])


def _list_legacy_quotas(source: NovaSource, name: str, rows: list[Row], report: Report) -> list[Row]:
    """Return the quotas from before Ocata that still apply: Nova reads them in the database of `[database]`."""
    taken, found = {_get_key(name, row) for row in rows}, []
    for cell in source.cells:
        current = _select_unique(name, read_current(cell.database, name, report), report)
        found += [row for row in current if cell.is_configured and _get_key(name, row) not in taken]
        report.left_out[name, "Nova reads another row, or another database"] += len(current)
    report.left_out[name, "Nova reads another row, or another database"] -= len(found)
    report.repairs += [repairs.QUOTA.of(f"{name} {' '.join(map(str, _get_key(name, row)))}") for row in found]
    return _number(found, rows)


def _list_missing_policies(groups: list[Row], rows: list[Row], report: Report) -> list[Row]:
    with_policy = {row["group_id"] for row in rows}
    missing = [group for group in groups if group["id"] not in with_policy]
    report.repairs += [
        repairs.POLICY.of(f"server group {row['uuid']}", seen_in=f"group {row['uuid']}") for row in missing
    ]
    return _number([{"group_id": group["id"], "policy": _HARMLESS_POLICY, "rules": None} for group in missing], rows)


def _list_missing_hosts(source: NovaSource, rows: list[Row], report: Report) -> list[Row]:
    mapped, added = {row["host"] for row in rows}, []
    for cell in source.cells:
        hosts = {row["host"] for row in filter(is_current, cell.database.read("services", "binary", [COMPUTE]))}
        for node in filter(is_current, cell.database.read("compute_nodes", "host", hosts - mapped)):
            report.repairs.append(repairs.HOST_MAPPING.of(f"host {node['host']}", seen_in=f"hypervisor {node['uuid']}"))
            added += [] if node["host"] in mapped else [{"host": node["host"], "cell_id": cell.mapping["id"]}]
            mapped.add(node["host"])
    return _number(added, rows)


def _number(added: list[Row], rows: list[Row]) -> list[Row]:
    return [row | {"id": key} for key, row in enumerate(added, max((row["id"] for row in rows), default=0) + 1)]


def _fill_texts(row: Row, *names: str) -> Row:
    return {name: row[name] or "" for name in names}


def _convert_aggregate(row: Row) -> Row:
    uuid = row["uuid"] or ids.derived_uuid(NAMESPACE, row["name"] or str(row["id"]))
    return {"uuid": uuid, "name": row["name"] or uuid}


def _convert_limit(row: Row) -> Row:
    return {"hard_limit": -1 if row["hard_limit"] is None else row["hard_limit"]}


def _convert_rules(row: Row) -> Row:
    return {"rules": json.dump_str({name: int(value) for name, value in json.loads(row["rules"] or "{}").items()})}


def _with_parents(table: sa.Table, rows: list[Row], converted: Tables, report: Report) -> list[Row]:
    """Return the rows whose parent, such as their flavor, was converted. The others are counted."""
    for key in (key for key in table.foreign_keys if key.column.table.name in converted):
        parents, column = {row["id"] for row in converted[key.column.table.name]}, key.parent.name
        reason = f"their row in {key.column.table.name} is missing or damaged"
        report.left_out[table.name, reason] += sum(row[column] not in parents for row in rows)
        rows = [row for row in rows if row[column] in parents]
    return rows


def convert_rows(
    table: sa.Table, rows: Iterable[Row], change: Callable[[Row], Row] | None, report: Report
) -> list[Row]:
    """Fit rows to one of Kilonova's tables, and report damaged ones. change: returns the values that differ."""
    converted = []
    for row in rows:
        try:
            with parsing(table.name):
                converted.append(fit(table, row, **(change(row) if change else {})))
        except RowDamaged as error:
            report.add_damage(f"{table.name} {row['id']}", f"{error}.")
    return converted


def read_current(cell: Snapshot, table: str, report: Report) -> list[Row]:
    """Return the rows of a table that are not soft-deleted, and count the others."""
    rows = cell.read(table)
    current = list(filter(is_current, rows))
    report.left_out[table, SOFT_DELETED] += len(rows) - len(current)
    return current
