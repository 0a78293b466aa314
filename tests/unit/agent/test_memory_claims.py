"""A hypervisor's per-guest memory overhead is reserved in Placement and enforced for concurrent builds."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from kilonova.agent import inventory
from kilonova.agent.memory_claims import MemoryClaims
from kilonova.agent.settings import AgentSettings
from kilonova.bus.guest import GuestSpec
from kilonova.conf.load import load
from kilonova.virt.driver import GuestFailed, HypervisorUnreachable
from kilonova.virt.host import HostState
from kilonova.virt.simulated.driver import SimulatedDriver

STATE = HostState(vcpus=1, memory_mb=1024, local_gb=10, overhead_mb=128, guest_overhead_mb=128)
SETTINGS = AgentSettings.from_conf(load([]))  # which reserve 512 MiB


class Emulator(SimulatedDriver):
    def state(self, host: str) -> HostState:
        return STATE


@pytest.fixture
def driver(tmp_path: Path) -> Iterator[Emulator]:
    with closing(Emulator(str(tmp_path / "guests.db"))) as made:
        yield made


def test_the_overhead_is_reserved_in_placement(driver: Emulator) -> None:
    provider = inventory.build_provider(
        driver.identity(driver.hosts()[0]), STATE, SETTINGS, frozenset(), disabled=False
    )
    assert provider.inventory["MEMORY_MB"]["reserved"] == 512 + 128


def test_of_guests_that_come_at_once_only_those_that_fit_are_made(driver: Emulator) -> None:
    claims, host = MemoryClaims(driver, SETTINGS), driver.hosts()[0]
    first, second = (GuestSpec(name, name, name, "project", "user", 1, 192, 1) for name in "ab")
    with claims.claim(host, first), pytest.raises(GuestFailed, match=r"320 MiB .* 192 are"), claims.claim(host, second):
        pass
    with claims.claim(host, second):
        driver.start(host, second)


def test_without_a_list_of_guests_one_that_fits_is_made_and_another_waits(driver, monkeypatch):
    monkeypatch.setattr(driver, "guests", Mock(side_effect=HypervisorUnreachable))
    claims, host = MemoryClaims(driver, SETTINGS), driver.hosts()[0]
    first, second = (GuestSpec(name, name, name, "project", "user", 1, 192, 1) for name in "ab")
    with claims.claim(host, first), pytest.raises(HypervisorUnreachable), claims.claim(host, second):
        pass
