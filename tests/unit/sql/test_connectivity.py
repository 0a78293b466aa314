"""Waiting for a database: the wait is logged, ends when the database is reachable, and times out."""

from __future__ import annotations

import threading
from itertools import pairwise
from pathlib import Path

import pytest
import sqlalchemy as sa

from kilonova.core import clock
from kilonova.sql import connectivity
from kilonova.sql.connectivity import DatabaseRejected, DatabaseUnreachable, translate_errors, wait
from kilonova.sql.engine import Database
from tests.ports import free_port


@pytest.mark.integration
@pytest.mark.parametrize("dialect", ["postgresql", "mysql"])
def test_without_patience_a_server_that_is_not_there_is_one_sentence_without_the_password(dialect: str) -> None:
    database = Database(f"{dialect}://u:secret@127.0.0.1:{free_port()}/d")
    with pytest.raises(DatabaseUnreachable, match=r"[Cc]onnection refused") as refused:
        wait(database)
    assert "secret" not in refused.value.text
    assert "\n" not in refused.value.text


def test_it_goes_on_when_the_database_has_come(tmp_path: Path) -> None:
    folder = tmp_path / "later"
    database = Database(f"sqlite:///{folder}/x.db")
    said: list[str] = []

    def say(line: str) -> None:
        said.append(line)
        folder.mkdir()

    assert wait(database, 10, report=say)
    assert said == [f"Waiting for the database sqlite:///{folder}/x.db: unable to open database file"]


def test_it_says_so_every_few_seconds_and_gives_up_in_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now = [100.0]
    monkeypatch.setattr(clock, "monotonic", lambda: now[0])
    monkeypatch.setattr(clock, "sleep", lambda seconds: now.__setitem__(0, now[0] + seconds))
    said: list[float] = []
    with pytest.raises(DatabaseUnreachable):
        wait(Database(f"sqlite:///{tmp_path}/no/x.db"), 21, report=lambda _: said.append(now[0]))
    assert now[0] == 121
    assert len(said) == 4
    assert all(later - sooner >= connectivity.REPORT_INTERVAL for sooner, later in pairwise(said))


def test_a_stop_request_ends_the_wait(tmp_path: Path) -> None:
    stop = threading.Event()
    stop.set()
    assert not wait(Database(f"sqlite:///{tmp_path}/no/x.db"), 60, report=lambda _: None, stop=stop)


def test_what_a_database_refuses_is_one_sentence(tmp_path: Path) -> None:
    database = Database(f"sqlite:///{tmp_path}/x.db")
    with pytest.raises(DatabaseRejected, match=r"x\.db refuses: no such table: things\.$"):  # noqa: SIM117
        with translate_errors(database), database.read() as connection:
            connection.execute(sa.text("SELECT * FROM things"))


@pytest.mark.parametrize("reason", ['FATAL:  password authentication failed for user "u"', "Access denied for user"])
def test_a_wrong_password_is_reported_as_a_refusal(reason: str) -> None:
    assert "d refuses the connection" in DatabaseUnreachable(database="d", reason=reason).text
