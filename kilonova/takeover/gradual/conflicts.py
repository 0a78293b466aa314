"""Detects what Nova has done to Kilonova's hosts and servers, whose rows it keeps as they were handed over."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator
from typing import Final

import sqlalchemy as sa

from kilonova.core import json
from kilonova.core.owners import NOVA
from kilonova.db.queries import reconciliation
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.engine import Database
from kilonova.takeover import obstacle_kinds, records
from kilonova.takeover.gradual import state
from kilonova.takeover.gradual.following.server_copy import MARK, read_fingerprints
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.problems import Obstacle
from kilonova.takeover.rows import Row, is_current
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.source import NovaCell

HEARTBEATS: Final = "heartbeats "
"""In a cell, followed by a host: its name, and the count of its nova-compute's heartbeats at the handover."""

DELETED: Final = f"{MARK}-deleted"
"""The mark of a server that Nova has deleted or archived."""

_R = records.servers.c
_MARKS = sa.select(_R.instance_uuid, _R.fingerprint).where(_R.fingerprint >= MARK)
_RESTORE: Final = (
    "Check its guest, ports and volumes, and destroy any second guest. Then replace Nova's rows with `kilonova handover"
    " to-nova HOST --records-only --overwrite`, for its host."
)


def compute_marks(nova: Snapshot, uuids: Collection[str]) -> dict[str, str]:
    """Return a text for each server that changes when Nova acts on it."""
    servers, actions = nova.tables["instances"].c, nova.tables["instance_actions"].c
    latest = sa.select(sa.func.max(actions.id)).where(actions.instance_uuid == servers.uuid).scalar_subquery()
    columns = (servers.uuid, servers.host, servers.vm_state, servers.task_state, latest.label("action"))
    marks = dict.fromkeys(uuids, DELETED)
    for chunk in reconciliation.split_chunks(sorted(uuids)):
        for row in nova.query(sa.select(*columns).where(servers.uuid.in_(chunk), servers.deleted == 0)):
            marks[row["uuid"]] = MARK + hashlib.blake2b(repr(list(row.values())).encode(), digest_size=15).hexdigest()
    return marks


def read_marks(database: Database) -> dict[str, str]:
    """Return the marks of a cell's servers that Nova has rows of."""
    with database.read() as connection:
        return dict(connection.execute(_MARKS).all())


def find(sides: Sides) -> list[Obstacle]:
    """Return all conflicts, except during a handover, which writes both sides. Raises the errors of the databases."""
    if state.list_handovers(sides.cells.api):
        return []
    found: list[Obstacle] = []
    own = {host for host, (service, _) in sides.list_hosts().items() if service.owner != NOVA}
    with sides.databases.open() as source:
        for cell in source.cells:
            database = sides.get_cell(cell).database
            found += (*_check_hosts(cell, database, own), *check_servers(cell.database, read_marks(database)))
    return [] if state.list_handovers(sides.cells.api) else found


def check_servers(nova: Snapshot, marks: dict[str, str]) -> Iterator[Obstacle]:
    """Yield an obstacle for each server that differs in Nova from its stored mark."""
    changed = [uuid for uuid, mark in compute_marks(nova, marks).items() if mark != marks[uuid]]
    rows = {row["uuid"]: row for row in nova.read("instances", "uuid", changed) if is_current(row)}
    for uuid in changed:
        what = "changed it, and has it as {vm_state} on {host}".format_map(rows[uuid]) if uuid in rows else "deleted it"
        yield obstacle_kinds.CONFLICT.of(f"server {uuid}", f"It is Kilonova's, and Nova has {what}.", _RESTORE)


def _check_hosts(cell: NovaCell, database: Database, own: set[str]) -> Iterator[Obstacle]:
    counts = dict(json.loads(text) for text in records.read_facts(database, HEARTBEATS))
    services = {row["host"]: row for row in filter(is_current, cell.database.read("services", "binary", [COMPUTE]))}
    for host in sorted(own & counts.keys()):
        if (service := services.get(host)) is None:
            problem, remedy = "Nova has deleted its service.", "Add it to its aggregates in Placement again."
        elif service["report_count"] > counts[host] + 1:  # its conductor may have stored the last one late
            problem, remedy = "Its nova-compute has run.", "Stop it, and hand the host back and over again."
        elif not service["disabled"]:
            problem, remedy = "Its service is enabled in Nova.", "Disable it at Nova's private API."
        else:
            continue
        yield obstacle_kinds.CONFLICT.of(f"host {host}", f"It is Kilonova's. {problem}", remedy)


def find_former_user(sides: Sides, table: str, column: str, value: str) -> Row | None:
    """Return a server of Kilonova that has a port or a volume in Nova's outdated rows, as Nova has it."""
    with sides.databases.open() as source:
        for cell in source.cells:
            users = {row["instance_uuid"] for row in cell.database.read(table, column, [value]) if is_current(row)}
            with sides.get_cell(cell).database.read() as connection:
                stored = read_fingerprints(connection, users) if users else {}
            if own := [uuid for uuid, text in stored.items() if text.startswith(MARK)]:
                return cell.database.read("instances", "uuid", own)[0]
    return None
