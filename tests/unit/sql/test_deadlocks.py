"""A request whose transaction loses a conflict at COMMIT, as on Galera, is repeated unless it has had an effect."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
import sqlalchemy as sa

from kilonova.http.database_unavailable import to_retry_error
from kilonova.http.transport import WsgiTransport
from kilonova.sql import deadlocks
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable


def mariadb_error(number: int) -> sa.exc.OperationalError:
    return sa.exc.OperationalError("COMMIT", None, Exception(number, "text"))


@pytest.fixture
def database(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Database]:
    monkeypatch.setattr(deadlocks.ids, "uniform", lambda *_: 0)
    made = Database(f"sqlite:///{tmp_path}/db")
    yield made
    made.dispose()


@pytest.mark.parametrize(
    ("before", "number", "calls"),
    [("nothing", 1213, 8), ("GET", 1213, 8), ("POST", 1213, 1), ("commit", 1213, 1), ("nothing", 1054, 1)],
)
def test_work_is_repeated_only_after_a_deadlock_and_before_an_effect(
    database: Database, before: str, number: int, calls: int
) -> None:
    made = []

    def work() -> None:
        made.append(1)
        if before == "commit":
            with database.write():
                pass
        elif before != "nothing":
            WsgiTransport(lambda _, start: start("200 OK", []) and [b""]).send(before, "http://cloud/", {}, None)
        with database.write():
            raise mariadb_error(number)

    with pytest.raises(sa.exc.OperationalError):
        deadlocks.retry(work)
    assert len(made) == calls


@pytest.mark.parametrize(
    ("number", "outage"), [(1213, False), (1205, False), (1047, True), (1290, True), (1180, True), (1836, True)]
)
def test_clients_are_told_to_try_again(number: int, outage: bool) -> None:
    answer = to_retry_error(mariadb_error(number), "a request")
    assert (answer and answer.status, is_unreachable(mariadb_error(number))) == (503, outage)


@pytest.mark.parametrize(
    ("state", "outage"),
    [("40P01", False), ("55P03", False), ("25006", True), ("25P03", True), ("57P01", True), ("08P01", True)],
)
def test_clients_are_told_to_try_again_whatever_class_psycopg_chooses(state: str, outage: bool) -> None:
    error = sa.exc.DBAPIError.instance("UPDATE", None, psycopg.errors.lookup(state)("text"), psycopg.Error)
    answer = to_retry_error(error, "a request")
    assert (answer and answer.status, is_unreachable(error)) == (503, outage)


def test_a_driver_that_cannot_follow_a_proxys_last_messages_means_an_outage() -> None:
    cause = psycopg.InternalError("received 2 results from command 'COMMIT'")
    assert is_unreachable(sa.exc.InternalError("COMMIT", None, cause))
    assert not is_unreachable(sa.exc.InternalError("COMMIT", None, psycopg.errors.InFailedSqlTransaction("text")))
