"""Which database errors mean that the database is unreachable, and which are ordinary refusals."""

from __future__ import annotations

import threading

import pytest
import sqlalchemy as sa

from kilonova.core import clock
from kilonova.db import api_schema
from kilonova.db.api_schema import quota_locks
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable
from tests.databases import DatabasePool
from tests.deploy.temporary_databases import SERVERS
from tests.support.clock import AdjustableClock
from tests.support.concurrency import run_threads

_HOLD = sa.update(quota_locks).where(quota_locks.c.project_id == sa.bindparam("b")).values(taken=1)


@pytest.mark.parametrize("kind", SERVERS)
def test_a_deadlock_says_nothing_of_the_database(shared: DatabasePool, kind: str) -> None:
    database = shared.empty(kind, "api", api_schema.metadata)
    with database.write() as connection:
        connection.execute(quota_locks.insert(), [{"project_id": name, "taken": 0} for name in ("a", "b")])
    both, wrong = threading.Barrier(2), []

    def lock(*names: str) -> None:
        try:
            with database.write() as connection:
                connection.execute(_HOLD, {"b": names[0]})
                both.wait(60)
                connection.execute(_HOLD, {"b": names[1]})
        except sa.exc.SQLAlchemyError as error:
            wrong.append(error)

    run_threads([threading.Thread(target=lock, args=names) for names in (("a", "b"), ("b", "a"))])
    assert [is_unreachable(error) for error in wrong] == [False]


@pytest.mark.parametrize(("kind", "database"), [("postgresql", "kilonova_none"), ("mariadb", "kilonova_none")])
def test_a_database_that_nobody_made_is_not_there(shared: DatabasePool, kind: str, database: str) -> None:
    server = shared.empty(kind, "api", api_schema.metadata).url
    other = Database(server.set(database=database).render_as_string(hide_password=False))
    with pytest.raises(sa.exc.SQLAlchemyError) as refused, other.read():
        pass
    assert is_unreachable(refused.value)


@pytest.mark.integration
def test_a_connection_that_is_cut_is_a_database_that_is_not_there(shared: DatabasePool) -> None:
    database = shared.empty("postgresql", "api", api_schema.metadata)
    with pytest.raises(sa.exc.SQLAlchemyError) as cut, database.read() as connection:
        connection.execute(sa.text("SELECT pg_terminate_backend(pg_backend_pid())"))
    assert is_unreachable(cut.value)
    with database.read() as connection:
        assert connection.execute(sa.text("SELECT 1")).scalar() == 1


@pytest.mark.parametrize(("number", "away"), [(2003, True), (2013, True), (1040, True), (3024, False), (4025, False)])
def test_what_mariadb_refuses_says_nothing_of_the_database(number: int, away: bool) -> None:
    cause = Exception(number, "words")
    assert is_unreachable(sa.exc.OperationalError("UPDATE", {}, cause)) is away


@pytest.mark.parametrize(("kind", "own"), [("postgresql", "pg_backend_pid()"), ("mariadb", "connection_id()")])
def test_a_connection_that_broke_while_idle_is_not_reused(shared: DatabasePool, kind: str, own: str) -> None:
    database = shared.empty(kind, "api", api_schema.metadata)
    killer = Database(database.url.render_as_string(hide_password=False), pool_size=1)
    for lend in (database.read, database.write):
        with lend() as connection:
            number = connection.execute(sa.text(f"SELECT {own}")).scalar()
        with killer.read() as connection:
            kill = f"SELECT pg_terminate_backend({number})" if kind == "postgresql" else f"KILL {number}"
            connection.execute(sa.text(kill))
        with clock.use(AdjustableClock(seconds=60)), lend() as connection:
            assert connection.execute(sa.text(f"SELECT {own}")).scalar() != number
    killer.dispose()
