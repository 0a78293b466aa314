"""Accounts for the data in Nova's databases that belongs to no server and no setting, so that none is overlooked."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import sqlalchemy as sa

from kilonova.takeover import known_tables
from kilonova.takeover.problems import Obstacle, Report
from kilonova.takeover.rows import group_by
from kilonova.takeover.server_reading import SERVER_COLUMNS
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.source import NovaSource

_ARCHIVED: Final = "Nova has archived these rows, and its API does not show them"
_UNKNOWN: Final = "Find out what has added it. --leave-out-damaged switches without it."


def check(source: NovaSource, report: Report) -> None:
    """Report unknown tables and columns, unfinished builds, and rows whose server is missing."""
    _check_tables(source.api, known_tables.API_COLUMNS, report)
    for row in source.api.read("build_requests"):
        subject, remedy = f"server {row['instance_uuid']}", "Wait until it is built, or delete it."
        report.obstacles.append(Obstacle(subject, "It has a build request, and no cell yet.", remedy))
    _check_mappings(source, report)
    for cell in source.cells:
        _check_tables(cell.database, known_tables.CELL_COLUMNS, report)
        for table, column in SERVER_COLUMNS.items():
            _check_parents(cell.database, table, column, "instances", "uuid", report)
        _check_parents(cell.database, "instance_actions_events", "action_id", "instance_actions", "id", report)


def _check_tables(database: Snapshot, known: Mapping[str, frozenset[str]], report: Report) -> None:
    for name in sorted(set(sa.inspect(database.connection).get_table_names()) - set(known_tables.REVISION_TABLES)):
        subject = f"table {name} in {database.name}"
        if name in known:
            for column in database.tables[name].columns:
                if column.name not in known[name] and (count := database.count(name, column.is_not(None))):
                    problem = f"Its column {column.name} is unknown, and has {count} values."
                    report.obstacles.append(Obstacle(subject, problem, _UNKNOWN, dispensable=True))
        elif name in known_tables.LEGACY_QUOTAS:
            if count := database.count(name, database.tables[name].c.deleted == 0):
                remedy = "Set these quotas again through the API, and delete the rows."
                report.obstacles.append(Obstacle(subject, f"It has {count} quotas from before Ocata.", remedy))
        elif name.startswith(known_tables.SHADOW_PREFIX):
            report.left_out["shadow_*", _ARCHIVED] += database.count(name)
        elif name in known_tables.NOT_COPIED:
            report.left_out[name, known_tables.NOT_COPIED[name]] += database.count(name)
        elif count := database.count(name):
            report.obstacles.append(
                Obstacle(subject, f"It is unknown, and has {count} rows.", _UNKNOWN, dispensable=True)
            )


def _check_parents(database: Snapshot, table: str, column: str, parent: str, key: str, report: Report) -> None:
    child, parents = database.tables[table].c, database.tables[parent].c
    conditions = [~sa.exists().where(parents[key] == child[column])]
    if "deleted" in child:
        conditions.append(child.deleted == 0)
    statement = (
        sa.select(child[column].label("key"), sa.func.count().label("n")).where(*conditions).group_by(child[column])
    )
    for row in database.query(statement):
        problem = f"It has {row['n']} rows for {row['key']}, which is not in {parent}."
        report.add_damage(f"table {table} in {database.name}", problem, dispensable=True)


def _check_mappings(source: NovaSource, report: Report) -> None:
    api, cells = source.api, {cell.mapping["id"]: cell.database for cell in source.cells}
    building = {row["instance_uuid"] for row in api.read("build_requests")}
    for page in api.iter_pages("instance_mappings"):
        for cell, rows in group_by(page, "cell_id").items():
            found = _find_servers(cells[cell], [row["instance_uuid"] for row in rows]) if cell in cells else set()
            for row in (
                row for row in rows if row["instance_uuid"] not in found and row["instance_uuid"] not in building
            ):
                if row["queued_for_delete"]:
                    report.left_out["instance_mappings", "their servers were deleted and archived, or had no cell"] += 1
                else:
                    problem = "It has a row in instance_mappings, and none in the cell that this names."
                    report.add_damage(f"server {row['instance_uuid']}", problem, dispensable=True)
    specs, mappings = api.tables["request_specs"].c, api.tables["instance_mappings"].c
    unmapped = api.count("request_specs", ~sa.exists().where(mappings.instance_uuid == specs.instance_uuid))
    report.left_out["request_specs", "their servers have no mapping, so Nova does not read them"] += unmapped


def _find_servers(cell: Snapshot, uuids: list[str]) -> set[str]:
    column = cell.tables["instances"].c.uuid
    return {row["uuid"] for row in cell.query(sa.select(column).where(column.in_(uuids)))}
