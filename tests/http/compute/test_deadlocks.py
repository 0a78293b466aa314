"""The API repeats a request whose transaction loses a conflict at COMMIT."""

import threading

import pytest
import sqlalchemy as sa

from kilonova.sql import deadlocks
from kilonova.sql.connection import Connection


@pytest.mark.parametrize(("losses", "status", "created"), [(2, 200, 1), (8, 503, 0)])
def test_a_request_is_repeated_and_at_last_refused(demo, monkeypatch, losses, status, created):
    commit, left, here = Connection.commit, [losses], threading.current_thread()

    def losing(connection):
        if left[0] and threading.current_thread() is here:
            left[0] -= 1
            raise sa.exc.OperationalError("COMMIT", None, Exception(1213, "Deadlock found"))
        commit(connection)

    monkeypatch.setattr(Connection, "commit", losing)
    monkeypatch.setattr(deadlocks.ids, "uniform", lambda *_: 0)
    name = f"after-{losses}"
    answer = demo.request("POST", "/os-server-groups", {"server_group": {"name": name, "policies": ["affinity"]}})
    assert (answer.status, left, "retry-after" in answer.headers) == (status, [0], status == 503)
    assert [group["name"] for group in demo.get("/os-server-groups")["server_groups"]].count(name) == created
