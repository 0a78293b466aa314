"""Accounts for the data in Nova's databases that belongs to no server and no setting, so that none is overlooked."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import sqlalchemy as sa

from kilonova.takeover import known_tables, obstacle_kinds
from kilonova.takeover.importing import repairs
from kilonova.takeover.importing.server_reading import MARKER, SERVER_COLUMNS
from kilonova.takeover.problems import Obstacle, Report
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.source import NovaSource

_ARCHIVED: Final = "Nova has archived these rows, and its API does not show them"
_MARKER: Final = "INSTANCE_MIGRATION_MARKER"
_MAPPING_COLUMNS: Final = ("id", "instance_uuid", "project_id", "queued_for_delete")


def check(source: NovaSource, report: Report, *, is_last: bool) -> None:
    """Report unknown tables and columns, unfinished builds, and mappings whose server is missing.

    is_last: leave out the counts that need all of the history.
    """
    _check_tables(source.api, known_tables.API_COLUMNS, report, is_last)
    _check_mappings(source, _check_build_requests(source, report), report, is_last)
    for cell in source.cells:
        _check_tables(cell.database, known_tables.CELL_COLUMNS, report, is_last)


def find_orphans(source: NovaSource) -> list[Obstacle]:
    """Return an obstacle for the rows of each server or action that is missing. This reads all of the history."""
    report = Report()
    for cell in source.cells:
        for table, column in SERVER_COLUMNS.items():
            _check_parents(cell.database, table, column, "instances", "uuid", report)
        _check_parents(cell.database, "instance_actions_events", "action_id", "instance_actions", "id", report)
    return report.obstacles


def _check_build_requests(source: NovaSource, report: Report) -> set[str]:
    """Return the servers that have a build request. Nova can fail to delete that of a server which has a cell."""
    building = {row["instance_uuid"] for row in source.api.read("build_requests")}
    built = {uuid for cell in source.cells for uuid in _find_servers(cell.database, building)}
    report.repairs += [repairs.BUILD_REQUEST.of(f"server {uuid}") for uuid in sorted(built)]
    for uuid in sorted(building - built):
        report.obstacles.append(obstacle_kinds.BUILD.of(f"server {uuid}", "It has a build request, and no cell yet."))
    return building


def _check_tables(database: Snapshot, known: Mapping[str, frozenset[str]], report: Report, is_last: bool) -> None:
    for name in sorted(set(sa.inspect(database.connection).get_table_names()) - set(known_tables.REVISION_TABLES)):
        subject = f"table {name} in {database.name}"
        is_known_unused = name.startswith(known_tables.SHADOW_PREFIX) or name in known_tables.NOT_COPIED
        if name in known:
            for column in database.tables[name].columns:
                if column.name not in known[name] and (count := database.count(name, column.is_not(None))):
                    problem = f"Its column {column.name} is unknown, and has {count} values."
                    report.add_damage(subject, problem, dispensable=True)
        elif name in known_tables.LEGACY_QUOTAS or (is_last and is_known_unused):
            continue
        elif name.startswith(known_tables.SHADOW_PREFIX):
            report.left_out["shadow_*", _ARCHIVED] += database.count(name)
        elif name in known_tables.NOT_COPIED:
            report.left_out[name, known_tables.NOT_COPIED[name]] += database.count(name)
        elif count := database.count(name):
            report.add_damage(subject, f"It is unknown, and has {count} rows.", dispensable=True)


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


def _check_mappings(source: NovaSource, building: set[str], report: Report, is_last: bool) -> None:
    api = source.api
    for page in api.iter_pages("instance_mappings", _MAPPING_COLUMNS):
        missing = {row["instance_uuid"] for row in page if not (is_last and row["queued_for_delete"])} - building
        for cell in reversed(source.cells):
            missing -= _find_servers(cell.database, missing)
        for row in (row for row in page if row["instance_uuid"] in missing):
            if row["project_id"] == _MARKER:
                report.left_out["instance_mappings", MARKER] += 1
            elif row["queued_for_delete"]:
                report.left_out["instance_mappings", "their servers were deleted and archived, or had no cell"] += 1
            else:
                problem = "It has a row in instance_mappings, and none in any cell."
                report.add_damage(f"server {row['instance_uuid']}", problem, dispensable=True)
    if is_last:
        return
    specs, mappings = api.tables["request_specs"].c, api.tables["instance_mappings"].c
    unmapped = api.count("request_specs", ~sa.exists().where(mappings.instance_uuid == specs.instance_uuid))
    report.left_out["request_specs", "their servers have no mapping, so Nova does not read them"] += unmapped


def _find_servers(cell: Snapshot, uuids: set[str]) -> set[str]:
    if not uuids:
        return set()
    column = cell.tables["instances"].c.uuid
    return {row["uuid"] for row in cell.query(sa.select(column).where(column.in_(uuids)))}
