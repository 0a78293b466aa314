"""The options of mediated devices, the providers that they give, and the choice of a guest's devices."""

import pytest

from kilonova.agent import mdev_claims
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.resource_tracker import ResourceTracker
from kilonova.agent.settings import AgentSettings
from kilonova.conf.load import ConfigError, load
from kilonova.conf.review import review
from kilonova.core import ids
from kilonova.core.pci.mdev import MdevCapacity, MdevType, MediatedDevice, list_offered
from kilonova.virt.host import HostState
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.hardware import Hardware
from kilonova.virt.simulated.settings import SimulatedSettings
from tests.support.waiting import wait_until

FIRST, SECOND, THIRD = "0000:80:00.0", "0000:81:00.0", "0000:82:00.0"
ENABLED = "[devices]\nenabled_mdev_types = a-1, B\n"


def read(tmp_path, text):
    (path := tmp_path / "nova.conf").write_text(text)
    return AgentSettings.from_conf(load([str(path)])).mdev_types


def test_each_type_has_a_group_under_its_present_or_its_former_name(tmp_path):
    text = "[vgpu_a-1]\ndevice_addresses = 0000:8A:00.0\n[mdev_B]\nmdev_class = CUSTOM_B\nmax_instances = 3"
    assert read(tmp_path, ENABLED + text) == (MdevType("a-1", ("0000:8a:00.0",)), MdevType("B", (), "CUSTOM_B", 3))


def test_the_review_of_a_file_knows_the_groups_of_enabled_types(tmp_path):
    groups = "[mdev_a-1]\nmax_instances = 1\nmax_instance = 1\n[mdev_B]\nmdev_class = VGPU\n[mdev_c]\nmax_instances = 1"
    (path := tmp_path / "nova.conf").write_text(ENABLED + groups)
    results = [finding.result for finding in review(load([str(path)], warn=False), ["agent"]).findings]
    assert results == ["applied", "applied", "unknown", "applied", "harmless"]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("[mdev_B]\nmdev_class = FPGA", r"^\[mdev_B\] mdev_class cannot be used: Value 'FPGA' doesn't match"),
        ("[mdev_B]\nmax_instances = 0", r"^\[mdev_B\] max_instances cannot be used: Should be greater"),
        ("[mdev_B]\ndevice_addresses = 84:00", "device_addresses has '84:00'"),
        (f"[mdev_B]\ndevice_addresses = {FIRST}\n[mdev_a-1]\ndevice_addresses = {FIRST}", "of several types"),
    ],
)
def test_an_invalid_group_stops_the_agent(tmp_path, text, words):
    with pytest.raises(ConfigError, match=words):
        read(tmp_path, ENABLED + text)


def test_max_instances_leaves_out_whole_parents_but_none_with_existing_devices():
    capacities = [MdevCapacity(FIRST, "a", 1), MdevCapacity(SECOND, "a", 1), MdevCapacity(THIRD, "a", 0, ("x",))]
    offered = list_offered([*capacities, MdevCapacity(FIRST, "b", 9)], [MdevType("a", max_instances=2), MdevType("b")])
    assert [capacity.parent for capacity, _ in offered] == [THIRD, FIRST]


def test_a_guest_gets_the_free_existing_devices_first_and_never_more_than_the_parent_has():
    state, types = HostState(1, 1, 1, mdevs=(MdevCapacity(FIRST, "a", 1, ("used", "free")),)), [MdevType("a")]
    held = [MediatedDevice("used", FIRST, "a")]
    existing, new = mdev_claims.choose(state, types, {FIRST: 2}, held)
    assert (existing, ids.is_uuid_like(new.uuid)) == (MediatedDevice("free", FIRST, "a"), True)
    assert mdev_claims.choose(state, types, {FIRST: 3}, held) is None
    assert mdev_claims.choose(state, types, {SECOND: 1}, held) is None


def test_a_provider_that_nova_has_made_is_kept_and_one_that_is_no_longer_offered_is_deleted(placement, tmp_path):
    hosts = SimulatedSettings(hardware=Hardware(devices=(("vgpu", 1),)))
    driver, state = SimulatedDriver(str(tmp_path / "guests.db"), settings=hosts), AgentState(tmp_path)
    root, of_nova, name = driver.identity("sim-0001").uuid, ids.new_uuid(), "sim-0001_pci_0000_80_00_0"
    placement.ensure_provider(root, "sim-0001")
    placement.ensure_provider(of_nova, name, root)
    placement.ensure_provider(ids.new_uuid(), "sim-0001_FPGA", root)

    def sync(*types):
        tracker = ResourceTracker(placement, driver, state, AgentSettings(mdev_types=types))
        tracker.start(["sim-0001"])
        wait_until(lambda: tracker.idle)

    for resource_class in ("VGPU", "CUSTOM_OTHER"):
        sync(MdevType("nvidia-233", mdev_class=resource_class))
        assert (placement.named(name)["uuid"], list(placement.named(name)["inventory"])) == (of_nova, [resource_class])
    sync()
    assert [row["name"] for row in placement.list_providers()] == ["sim-0001", "sim-0001_FPGA"]
