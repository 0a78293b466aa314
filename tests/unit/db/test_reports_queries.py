"""Paginated lists of migrations, and of the servers that ran during a period."""

from __future__ import annotations

from datetime import datetime, timedelta

from kilonova.core import ids
from kilonova.core.server import ServerExtra
from kilonova.db import cell_schema
from kilonova.db.queries import migrations, server_usage, servers
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import server

NOON, HOUR = datetime(2020, 1, 1, 12), timedelta(hours=1)


def test_servers_that_ran_in_a_period_come_in_pages(cell: Database) -> None:
    spans = [(-2, None), (-2, 1), (-2, 0), (2, None), (None, None)]
    made = [
        server(
            str(number),
            created_at=NOON,
            launched_at=None if start is None else NOON + start * HOUR,
            terminated_at=None if end is None else NOON + end * HOUR,
        )
        for number, (start, end) in enumerate(spans)
    ]
    with cell.write() as connection:
        for one in made:
            servers.insert(connection, one, ServerExtra())
    expected = sorted(one.uuid for one in made[:2])
    with cell.read() as connection:
        found = server_usage.list_active_between(connection, NOON, NOON + 2 * HOUR, "p", None, 10)
        assert [one.uuid for one in found] == expected
        after = server_usage.find_marker(connection, expected[0], "p")
        rest = server_usage.list_active_between(connection, NOON, NOON + 2 * HOUR, None, after, 10)
        assert [one.uuid for one in rest] == expected[1:]
        assert server_usage.find_marker(connection, expected[0], "q") is None
        assert server_usage.list_active_between(connection, NOON, NOON + 2 * HOUR, "q", None, 10) == []


def test_migrations_of_one_moment_come_in_pages(cell: Database) -> None:
    common = {"instance_uuid": ids.new_uuid(), "migration_type": "live-migration", "created_at": NOON}
    with cell.write() as connection:
        for status in ("completed", "running", "preparing"):
            row = common | {"uuid": ids.new_uuid(), "status": status, "source_compute": "a", "dest_compute": "b"}
            connection.execute(cell_schema.migrations.insert(), row)
    with cell.read() as connection:
        filters = {"host": "b", "changed_since": NOON, "changed_before": NOON}
        first, second = migrations.list_page(connection, filters, None, 2)
        assert [one.status for one in migrations.list_page(connection, {}, first, 5)] == ["running", "completed"]
        assert migrations.get(connection, second.uuid) == second
        assert migrations.list_live_in_progress(connection, str(common["instance_uuid"])) == [second, first]
        assert migrations.list_page(connection, filters | {"host": "c"}, None, 2) == []
