"""The records of the usage audit, and the servers that it reports."""

from __future__ import annotations

from datetime import datetime, timedelta

from kilonova.core import clock
from kilonova.core.server import ServerExtra
from kilonova.db.queries import hosts, servers, usage_audits
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import nodes, server

START, END = datetime(2026, 2, 1), datetime(2026, 3, 1)


def test_one_conductor_audits_a_host_and_another_only_what_the_first_has_left(cell: Database) -> None:
    hosts.register(cell, "a1", 1, 74, nodes("h2", "h1"))
    made = usage_audits.begin(cell, "h1", START, END)
    assert made is not None
    assert usage_audits.begin(cell, "h1", START, END) is None
    with cell.write() as connection:
        assert usage_audits.list_hosts(connection) == ["h1", "h2"]
        (known,) = usage_audits.list_for_period(connection, START, END)
        assert known == made
        done = usage_audits.update(connection, START, END, made, made._replace(instances=3, state=usage_audits.DONE))
        assert done is not None
        assert usage_audits.update(connection, START, END, made, made) is None
        assert usage_audits.list_for_period(connection, START, END) == [done]
        usage_audits.delete_before(connection, END)
        assert usage_audits.list_for_period(connection, START, END) == [done]
        usage_audits.delete_before(connection, END + timedelta(days=1))
        assert usage_audits.list_for_period(connection, START, END) == []


def test_the_servers_of_a_period_are_those_that_were_launched_and_not_deleted_before(cell: Database) -> None:
    day = timedelta(days=1)
    spans = {
        "before": (START - 2 * day, START - day), "into": (START - day, START + day), "whole": (START - day, None),
        "inside": (START + day, START + 2 * day), "after": (END + day, None), "never": (None, None),
    }  # fmt: skip
    with cell.write() as connection:
        for name, (launched, terminated) in spans.items():
            row = server(name, host="h1", launched_at=launched, terminated_at=terminated, created_at=clock.utcnow())
            servers.insert(connection, row, ServerExtra())
        servers.insert(connection, server("elsewhere", host="h2", launched_at=START), ServerExtra())
    with cell.read() as connection:
        found = usage_audits.list_servers(connection, "h1", START, END, 0, 2)
        rest = usage_audits.list_servers(connection, "h1", START, END, found[-1].id, 2)
    assert [row.display_name for row in found + rest] == ["into", "whole", "inside"]
