"""Connections to a database server are reused under load, with each driver, within the limits of the pool."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from kilonova.sql import spare_connections
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable, is_value_refused
from tests.deploy.temporary_databases import DRIVERS, database_with_driver
from tests.support.waiting import wait_until

pytestmark = pytest.mark.parametrize(("kind", "driver"), DRIVERS)


@pytest.fixture
def database(kind, driver):
    with database_with_driver(kind, driver) as url:
        made = Database(url, pool_size=1, max_overflow=2)
        yield made
        made.dispose()


def get_session(connection):
    function = "pg_backend_pid" if connection.dialect.name == "postgresql" else "connection_id"
    return connection.execute(sa.text(f"SELECT {function}()")).scalar_one()


def use_all(database):
    with ExitStack() as stack:
        return {get_session(stack.enter_context(database.read())) for _ in range(3)}


def test_overflow_connections_stay_open_while_they_are_used_and_close_when_idle(database, monkeypatch):
    monkeypatch.setattr(spare_connections, "_MAX_IDLE", 3600)
    sessions = use_all(database)
    assert (len(sessions), use_all(database), database.in_use) == (3, sessions, 0)
    monkeypatch.setattr(spare_connections, "_MAX_IDLE", 0)
    wait_until(lambda: database._reader.pool.checkedout() == 0)
    assert len(use_all(database) & sessions) == 1


def test_more_threads_than_connections_all_get_one(database, monkeypatch):
    monkeypatch.setattr(spare_connections, "_MAX_IDLE", 3600)  # so that only the waiting releases a spare connection

    def read(_):
        with database.read() as connection:
            return get_session(connection)

    with ThreadPoolExecutor(8) as pool:
        assert len(list(pool.map(read, range(400)))) == 400
    assert database.in_use == 0


def test_a_connection_that_the_server_has_closed_is_unreachable_once(database, monkeypatch):
    monkeypatch.setattr(spare_connections, "_MAX_IDLE", 3600)
    with database.read() as connection:
        session = get_session(connection)
    with database.write() as connection:
        is_postgresql = connection.dialect.name == "postgresql"
        connection.execute(
            sa.text(f"SELECT pg_terminate_backend({session}, 60000)" if is_postgresql else f"KILL {session}")
        )
    with pytest.raises(sa.exc.DBAPIError) as caught, database.read() as connection:
        get_session(connection)
    assert is_unreachable(caught.value)
    with database.read() as connection:
        assert get_session(connection) != session


def test_values_and_errors_are_the_same_with_each_driver(database):
    columns = (
        sa.Column("name", sa.String(4), primary_key=True),
        sa.Column("data", sa.LargeBinary),
        sa.Column("doc", sa.JSON),
    )
    table = sa.Table("things", sa.MetaData(), *columns, mysql_charset="utf8mb4")
    table.create(database._writer)
    row = {"name": "é'%😀", "data": b"\x00\xff%s", "doc": {"a": ["😀", None]}}
    with database.write() as connection:
        connection.execute(table.insert(), [row, row | {"name": "b"}])
        assert row in connection.execute(table.select()).mappings()
        assert connection.execute(table.update().values(data=row["data"])).rowcount == 2  # matched, though unchanged
    with pytest.raises(sa.exc.IntegrityError), database.write() as connection:
        connection.execute(table.insert(), row)
    with pytest.raises(sa.exc.DBAPIError) as caught, database.write() as connection:
        connection.execute(table.insert(), row | {"name": "too long"})
    assert (is_value_refused(caught.value), is_unreachable(caught.value)) == (True, False)
