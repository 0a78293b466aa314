from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.agent.persistent_state import AgentState
from kilonova.agent.resource_tracker import FIRST_BATCH_SIZE, ResourceTracker
from kilonova.agent.settings import AgentSettings
from kilonova.core import ids
from kilonova.core.errors import Unavailable
from kilonova.core.pci.placement import provider_uuid
from kilonova.virt.simulated.driver import SimulatedDriver
from tests.support.waiting import advance, wait_until
from tests.unit.agent.fakes import Placement


class TrackerHarness:
    def __init__(self, placement: Placement, directory: Path, hosts: int = 3, settings=None) -> None:
        directory.mkdir(exist_ok=True)
        self.placement = placement
        self.driver = SimulatedDriver(str(directory / "guests.db"), hosts=hosts)
        self.tracker = ResourceTracker(placement, self.driver, AgentState(directory), settings or AgentSettings())
        self.hosts = list(self.driver.hosts())

    def settle(self) -> None:
        wait_until(lambda: self.tracker.idle)

    def start(self) -> None:
        self.tracker.start(self.hosts)
        wait_until(self.tracker.first_done.is_set)
        self.tracker.update(self.hosts)
        self.settle()


@pytest.fixture
def rig(placement: Placement, directory: Path) -> Iterator[TrackerHarness]:
    made = TrackerHarness(placement, directory)
    yield made
    made.tracker.stop()


def test_new_hosts_get_a_provider_with_inventory_and_traits(rig: TrackerHarness) -> None:
    rig.start()
    row = rig.placement.named("sim-0002")
    assert row["uuid"] == rig.driver.identity("sim-0002").uuid
    assert row["inventory"]["VCPU"]["total"] == 32
    assert {"COMPUTE_NODE", "OWNER_NOVA", "COMPUTE_VOLUME_ATTACH"} <= set(row["traits"])
    assert len(rig.placement.providers) == 3
    assert rig.placement.lists == 0


def test_after_a_restart_one_list_is_read_and_nothing_is_sent(
    rig: TrackerHarness, placement: Placement, directory: Path
) -> None:
    rig.start()
    placement.writes.clear()
    again = TrackerHarness(placement, directory)
    again.start()
    assert placement.writes == []


def test_many_hosts_are_compared_with_one_list(placement: Placement, directory: Path) -> None:
    TrackerHarness(placement, directory, 30).start()
    again = TrackerHarness(placement, directory, 30)
    again.start()
    assert placement.lists == 1


def test_after_a_restart_what_placement_lost_is_made_again(
    rig: TrackerHarness, placement: Placement, directory: Path
) -> None:
    rig.start()
    del placement.providers[rig.driver.identity("sim-0003").uuid]
    placement.writes.clear()
    TrackerHarness(placement, directory).start()
    assert {name for _, name in placement.writes} == {"sim-0003"}
    assert placement.named("sim-0003")["inventory"]["DISK_GB"]["total"] == 4096


def test_a_disabled_host_gets_the_trait_and_loses_it_again(rig: TrackerHarness) -> None:
    rig.start()
    for disabled in (["sim-0002"], []):
        rig.placement.writes.clear()
        rig.tracker.set_disabled(rig.hosts, disabled)
        rig.settle()
        assert ("COMPUTE_STATUS_DISABLED" in rig.placement.named("sim-0002")["traits"]) is bool(disabled)
        assert rig.placement.writes == [("traits", "sim-0002")]


def test_hosts_not_asked_about_keep_their_status(rig: TrackerHarness) -> None:
    rig.start()
    rig.tracker.set_disabled(rig.hosts, ["sim-0002"])
    rig.tracker.set_disabled(["sim-0001"], [])
    rig.settle()
    assert "COMPUTE_STATUS_DISABLED" in rig.placement.named("sim-0002")["traits"]


def test_what_others_set_on_a_provider_stays(rig: TrackerHarness) -> None:
    rig.start()
    row = rig.placement.named("sim-0001")
    row["traits"].append("CUSTOM_FAST")
    row["inventory"]["CUSTOM_GPU"] = {"total": 1}
    row["inventory"]["VCPU"]["allocation_ratio"] = 9.0
    rig.tracker.set_disabled(rig.hosts, ["sim-0001"])
    rig.settle()
    assert {"CUSTOM_FAST", "COMPUTE_STATUS_DISABLED"} <= set(row["traits"])
    assert row["inventory"]["CUSTOM_GPU"] == {"total": 1}
    assert row["inventory"]["VCPU"]["allocation_ratio"] == 9.0


def test_a_provider_changed_by_somebody_else_meanwhile_is_read_again(rig: TrackerHarness) -> None:
    times = iter((True, True, False, False, False, False, False, False, False))

    def meddle(row: dict[str, Any]) -> None:
        row["generation"] += next(times)

    rig.hosts = rig.hosts[:1]
    rig.placement.meddle = meddle
    rig.start()
    assert "COMPUTE_NODE" in rig.placement.named("sim-0001")["traits"]


def test_placement_may_come_later(rig: TrackerHarness) -> None:
    rig.placement.down = True
    rig.tracker.start(rig.hosts)
    advance(60)
    assert not rig.tracker.first_done.is_set()
    rig.placement.down = False
    wait_until(rig.tracker.first_done.is_set)
    rig.settle()
    assert len(rig.placement.providers) == 3


def test_a_name_taken_by_another_provider_holds_up_nobody(rig: TrackerHarness) -> None:
    rig.placement.providers["x"] = {"uuid": "x", "name": "sim-0001", "generation": 0, "inventory": {}, "traits": []}
    rig.start()
    assert {row["name"] for row in rig.placement.providers.values()} == set(rig.hosts)
    del rig.placement.providers["x"]
    rig.tracker.update(rig.hosts)
    rig.settle()
    assert rig.placement.named("sim-0001")["traits"]


def test_the_first_hosts_are_done_first(placement: Placement, directory: Path) -> None:
    rig = TrackerHarness(placement, directory, FIRST_BATCH_SIZE + 20)
    rig.start()
    made = [name for part, name in placement.writes if part == "provider"]
    assert set(made[:FIRST_BATCH_SIZE]) == set(rig.hosts[:FIRST_BATCH_SIZE])
    assert len(made) == FIRST_BATCH_SIZE + 20


def test_no_thread_stays_when_there_is_nothing_to_do(rig: TrackerHarness) -> None:
    rig.start()
    wait_until(lambda: not rig.tracker._workers)


@pytest.mark.parametrize("report_only", [False, True])
def test_only_the_agents_own_providers_of_cards_are_deleted(placement, directory, report_only):
    rig = TrackerHarness(placement, directory, 1, AgentSettings(report_in_placement=True, report_only=report_only))
    root = rig.driver.identity("sim-0001").uuid
    ours, foreign = provider_uuid(root, "0000:8a:00.0"), ids.new_uuid()
    placement.ensure_provider(ours, "sim-0001_0000:8A:00.0", root)
    placement.ensure_provider(foreign, "sim-0001_0000:8B:00.0", root)
    try:
        rig.start()
    finally:
        rig.tracker.stop()
    assert (ours in placement.providers, foreign in placement.providers) == (report_only, True)


@pytest.mark.parametrize("refusal", [None, False, Unavailable("timeout")], ids=["accepted", "refused", "unreachable"])
def test_many_new_hosts_are_created_together_or_else_one_by_one(placement: Placement, directory: Path, refusal) -> None:
    reference = TrackerHarness(Placement(), directory.with_name("reference"), 1)
    reference.start()
    placement.batch_refusal = refusal
    rig = TrackerHarness(placement, directory, 105)
    rig.start()
    expected = reference.placement.named("sim-0001")
    assert len(placement.providers) == 105
    for row in placement.providers.values():
        assert (row["inventory"], row["traits"]) == (expected["inventory"], expected["traits"])
    if not isinstance(refusal, Exception):
        assert placement.batches in ((5,) if refusal is None else (1, 2))  # each of two threads may try once
    placement.writes.clear()
    TrackerHarness(placement, directory, 105).start()
    assert placement.writes == []
