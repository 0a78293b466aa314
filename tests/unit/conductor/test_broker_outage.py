"""Which hosts are up while the broker or the database loses their heartbeats, and afterwards."""

import threading
from unittest import mock

import psycopg
import pytest
import sqlalchemy as sa

from kilonova.bus import calls
from kilonova.conductor.broker_outage import BrokerOutageMonitor
from kilonova.core import clock
from kilonova.db.queries import agent_liveness, compute_nodes, hosts, services
from tests.unit.conductor.harness import ConductorHarness
from tests.workflows.harness import jumping_clock

pytestmark = pytest.mark.integration
DOWN_TIME, GRACE_PERIOD, CHECK = 6.0, 30.0, 1.0
HOSTS = set("abcdefghij")


class Cell:
    """A cell with one agent per host, and a broker whose calls block during an outage."""

    def __init__(self, cell, api):
        self.database, self.broker, self.probes = cell, threading.Event(), 0
        self.broker.set()
        self.probed = threading.Event()  # a probe has its own thread, for which nothing waits during an outage
        self.harness = ConductorHarness(cell, api)
        self.monitor = BrokerOutageMonitor(cell, self, DOWN_TIME, GRACE_PERIOD)
        wait = self.monitor._replied.wait
        self.monitor._replied.wait = lambda _seconds: wait(30 if self.broker.is_set() else 0)
        for host in HOSTS:
            self.harness.report(host, agent=host)

    def call(self, row, request):
        self.probes += 1
        self.probed.set()
        self.broker.wait()
        return self.harness.bus.call(row, request)

    def run(self, seconds, reporting=()):
        """Let time pass while these hosts send heartbeats. Returns the hosts that were up at each check."""
        up = HOSTS
        for _ in range(seconds):
            clock.sleep(CHECK)
            for host in reporting:
                self.harness.bus.call(calls.agent_beat, calls.AgentHeartbeat(host, 1, 1))
            up = up & self.list_up()
            self.monitor.check()
        return up

    def run_without_database(self, seconds, reporting=()):
        """Let time pass while the monitor's database fails. reporting: hosts that another conductor serves."""
        cause = psycopg.OperationalError("connection failed: Connection refused")
        refused = mock.Mock(side_effect=sa.exc.OperationalError(None, None, cause))
        with mock.patch.multiple(agent_liveness, get_latest_heartbeat=refused, presume_up_after_outage=refused):
            self.run(seconds, reporting)

    def list_up(self):
        now = clock.utcnow()
        with self.database.read() as connection:
            up = {row.host for row in services.list_services(connection) if row.is_up(now, DOWN_TIME)}
            nodes = compute_nodes.list_for_hosts(connection, sorted(HOSTS))
            assert up == {node.host for node in nodes if node.is_up(now, DOWN_TIME)}
            assert up == {host for host in HOSTS if hosts.find_agent(connection, host, DOWN_TIME).up}
        return up


@pytest.fixture
def made(cell, api):
    with jumping_clock():
        made = Cell(cell, api)
        yield made
        made.broker.set()
        made.monitor._probe.close(60)


def test_hosts_stay_up_during_an_outage_and_for_as_long_as_more_of_them_reconnect(made):
    assert made.run(7, HOSTS - {"a"}) == HOSTS - {"a"}
    assert made.probes == 0
    last_heartbeat = clock.utcnow()
    made.broker.clear()
    assert made.run(10) == HOSTS - {"a"}
    assert made.probed.wait(30)
    assert made.probes == 1
    with made.database.read() as connection:
        assert services.get_by_host(connection, ["b"])["b"].last_seen_up == last_heartbeat

    made.broker.set()
    for returned in ("c", "cd", "cde", "cdefghij"):  # b has died during the outage
        assert made.run(4, returned) == HOSTS - {"a"}
    made.run(4, "cdefghij")
    assert made.list_up() == HOSTS - {"a", "b"}


def test_an_outage_extends_the_down_time_by_at_most_the_grace_period(made):
    made.broker.clear()
    assert made.run(int(GRACE_PERIOD + DOWN_TIME)) == HOSTS
    assert made.run(1) == set()


def test_hosts_that_all_fall_silent_are_down_in_time_if_the_broker_works(made):
    assert made.run(int(DOWN_TIME)) == HOSTS
    assert made.run(1) == set()
    assert made.probes > 0


def test_a_conductor_that_alone_has_lost_the_broker_keeps_no_host_up(made):
    made.broker.clear()
    assert made.run(int(DOWN_TIME) + 1, HOSTS - {"a"}) == HOSTS - {"a"}


def test_hosts_that_were_up_before_an_outage_of_the_database_are_up_after_it(made):
    assert made.run(8, HOSTS - {"a"}) == HOSTS - {"a"}
    made.run_without_database(15)
    assert made.list_up() == set()
    made.monitor.check()
    assert made.run(int(DOWN_TIME), "cdefghij") == HOSTS - {"a"}
    assert made.run(1, "cdefghij") == HOSTS - {"a", "b"}


def test_a_conductor_that_alone_has_lost_the_database_revives_no_host(made):
    made.run_without_database(5, HOSTS)
    made.run_without_database(10, HOSTS - {"a"})
    made.monitor.check()
    assert made.list_up() == HOSTS - {"a"}
