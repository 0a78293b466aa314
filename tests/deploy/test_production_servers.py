"""Kilonova on Galera, behind PgBouncer, on RabbitMQ 4, and on a MariaDB whose time zone has daylight saving time."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import kombu
import pymysql
import pytest
import sqlalchemy as sa

from kilonova.bus import notifications
from kilonova.bus.amqp import AmqpBus
from kilonova.conf.load import ConfigError, load
from kilonova.db import api_schema
from kilonova.sql import deadlocks, migrate
from kilonova.sql.engine import Database
from tests.deploy import own_servers
from tests.deploy.balancer import Balancer
from tests.deploy.clock_offsets import FAKETIME
from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.own_servers import mariadb_url, run_sql
from tests.deploy.temporary_databases import SERVERS, databases
from tests.deploy.users_and_invariants import FLAVOR, DeploymentUsers, clear, wait_until_consistent
from tests.rabbitmq import free_ports
from tests.support.doctor import assert_named, doctor

pytestmark = pytest.mark.full


@contextmanager
def cloud(kind: str, directory: Path, **options: Any) -> Iterator[DeploymentUsers]:
    with deployment(kind, directory, **options) as made:
        users = DeploymentUsers(made)
        users.settle_in(2 * HOSTS)
        yield users


def servers_come_and_go(users: DeploymentUsers, count: int = 40, *, patient: bool = False) -> None:
    """Four clients create servers at the same time, and delete them. patient: they obey Retry-After."""

    def send(method: str, path: str, body: Any = None) -> int:
        answer = users.demo.request(method, path, body)
        return send(method, path, body) if patient and "retry-after" in answer.headers else answer.status

    image = users.demo.get("/images", service="/image/v2")["images"][0]["id"]
    network = users.demo.get("/v2.0/networks?name=private", service="/networking")["networks"][0]["id"]
    body = {"server": {"name": "s", "flavorRef": FLAVOR["id"], "imageRef": image, "networks": [{"uuid": network}]}}
    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(lambda _: send("POST", "/servers", body), range(count))) == {202}
        wait_until_consistent(users)
        servers = users.servers()
        assert [server["status"] for server in servers] == ["ACTIVE"] * count
        assert set(pool.map(lambda server: send("DELETE", f"/servers/{server['id']}"), servers)) == {204}
    clear(users)


def test_galera_with_one_writer_serves_and_recovers_from_a_node_that_is_not_ready(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with own_servers.galera(tmp_path) as (writer, _):
        monkeypatch.setenv(SERVERS["mariadb"], mariadb_url(writer))
        with cloud("mariadb", tmp_path) as users:
            assert doctor(tmp_path, [users.made.config])["database api"]["result"] == "success"
            assert users.demo.status("GET", "/servers") == 200
            with pymysql.connect(host="127.0.0.1", port=writer, user="root") as administrator:
                administrator.query("SET GLOBAL wsrep_reject_queries = ALL")
                try:
                    answer = users.demo.request("GET", "/servers")
                finally:
                    administrator.query("SET GLOBAL wsrep_reject_queries = NONE")
            assert (answer.status, "retry-after" in answer.headers) == (503, True)
            servers_come_and_go(users)


def test_no_server_is_lost_or_doubled_while_two_nodes_of_galera_take_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with own_servers.galera(tmp_path) as nodes:
        for node in nodes:
            run_sql(mariadb_url(node), "SET GLOBAL wsrep_sync_wait = 7")
        balancer = Balancer(free_ports(1)[0], nodes)
        balancer.start()
        monkeypatch.setenv(SERVERS["mariadb"], mariadb_url(balancer.port))
        try:
            with cloud("mariadb", tmp_path) as users:
                assert_named(doctor(tmp_path, [users.made.config]), "database api", "warning", "[api_database]")
                servers_come_and_go(users, patient=True)
        finally:
            balancer.stop()
        counters = "SHOW STATUS WHERE variable_name IN ('wsrep_local_cert_failures', 'wsrep_local_bf_aborts')"
        assert sum(int(value) for node in nodes for _, value in run_sql(mariadb_url(node), counters)) > 0


def test_a_transaction_that_loses_to_another_node_of_galera_at_commit_is_repeated(tmp_path: Path) -> None:
    add, attempts = "UPDATE counters SET value = value + 1", []
    with own_servers.galera(tmp_path) as nodes:
        here, there = (mariadb_url(node, "test") for node in nodes)
        for node in nodes:
            run_sql(mariadb_url(node), "SET GLOBAL wsrep_sync_wait = 7")
        run_sql(here, "CREATE TABLE counters (id INT PRIMARY KEY, value INT)")
        run_sql(here, "INSERT INTO counters VALUES (1, 0)")
        database = Database(here)

        def work() -> None:
            with database.write() as connection:
                connection.execute(sa.text(add))
                attempts.append(1)
                if len(attempts) == 1:
                    run_sql(there, add)

        deadlocks.retry(work)
        database.dispose()
        assert (len(attempts), run_sql(there, "SELECT value FROM counters")) == (2, [(2,)])


@pytest.fixture
def pgbouncer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The tests' PostgreSQL is reached through PgBouncer."""
    server = os.environ.get(SERVERS["postgresql"]) or pytest.skip("there is no PostgreSQL")
    with own_servers.pgbouncer(tmp_path, server) as url:
        monkeypatch.setenv(SERVERS["postgresql"], f"{url}?prepare_threshold=none")
        yield


@pytest.mark.usefixtures("pgbouncer")
def test_servers_come_and_go_through_pgbouncer(tmp_path: Path) -> None:
    with cloud("postgresql", tmp_path) as users:
        servers_come_and_go(users)
        assert doctor(tmp_path, [users.made.config])["database api"]["result"] == "success"
        prepared = f"[api_database]\nconnection = {users.made.url('api').partition('?')[0]}"
        assert "prepare_threshold" in doctor(tmp_path, [users.made.config], prepared)["database api"]["details"]


@pytest.mark.usefixtures("pgbouncer")
def test_through_pgbouncer_one_process_at_a_time_creates_the_tables_and_no_lock_stays() -> None:
    locks = "SELECT 1 FROM pg_locks JOIN pg_database d ON d.oid = database WHERE datname = current_database()"
    with databases("postgresql", ("api",)) as url:
        opened = [Database(url("api")) for _ in range(6)]
        with ThreadPoolExecutor(len(opened)) as pool:
            list(pool.map(lambda one: migrate.prepare(one, api_schema.metadata, "kilonova.db.migrations.api"), opened))
        for database in opened:
            database.dispose()
        assert run_sql(url("api").partition("?")[0], f"{locks} AND locktype = 'advisory'") == []


@pytest.mark.parametrize("hour", [0, 1])
def test_the_clock_of_mariadb_is_right_in_the_hour_that_its_time_zone_has_twice(tmp_path: Path, hour: int) -> None:
    if FAKETIME is None:
        pytest.skip("libfaketime is not installed")
    moment = datetime(2026, 10, 25, hour, 10, tzinfo=UTC).timestamp()
    faked = {"LD_PRELOAD": str(FAKETIME), "FAKETIME": f"{int(moment - time.time()):+}"}
    with own_servers.mariadb(tmp_path, TZ="CET-1CEST,M3.5.0,M10.5.0/3", **faked) as port:
        database = Database(mariadb_url(port, "mysql"))
        for opened in (database.read, database.write):
            with opened() as connection:
                assert abs(connection.execute(sa.select(database.now())).scalar_one() / 1000 - moment) < 1800
        database.dispose()


@pytest.fixture(scope="module")
def rabbitmq_4(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with own_servers.rabbitmq_4(tmp_path_factory.mktemp("rabbitmq")) as url:
        yield url


def test_servers_come_and_go_on_rabbitmq_4_and_are_notified(rabbitmq_4: str, tmp_path: Path) -> None:
    more = "[oslo_messaging_notifications]\ndriver = messagingv2\n"
    with cloud("sqlite", tmp_path, transport_url=rabbitmq_4, more=more) as users:
        servers_come_and_go(users, 4)
    with kombu.Connection(rabbitmq_4.replace("rabbit", "amqp", 1)) as connection:
        assert connection.default_channel.queue_declare("notifications.info", passive=True).message_count >= 4


@pytest.mark.parametrize("option", ["rabbit_transient_quorum_queue", "rabbit_quorum_queue"])
def test_options_that_rabbitmq_4_refuses_are_named(rabbitmq_4: str, tmp_path: Path, option: str) -> None:
    file = tmp_path / "kilonova.conf"
    file.write_text(f"[oslo_messaging_rabbit]\n{option} = false\n[oslo_messaging_notifications]\ndriver = messagingv2")
    conf = load([file], {"transport_url": rabbitmq_4})
    with closing(AmqpBus(conf)) as bus:
        for start in (bus.connect, lambda: bus.serve("conductor", {})):
            with pytest.raises(ConfigError, match=f"set {option}"):
                start()
    checks = doctor(tmp_path, [file], f"[DEFAULT]\ntransport_url = {rabbitmq_4}\nstate_path = {tmp_path}")
    assert_named(checks, "broker", "failure", "[oslo_messaging_rabbit]")
    if option == "rabbit_quorum_queue":
        with pytest.raises(ConfigError, match=f"set {option}"):
            notifications.from_conf(conf).open_sender()
