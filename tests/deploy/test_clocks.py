"""Clock skew of ten minutes in either direction is logged, and no service is reported as down."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

import pytest

from tests.deploy.clock_offsets import FAKETIME, WITH_FAKETIME
from tests.deploy.load import Load
from tests.deploy.users_and_invariants import DeploymentUsers, clear, wait_until_consistent
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

OFF = {"api": -600, "placement": 600, "conductor": 600, "scheduler": -600, "agent": 600}
"""Seconds by kind of process; service_down_time is 60."""
SAID_WITHIN = 60.0


@pytest.fixture
def skewed(users: DeploymentUsers) -> Iterator[DeploymentUsers]:
    """The first process of each kind has a wrong clock; afterwards a right one."""
    if FAKETIME is None:
        pytest.skip("libfaketime is not installed")
    victims = {kind: users.made.processes[f"{kind}-1"] for kind in OFF}

    def restart(wrong: bool) -> None:
        for process in victims.values():
            process.terminate()
        for process in victims.values():
            process.ends()
        for kind, process in victims.items():
            lies = {**WITH_FAKETIME, "FAKETIME": f"{OFF[kind]:+}"}
            process.start(**lies if wrong else {})
        for process in victims.values():
            process.says("ready: ")

    restart(wrong=True)
    yield users
    restart(wrong=False)


def down(users: DeploymentUsers) -> list[dict[str, Any]]:
    """Services that are not up; asked twice, so that either API process answers."""
    found = [row for _ in range(2) for row in users.admin.get("/os-services")["services"]]
    return [row for row in found if row["state"] != "up"]


@pytest.mark.parametrize("users", ["mariadb"], indirect=True)
def test_clock_skew_is_logged_and_harmless(skewed: DeploymentUsers) -> None:
    wait_until(lambda: not down(skewed), SAID_WITHIN)
    for kind, seconds in OFF.items():
        log = skewed.made.directory / "log" / f"kilonova-{kind}.log"
        way = "ahead of" if seconds > 0 else "behind"
        wait_until(lambda log=log, way=way: f"seconds {way} the" in log.read_text(), SAID_WITHIN)
        line = next(line for line in log.read_text().splitlines() if f"seconds {way} the" in line)
        assert "The clock of this host is " in line
        assert 595 < float(line.split("this host is ")[1].split()[0]) < 605
    load = Load(skewed, 20)
    load.start()
    for _ in range(12):  # more than a beat
        assert down(skewed) == []
        time.sleep(1)
    load.end()
    wait_until_consistent(skewed)
    clear(skewed)
