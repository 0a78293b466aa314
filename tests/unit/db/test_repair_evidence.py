"""The queries for the records behind a repair find exactly these records, on each kind of database."""

from __future__ import annotations

from datetime import datetime

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import leak_evidence
from kilonova.db.queries.servers import FIELDS
from tests.unit.db.sample_rows import server

AT = datetime(2026, 1, 1)


def workflow(name, subject, state, log="{}"):
    row = {"id": ids.new_uuid(), "name": name, "subject": subject, "state": state, "log": log}
    return row | {"params": "{}", "context": "{}", "created_at": AT, "updated_at": AT}


def test_a_cell_has_archived_servers_migrations_and_workflows(cell):
    made, archived, move, unknown = server("s"), ids.new_uuid(), ids.new_uuid(), ids.new_uuid()
    migration = {"uuid": move, "instance_uuid": made.uuid, "migration_type": "resize", "status": "error"}
    with cell.write() as connection:
        connection.execute(
            sa.insert(cell_schema.instances), {name: getattr(made, name) for name in FIELDS if name != "id"}
        )
        connection.execute(sa.insert(cell_schema.migrations), migration | {"source_compute": "a", "dest_compute": "b"})
        connection.execute(sa.insert(cell_schema.workflows), workflow("resize", made.uuid, "undone"))
        row = {"instance_uuid": archived, "deleted_at": AT, "table_name": "instances", "record": "{}"}
        connection.execute(sa.insert(cell_schema.archived_rows), row)
        assert leak_evidence.find_archived(connection, [archived, unknown]) == {archived}
        assert leak_evidence.find_migrations(connection, [move, unknown]) == {move}
        assert leak_evidence.get_last_migration_hosts(connection, made.uuid) == ("a", "b")
        assert leak_evidence.get_last_migration_hosts(connection, unknown) == ()
        assert leak_evidence.list_workflows(connection, made.uuid) == [("resize", "undone", "{}")]


def test_the_api_database_has_the_servers_of_failed_boots(api):
    first, second, booted = (ids.new_uuid() for _ in range(3))
    rows = [workflow("boot", first, "failed", f'["{second}"]'), workflow("boot", booted, "done")]
    with api.write() as connection:
        connection.execute(sa.insert(api_schema.workflows), rows)
        assert leak_evidence.find_in_failed_boots(connection, [first, second, booted]) == {first, second}
        assert leak_evidence.find_queued_for_delete(connection, [first]) == set()
