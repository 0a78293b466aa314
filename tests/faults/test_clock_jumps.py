"""Hosts stay up when the clock jumps by a day (laptop resume, NTP) or the process is suspended."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.deploy.clock_offsets import FAKETIME, WITH_FAKETIME
from tests.faults.load_during_fault import SECONDS
from tests.support.cloud_process import NETWORKS, CloudProcess, up
from tests.support.resources import create, wait_for_status

pytestmark = pytest.mark.full

CONFIG = """
[DEFAULT]
report_interval = 5
service_down_time = 25
"""
DOWN_AFTER = 25


@pytest.fixture
def jumping(tmp_path: Path) -> Iterator[CloudProcess]:
    """A cloud whose clock is ahead by the seconds in the file `offset`."""
    if FAKETIME is None:
        pytest.skip("libfaketime is not installed")
    (tmp_path / "offset").write_text("+0\n")
    (tmp_path / "kilonova.conf").write_text(CONFIG)
    faked = WITH_FAKETIME | {"FAKETIME_TIMESTAMP_FILE": str(tmp_path / "offset"), "FAKETIME_NO_CACHE": "1"}
    options = ("--hosts", "2", *NETWORKS, "--config-file", str(tmp_path / "kilonova.conf"))
    # libfaketime sometimes swallows a signal that is to be handled
    with up(tmp_path / "state", *options, end=signal.SIGKILL, env=os.environ | faked) as cloud:
        yield cloud


def test_servers_are_made_while_the_clock_jumps_by_a_day(jumping: CloudProcess, tmp_path: Path) -> None:
    made = [create(jumping.login("demo"), networks="none")]
    for offset in ("+86400", "+0", "-86400"):
        (tmp_path / "offset").write_text(f"{offset}\n")
        demo = jumping.login("demo")
        made.append(create(demo, networks="none"))
        now = datetime.now(UTC) + timedelta(seconds=int(offset))
        shown = datetime.fromisoformat(demo.get(f"/servers/{made[-1]}")["server"]["created"])
        assert abs(now - shown) < timedelta(minutes=1)
        for server in made:
            wait_for_status(demo, server, "ACTIVE")
        services = jumping.login("demo").get("/os-availability-zone")["availabilityZoneInfo"]
        assert all(zone["zoneState"]["available"] for zone in services)


@pytest.mark.skipif(SECONDS < DOWN_AFTER, reason="the process has to stand still for longer than service_down_time")
def test_hosts_are_up_at_once_after_the_process_stood_still(jumping: CloudProcess) -> None:
    demo = jumping.login("demo")
    jumping.process.send_signal(signal.SIGSTOP)
    time.sleep(DOWN_AFTER + 2)
    jumping.process.send_signal(signal.SIGCONT)
    wait_for_status(demo, create(demo, networks="none"), "ACTIVE")
