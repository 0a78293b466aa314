"""The agent's limit of disks for a guest that exists."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from kilonova.agent.guest_checks import check_attach
from kilonova.agent.settings import AgentSettings
from kilonova.bus.guest import Disk, GuestSpec
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.simulated.driver import SimulatedDriver


def test_a_full_guest_takes_no_other_volume_but_an_attach_can_be_repeated(tmp_path: Path) -> None:
    attached, other = Disk(volume_id="attached"), Disk(volume_id="other")
    guest = GuestSpec("uuid", "name", "hostname", "project", "user", 1, 64, 1, disks=(Disk("image"), attached))
    with closing(SimulatedDriver(str(tmp_path / "guests.db"), 1)) as driver:
        driver.start("sim-0001", guest)
        for limit, disk in ((2, attached), (3, other), (-1, other)):
            check_attach(driver, AgentSettings(max_disk_devices_to_attach=limit), "sim-0001", "uuid", disk)
        with pytest.raises(GuestUnharmed, match=r"disk devices \(2\)"):
            check_attach(driver, AgentSettings(max_disk_devices_to_attach=2), "sim-0001", "uuid", other)
