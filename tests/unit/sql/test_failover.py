"""Connections to a former primary are replaced, and those on which a server works are not."""

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from kilonova.http.database_unavailable import to_retry_error
from kilonova.sql import connectivity, external_database, server_sessions, spare_connections, watchdog
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable
from tests.deploy.temporary_databases import DRIVERS, database_with_driver
from tests.support.relay import Relay
from tests.support.waiting import wait_until

pytestmark = pytest.mark.integration
each_driver = pytest.mark.parametrize(("kind", "driver"), DRIVERS)
postgresql = pytest.mark.parametrize(("kind", "driver"), DRIVERS[:1])
ADD = sa.text("UPDATE counter SET n = n + 1")


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(watchdog, "PROBE_AFTER", 0.1)
    monkeypatch.setattr(watchdog, "_INTERVAL", 0.1)
    monkeypatch.setattr(spare_connections, "_MAX_IDLE", 3600)


@pytest.fixture
def direct(kind, driver):
    with database_with_driver(kind, driver) as url:
        made = Database(url)
        with made.read() as connection:
            connection.execute(sa.text("CREATE TABLE counter (n integer)"))
            connection.execute(sa.text("INSERT INTO counter VALUES (0)"))
        yield made
        made.dispose()


@pytest.fixture
def relay(direct):
    with Relay(direct.url.host, direct.url.port) as made:
        yield made


@pytest.fixture
def database(direct, relay):
    made = Database(direct.url.set(host="127.0.0.1", port=relay.port).render_as_string(hide_password=False))
    yield made
    made.dispose()


def add(database):
    with database.write() as connection:
        connection.execute(ADD)


def read(database, text="SELECT n FROM counter"):
    with database.read() as connection:
        return connection.execute(sa.text(text)).scalar()


def fill_pools(database):
    with ExitStack() as stack:
        for lend in (database.read, database.write) * 3:
            stack.enter_context(lend())


def assert_unavailable(function, *arguments):
    with pytest.raises(sa.exc.SQLAlchemyError) as caught:
        function(*arguments)
    assert (is_unreachable(caught.value), to_retry_error(caught.value, "a request").status) == (True, 503)


@each_driver
def test_one_silent_connection_has_all_old_ones_replaced(database, relay):
    fill_pools(database)
    relay.abandon()
    assert_unavailable(read, database)
    add(database)
    assert read(database) == 1


@each_driver
def test_a_silent_connection_that_was_idle_is_replaced_without_an_error(database, relay, monkeypatch):
    fill_pools(database)
    relay.abandon()
    monkeypatch.setattr(spare_connections, "_MAX_IDLE", 0)
    add(database)
    assert read(database) == 1


@each_driver
def test_a_commit_without_a_response_fails_and_runs_no_callback(database, relay):
    called = []

    def commit():
        with database.write() as connection:
            connection.after_commit.append(lambda: called.append(1))
            connection.execute(ADD)
            relay.abandon()

    assert_unavailable(commit)
    assert (called, read(database)) == ([], 0)


@each_driver
def test_long_statements_and_lock_waits_are_not_interrupted(database, direct, relay):
    slow = "SELECT 1 FROM pg_sleep(1.6)" if database.dialect == "postgresql" else "SELECT 1 + SLEEP(1.6)"
    fill_pools(database)
    connections = relay.accepted
    with ThreadPoolExecutor(1) as pool:
        with direct.write() as holder:
            holder.execute(ADD)
            waiter = pool.submit(add, database)
            assert read(database, slow) == 1
        waiter.result()
    assert read(database) == 2
    assert relay.accepted >= connections + 2, "the watchdog has not probed"


@each_driver
def test_the_locks_of_a_silent_client_are_released(database, direct, relay, monkeypatch):
    monkeypatch.setattr(server_sessions, "IDLE_TRANSACTION_TIMEOUT", 1)
    monkeypatch.setattr(server_sessions, "end_abandoned_blockers", lambda *_: 0)

    def hold():
        with database.write() as connection:
            connection.execute(ADD)
            relay.abandon()
            add(direct)

    assert_unavailable(hold)
    assert read(direct) == 1


@postgresql
def test_a_waiter_ends_a_silent_client_without_a_limit_as_behind_pgbouncer(database, direct, monkeypatch):
    monkeypatch.setattr(server_sessions, "IDLE_TRANSACTION_TIMEOUT", 0.3)
    monkeypatch.setattr(server_sessions, "limit_idle_transactions", lambda *_: None)

    def hold():
        with database.write() as connection:
            connection.execute(ADD)
            add(direct)

    assert_unavailable(hold)
    assert read(direct) == 1


@postgresql
def test_a_read_only_server_is_unavailable_and_keeps_no_connection(database, direct):
    def set_read_only(value):
        with direct.read() as connection:
            connection.execute(sa.text(f"ALTER DATABASE {direct.url.database} SET {setting} = {value}"))

    setting = "default_transaction_read_only"
    set_read_only("on")
    assert_unavailable(add, database)
    assert_unavailable(read, database)
    assert connectivity.probe(database) == server_sessions.READ_ONLY
    set_read_only("off")
    assert connectivity.probe(database) is None

    for lend in (database.write, database.read):  # a server that turns read-only under open connections
        with lend() as connection:
            connection.execute(sa.text(f"SET {setting} = on"))
    assert_unavailable(add, database)
    add(database)
    assert read(database, f"SHOW {setting}") == "off"
    read(database, f"SELECT set_config('{setting}', 'on', false)")
    assert [connectivity.probe(database), connectivity.probe(database)] == [server_sessions.READ_ONLY, None]


@each_driver
def test_a_write_that_is_refused_as_read_only_discards_the_connection(database):
    mode = "CHARACTERISTICS AS " if database.dialect == "postgresql" else ""
    with database.write() as connection:
        connection.execute(sa.text(f"SET SESSION {mode}TRANSACTION READ ONLY"))
    assert_unavailable(add, database)
    add(database)


@each_driver
def test_the_kernel_watches_each_connection(database):
    with database.read() as connection, watchdog.get_watched(connection.driver)._borrow_socket() as found:
        assert found.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert found.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 10_000


@each_driver
def test_a_connection_that_its_thread_leaves_unused_is_kept(database, relay):
    with database.write() as connection:
        connection.execute(ADD)
        connections = relay.accepted
        time.sleep(0.4)
    assert (relay.accepted, read(database)) == (connections, 1)


@pytest.mark.parametrize(("kind", "driver"), DRIVERS[:2])
def test_a_snapshot_of_another_services_database_notices_silence(database, relay):
    address = database.url.render_as_string(hide_password=False)
    with pytest.raises(connectivity.DatabaseUnreachable), external_database.open_snapshot(address) as connection:  # noqa: PT012
        relay.abandon()
        connection.execute(sa.text("SELECT n FROM counter"))


@postgresql
def test_requests_are_refused_while_commits_wait_for_a_standby(database, monkeypatch):
    fill_pools(database)
    with monkeypatch.context() as patch:
        patch.setattr(server_sessions, "find_stalled_commits", lambda *_: server_sessions.NO_STANDBY)
        assert_unavailable(read, database, "SELECT pg_sleep(60)")
        assert connectivity.probe(database) == server_sessions.NO_STANDBY
    wait_until(lambda: connectivity.probe(database) is None)


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({}, None),
        ({"read_only": "ON"}, server_sessions.READ_ONLY),
        ({"wsrep_ready": "OFF"}, server_sessions.NOT_READY),
        ({"wsrep_cluster_status": "non-Primary"}, server_sessions.NOT_READY),
        ({"wsrep_on": "OFF", "wsrep_ready": "OFF"}, None),
        ({"wsrep_local_state": "2"}, None),
        ({"wsrep_local_state": "2", "wsrep_local_recv_queue": "500"}, server_sessions.LAGGING),
    ],
)
def test_the_state_of_a_galera_node_decides_whether_it_is_used(changes, problem, monkeypatch):
    state = {"read_only": "OFF", "wsrep_on": "ON", "wsrep_ready": "ON", "wsrep_cluster_status": "Primary"}
    state |= {"wsrep_local_state": "4", "wsrep_local_recv_queue": "0"} | changes
    monkeypatch.setattr(server_sessions, "_query", lambda *_: state.items())
    assert server_sessions.find_problem(None, "mariadb") == problem
