"""Copies the services, compute nodes and usage audits of Nova's hosts again, so that lists show their state."""

from __future__ import annotations

from typing import Any, Final

import sqlalchemy as sa

from kilonova.core.owners import NOVA
from kilonova.db.cell_schema import compute_nodes, services, usage_audits
from kilonova.db.queries import hosts
from kilonova.sql.connection import Connection
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.importing.audit_import import USAGE_AUDIT
from kilonova.takeover.importing.host_import import CellHosts
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import EPOCH, Row, fit_history, insert
from kilonova.takeover.source import NovaCell

_STATE: Final = ("id", "disabled", "disabled_reason", "forced_down")
_S, _A = services.c, usage_audits.c
_SERVICES = services.select().where(_S.binary == hosts.COMPUTE, _S.deleted == sa.false())
_NODES = compute_nodes.select()
_DELETE = {
    table: table.delete().where(table.c.id == sa.bindparam("b_id")) for table in (services, compute_nodes, usage_audits)
}
_UPDATE = {table: table.update().where(table.c.id == sa.bindparam("b_id")) for table in _DELETE}
_LATEST_AUDIT = sa.select(sa.func.max(_A.period_ending)).where(_A.host.in_(sa.select(_S.host).where(_S.owner == NOVA)))
_AUDITS = usage_audits.select().where(_A.period_ending >= sa.bindparam("b_since"))


def refresh(sides: Sides) -> None:
    """Bring Nova's hosts up to date. Raises TakeoverRefused, and the errors of the databases."""
    for _ in range(3):  # a concurrent process may have written a newer state, which this one has then replaced
        with sides.databases.open() as source:
            changed = [_refresh_cell(sides, cell) for cell in source.cells]
        if not any(changed):
            return


def _refresh_cell(sides: Sides, cell: NovaCell) -> bool:
    """Return whether a host was added or removed, or an operator has changed its state."""
    theirs, copy = CellHosts(cell.database, (), {}, Report()).convert(), sides.get_cell(cell)
    with sides.lock(copy.database) as connection:
        known = connection.execute(_SERVICES).mappings()
        own = {row["host"] for row in known if row["owner"] != NOVA}
        old = [row for row in known if row["host"] not in own]
        new = [row | {"owner": NOVA} for row in theirs["services"] if row["host"] not in own]
        _write(connection, services, old, new)
        nodes = connection.execute(_NODES).mappings()
        before, after = ([row for row in rows if row["host"] not in own] for rows in (nodes, theirs["compute_nodes"]))
        _write(connection, compute_nodes, before, after)
        if added := sorted({row["host"] for row in after} - {row["host"] for row in before}):
            hosts.map_hosts(sides.cells.api, copy.uuid, added)
        for host in {row["host"] for row in old} - {row["host"] for row in new}:
            with sides.cells.api.write() as api:
                hosts.unmap_host(api, host)
    old_states, new_states = ({tuple(row[name] for name in _STATE) for row in rows} for rows in (old, new))
    return old_states != new_states


def _write(connection: Connection, table: sa.Table, old: list[Row], new: list[Row]) -> None:
    before, after = ({row["id"]: row for row in rows} for rows in (old, new))
    for key in before.keys() - after.keys():
        connection.execute(_DELETE[table], {"b_id": key})
    for key, row in after.items():
        if before.get(key, row) != row:
            connection.execute(_UPDATE[table], row | {"b_id": key})
    insert(connection, table, [row for key, row in after.items() if key not in before])


def refresh_audits(sides: Sides, cell: NovaCell) -> None:
    """Copy Nova's usage audits from the latest period that the copy has."""
    database, log = sides.get_cell(cell).database, cell.database.tables["task_log"]
    with database.read() as connection:
        since = connection.execute(_LATEST_AUDIT).scalar() or EPOCH
    rows = cell.database.query(log.select().where(log.c.period_ending >= since, log.c.task_name == USAGE_AUDIT))
    with sides.lock(database) as connection:
        known = {_get_key(row): row for row in connection.execute(_AUDITS, {"b_since": since}).mappings()}
        for row in (fit_history(usage_audits, row, instances=row["task_items"]) for row in rows if not row["deleted"]):
            del row["id"]
            if (old := known.get(_get_key(row))) is None:
                insert(connection, usage_audits, [row])
            elif (old["created_at"], old["state"]) == (row["created_at"], "RUNNING"):
                connection.execute(_UPDATE[usage_audits], row | {"b_id": old["id"]})


def _get_key(row: Row) -> tuple[Any, ...]:
    return row["host"], row["period_beginning"], row["period_ending"]
