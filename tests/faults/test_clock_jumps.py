"""Hosts stay up when the clock jumps by a day (laptop resume, NTP) or the process is suspended."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.deploy.clock_offsets import FAKETIME, WITH_FAKETIME
from tests.faults.load_during_fault import SECONDS
from tests.http.compute.cloud import ComputeClient
from tests.scenario.running_cloud import create, wait_for_status
from tests.upgrade.keep import people

pytestmark = pytest.mark.full

CONFIG = """
[DEFAULT]
report_interval = 5
service_down_time = 25
"""
DOWN_AFTER = 25


class FakeTimeCloud:
    """`kilonova up` with a clock that a test sets."""

    def __init__(self, place: Path) -> None:
        self._offset, self._state = place / "offset", place / "state"
        self.set("+0")
        (place / "kilonova.conf").write_text(CONFIG)
        lies = {
            **WITH_FAKETIME,
            "FAKETIME_TIMESTAMP_FILE": str(self._offset),
            "FAKETIME_NO_CACHE": "1",
        }
        command = [
            "up",
            "--state-dir",
            str(self._state),
            "--port",
            "0",
            "--hosts",
            "2",
            "--private-cidr",
            "127.100.0.0/16",
            "--config-file",
            str(place / "kilonova.conf"),
        ]
        self.process = subprocess.Popen(
            [sys.executable, "-m", "kilonova.cmd.main", *command],
            env=os.environ | lies,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.process.stdout is not None
        assert any(line.startswith("ready") for line in self.process.stdout)

    def set(self, offset: str) -> None:
        """Seconds that the clock is ahead of the right time, with a sign."""
        self._offset.write_text(f"{offset}\n")

    def login(self) -> ComputeClient:
        """A new token of demo's."""
        return people(self._state)[1]


@pytest.fixture
def jumping(tmp_path: Path) -> Iterator[FakeTimeCloud]:
    if FAKETIME is None:
        pytest.skip("libfaketime is not installed")
    made = FakeTimeCloud(tmp_path)
    yield made
    made.process.kill()  # libfaketime sometimes swallows a signal that is to be handled
    made.process.wait()


def test_servers_are_made_while_the_clock_jumps_by_a_day(jumping: FakeTimeCloud) -> None:
    made = [create(jumping.login(), networks="none")]
    for offset in ("+86400", "+0", "-86400"):
        jumping.set(offset)
        demo = jumping.login()
        made.append(create(demo, networks="none"))
        now = datetime.now(UTC) + timedelta(seconds=int(offset))
        shown = datetime.fromisoformat(demo.get(f"/servers/{made[-1]}")["server"]["created"])
        assert abs(now - shown) < timedelta(minutes=1)
        for server in made:
            wait_for_status(demo, server, "ACTIVE")
        services = jumping.login().get("/os-availability-zone")["availabilityZoneInfo"]
        assert all(zone["zoneState"]["available"] for zone in services)


@pytest.mark.skipif(SECONDS < DOWN_AFTER, reason="the process has to stand still for longer than service_down_time")
def test_hosts_are_up_at_once_after_the_process_stood_still(jumping: FakeTimeCloud) -> None:
    demo = jumping.login()
    jumping.process.send_signal(signal.SIGSTOP)
    time.sleep(DOWN_AFTER + 2)
    jumping.process.send_signal(signal.SIGCONT)
    wait_for_status(demo, create(demo, networks="none"), "ACTIVE")
