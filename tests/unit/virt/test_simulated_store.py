"""The usage of simulated hosts is summed without reading the guests' rows, which hold their specs."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kilonova.core import states
from kilonova.virt.simulated.store import Guest, GuestStore
from tests.unit.virt.guest_specs import guest

OLDER_SCHEMA = """
CREATE TABLE guests (
    server TEXT NOT NULL, host TEXT NOT NULL, power_state INTEGER NOT NULL, boots INTEGER NOT NULL,
    vcpus INTEGER NOT NULL, memory_mb INTEGER NOT NULL, disk_gb INTEGER NOT NULL, started_at TEXT NOT NULL,
    spec BLOB NOT NULL, PRIMARY KEY (server, host)) WITHOUT ROWID;
CREATE INDEX guests_host ON guests (host);
"""


@pytest.mark.parametrize("schema", ["", OLDER_SCHEMA], ids=["new file", "older file"])
def test_usage_comes_from_an_index_alone(tmp_path: Path, schema: str) -> None:
    with closing(sqlite3.connect(tmp_path / "guests.db")) as db:
        db.executescript(schema)
    spec, statements = guest(), list[str]()
    with closing(GuestStore(str(tmp_path / "guests.db"))) as store:
        store.put(Guest("host", spec, states.RUNNING, 1, ""))
        with store.file.connection() as db:
            db.set_trace_callback(statements.append)
        assert store.get_usage(["host", "other"])["host"].memory_mb == spec.memory_mb
        assert store.count_running_vcpus() == {"host": spec.vcpus}
        db.set_trace_callback(None)
        steps = [row[-1] for text in statements for row in db.execute(f"EXPLAIN QUERY PLAN {text}")]
    assert len(steps) == 2
    assert all("COVERING INDEX" in step for step in steps), steps
