"""Deleted servers are archived with all their rows, and other servers are not touched."""

from __future__ import annotations

from datetime import datetime, timedelta

import sqlalchemy as sa

from kilonova.core import clock, json
from kilonova.core.context import Context
from kilonova.core.server import Server, ServerExtra
from kilonova.db import cell_schema
from kilonova.db.cell_schema import archived_rows, instances, share_mapping
from kilonova.db.queries import actions, archive, servers
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NO_PARAMS, NewWorkflow
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import server

CTX = Context(user_id="u", project_id="p", overwrite=False)
LATER = timedelta(days=1)


def made(cell: Database, name: str, *, deleted: bool = True) -> Server:
    """A server with rows in all tables."""
    new = server(name)
    with cell.write() as connection:
        servers.insert(connection, new, ServerExtra(user_data="x"), ["red"])
        actions.start(connection, new.uuid, "create", CTX)
        actions.open_event(connection, new.uuid, "create", CTX.request_id, "build", "h")
        servers.add_fault(connection, new.uuid, 500, "it broke", "", None)
        if deleted:
            servers.mark_deleted(connection, new.uuid, clock.utcnow())
    return new


def rows(cell: Database, uuid: str) -> dict[str, int]:
    """How many rows of a server there are, by table."""
    with cell.read() as connection:
        counts = {
            table.name: connection.execute(
                sa.select(sa.func.count()).select_from(table).where(owner == uuid)
            ).scalar_one()
            for table, owner in archive.SERVER_UUID_COLUMNS.items()
        }
        events = sa.select(sa.func.count()).select_from(cell_schema.instance_actions_events)
        return counts | {"events": connection.execute(events).scalar_one()}


def moved(cell: Database, before: datetime, limit: int = 10) -> int:
    with cell.read() as connection:
        found = archive.list_archivable(connection, before, limit)
    with cell.write() as connection:
        return archive.move_to_archive(connection, found)


def test_a_deleted_server_goes_with_all_its_rows_and_they_can_be_read(cell: Database) -> None:
    gone, kept = made(cell, "gone"), made(cell, "kept", deleted=False)
    before = rows(cell, kept.uuid)
    assert moved(cell, clock.utcnow() - LATER) == 0, "it was deleted later"
    assert moved(cell, clock.utcnow() + LATER) == 1
    assert moved(cell, clock.utcnow() + LATER) == 0
    assert set(rows(cell, gone.uuid).values()) <= {0, 1}
    assert rows(cell, kept.uuid) == before | {"events": 1}
    with cell.read() as connection:
        archived = connection.execute(sa.select(archived_rows).order_by(archived_rows.c.id)).all()
    records = {row.table_name: json.loads(row.record) for row in archived}
    assert set(records) == {
        "instances", "instance_extra", "tags", "instance_actions", "instance_actions_events", "instance_faults",
    }  # fmt: skip
    assert {row.instance_uuid for row in archived} == {gone.uuid}
    assert records["instances"]["display_name"] == "gone"
    assert records["instance_faults"]["message"] == "it broke"


def test_a_server_with_a_workflow_or_a_share_stays(cell: Database) -> None:
    busy, shared = made(cell, "busy"), made(cell, "shared")
    tables = journal.get_tables(cell_schema.metadata)
    with cell.write() as connection:
        new = NewWorkflow("11111111-2222-3333-4444-555555555555", "delete", busy.uuid, NO_PARAMS, CTX.to_message())
        journal.insert(connection, tables, new)
        row = {"uuid": new.id, "instance_uuid": shared.uuid, "share_id": new.id, "status": "inactive", "tag": "t"}
        connection.execute(sa.insert(share_mapping), row | {"export_location": "here", "share_proto": "NFS"})
    assert moved(cell, clock.utcnow() + LATER) == 0


def test_the_archive_is_emptied_from_its_oldest_end(cell: Database) -> None:
    for name in ("one", "two"):
        made(cell, name)
    moved(cell, clock.utcnow() + LATER)
    with cell.write() as connection:
        assert archive.purge(connection, clock.utcnow() - LATER, 100) == 0
        assert archive.purge(connection, clock.utcnow() + LATER, 5) == 5
        assert archive.purge(connection, clock.utcnow() + LATER, 100) == 7
        assert archive.purge(connection, clock.utcnow() + LATER, 100) == 0


def test_every_table_with_rows_of_servers_is_dealt_with() -> None:
    """A new table needs a place in OWNERS or DROPPED. Shares keep their server from being archived."""
    dealt = {*archive.SERVER_UUID_COLUMNS, *archive.DROPPED, share_mapping, archived_rows}
    owned = {table for table in cell_schema.metadata.tables.values() if "instance_uuid" in table.c}
    assert owned - dealt == set()
    assert instances in dealt
