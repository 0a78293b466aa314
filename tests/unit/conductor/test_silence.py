"""Which hosts a conductor takes for silent, and when it blames the network, the control plane or its own clock."""

from datetime import timedelta

import pytest

from kilonova.conductor.ha.settings import MonitorSettings
from kilonova.conductor.ha.silence import Silence
from kilonova.core import clock
from kilonova.db.queries.host_recoveries import Heartbeat
from tests.support.clock import AdjustableClock


class Cell:
    """Hosts 0, 1, … that send a heartbeat for each reading, unless they are in `dead`."""

    def __init__(self, time, hosts, **settings):
        self.time, self.silence, self.dead, self.skew = time, Silence(MonitorSettings(**settings)), set(), timedelta()
        self.beats = dict.fromkeys(range(hosts))
        self.run(2)

    def run(self, seconds):
        for _ in range(seconds // 2):
            self.time.sleep(2)
            now = clock.utcnow() + self.skew
            self.beats |= {host: Heartbeat(str(host), now, 1, now, None) for host in self.beats.keys() - self.dead}
            self.silence = self.silence.advance(list(self.beats.values()))
        return [
            host for host in self.beats if self.silence.is_silent(str(host)) and not self.silence.find_outage(str(host))
        ]


@pytest.fixture
def time():
    with clock.use(jumping := AdjustableClock()):
        yield jumping


@pytest.mark.parametrize(
    ("hosts", "dead", "percent", "fenced"),
    [
        (2, 1, 30, 1),
        (10, 1, 0, 1),
        (10, 3, 30, 3),
        (10, 4, 30, 0),
        (10, 2, 0, 0),
        (10, 9, 100, 9),
        (10, 10, 100, 0),
        (1, 1, 100, 0),
    ],
)
def test_hosts_are_silent_after_the_down_time_unless_too_many_are(time, hosts, dead, percent, fenced):
    cell = Cell(time, hosts, max_silent_percent=percent)
    cell.dead = set(range(dead))
    assert cell.run(58) == []
    assert len(cell.run(2)) == fenced


def test_the_first_host_of_a_rack_is_not_fenced_before_the_others_are_down_too(time):
    cell = Cell(time, 10)
    for host in range(4):
        cell.dead.add(host)
        cell.run(8)
    assert [cell.run(2) for _ in range(50)] == [[]] * 50


def test_the_last_host_gets_the_down_time_to_return_after_an_outage(time):
    cell = Cell(time, 10)
    cell.dead = set(range(10))
    cell.run(200)
    cell.dead = {0}
    assert (cell.run(58), cell.run(2)) == ([], [0])


def test_hosts_that_died_long_ago_do_not_block_a_recovery(time):
    cell = Cell(time, 10)
    cell.dead = set(range(5))
    cell.run(300)
    cell.dead.add(5)
    assert cell.run(60) == [5]


@pytest.mark.parametrize("hours", [-5, 5])
def test_heartbeats_that_another_clock_has_stamped_count(time, hours):
    cell = Cell(time, 3)
    cell.skew = timedelta(hours=hours)
    assert cell.run(200) == []


@pytest.mark.parametrize("fault", ["jump forward", "jump back", "stall"])
def test_a_fault_of_the_conductor_restarts_the_down_time(time, fault):
    cell = Cell(time, 4)
    cell.dead = {0}
    cell.run(56)
    if fault == "stall":
        time.sleep(30)
    else:
        time.start += timedelta(seconds=3600 if fault == "jump forward" else -3600)
    assert not cell.silence.is_fresh
    assert (cell.run(60), cell.run(2)) == ([], [0])
