from __future__ import annotations

import sqlite3
import stat
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from kilonova.bus.guest import Disk, FixedIp, GuestSpec, Image, Share, Vif
from kilonova.core import clock, ids, states
from kilonova.virt import conformance
from kilonova.virt import driver as protocols
from kilonova.virt.conformance import DriverHarness, Rule
from kilonova.virt.driver import (
    Console,
    GuestAborted,
    GuestFailed,
    GuestState,
    GuestUnharmed,
    HostUnknown,
    ImageData,
    NotInDriver,
    ShareFailed,
    need,
)
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.faults import FaultInvalid, parse
from kilonova.virt.simulated.hardware import HardwareInvalid
from kilonova.virt.simulated.settings import Delays, SimulatedSettings, Sizes, generate_host_names
from kilonova.virt.simulated.store import GuestStore, Incident
from tests.unit.virt.guest_specs import guest

pytestmark = pytest.mark.slow(sample=2)
HOST = "sim-0001"
VIF = Vif("port-1", "fa:16:3e:00:00:01", fixed_ips=(FixedIp("10.0.0.7"),))


class Images(dict[str, bytes]):
    """An in-memory source of images and config drives for a driver."""

    def image(self, image: str) -> ImageData:
        return ImageData("raw", "bare", len(self[image]), None, iter((self[image],)))

    def upload(self, image: str, data: ImageData) -> None:
        self.setdefault(image, b"".join(data.pieces))

    def config_drive(self, guest: GuestSpec) -> dict[str, bytes]:
        return {}


@pytest.fixture
def driver(tmp_path: Path) -> Iterator[SimulatedDriver]:
    made = SimulatedDriver(str(tmp_path / "guests.db"), hosts=2, sources=Images())
    yield made
    made.close()


def broken(tmp_path: Path, *faults: str) -> SimulatedDriver:
    settings = SimulatedSettings(hosts=2, faults=tuple(parse(text) for text in faults))
    return SimulatedDriver(str(tmp_path / "guests.db"), settings=settings)


@pytest.fixture
def harness(driver: SimulatedDriver, tmp_path: Path) -> DriverHarness:
    path = str(tmp_path / "guests.db")

    def shut_down(server: str) -> None:
        store = GuestStore(path)  # as another process has it
        store.add_incident(Incident(server, states.SHUTDOWN, "shut down by the guest"))
        store.close()

    return DriverHarness(
        driver,
        HOST,
        lambda: guest(image=Image("", {"hw_qemu_guest_agent": "yes"})),
        reopen=lambda: SimulatedDriver(path, hosts=2),
        disk=Disk(volume_id="v1", size=3),
        moved_disk=Disk(volume_id="v1", size=3, connection={"data": {"name": "elsewhere"}}),
        vif=VIF,
        share=Share("share-1", "data", "NFS", "10.0.0.1:/data"),
        empty_image=ids.new_uuid,
        rescue_image=Image("image-1"),
        pinned=guest(numa_topology="0:2", pci_devices=("0000:80:00.0",)),
        shut_down=shut_down,
        peer=(driver, "sim-0002"),
    )


@pytest.mark.integration
@pytest.mark.parametrize(
    "rule", [one for one in conformance.RULES if one.protocol != protocols.Health], ids=lambda rule: rule.name
)
def test_the_simulated_driver_keeps_the_rules_of_drivers(rule: Rule, harness: DriverHarness) -> None:
    rule.check(harness)


@pytest.mark.parametrize(
    ("method", "rule"),
    [
        ("start", "a_start_repeated_changes_nothing"),
        ("remove", "removing_what_is_not_there_is_done"),
        ("attach", "disks_are_attached_and_detached_once"),
        ("rescue", "a_guest_is_rescued_and_comes_back"),
        ("set_password", "only_a_running_guest_changes_its_password"),
        ("crash_dump", "only_a_running_guest_writes_a_crash_dump"),
    ],
)
def test_a_driver_that_does_nothing_breaks_the_rules(
    method: str, rule: str, harness: DriverHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = GuestState("", "", states.NOSTATE)
    monkeypatch.setattr(SimulatedDriver, method, lambda *_, **__: state)
    with pytest.raises(AssertionError):
        next(one for one in conformance.RULES if one.name == rule).check(harness)


def test_a_protocol_that_a_driver_leaves_out_is_unsupported() -> None:
    class Bare:
        name, quick = "bare", True

        def capabilities(self) -> frozenset[str]:
            return frozenset()

        def close(self) -> None: ...

    with pytest.raises(NotInDriver, match="bare driver does not offer console") as caught:
        need(Bare(), Console)
    assert caught.value.status == 501


def test_hosts_keep_their_names_and_uuids_when_their_number_grows(tmp_path: Path) -> None:
    few, many = (SimulatedDriver(str(tmp_path / f"{count}.db"), hosts=count) for count in (2, 12000))
    assert list(few.hosts()) == ["sim-0001", "sim-0002"] == list(many.hosts())[:2]
    assert many.hosts()[-1] == "sim-12000"
    first, second = few.identity(HOST), many.identity(HOST)
    assert replace(first, booted_at=second.booted_at) == second  # a second may have passed between the two starts
    assert len({many.identity(host).uuid for host in many.hosts()}) == 12000


def test_a_default_host_holds_ten_of_the_largest_flavor(driver: SimulatedDriver) -> None:
    facts = driver.state(HOST)
    assert facts.vcpus * 4.0 >= 10 * 8
    assert facts.memory_mb - 512 >= 10 * 16384
    assert facts.local_gb >= 10 * 160


def test_a_host_that_is_not_served_is_refused_by_every_command(driver: SimulatedDriver) -> None:
    for command in (
        lambda: driver.start("elsewhere", guest()),
        lambda: driver.remove("elsewhere", "x", ()),
        lambda: driver.power("elsewhere", "x", "running", 60),
        lambda: driver.attach("elsewhere", "x", VIF),
        lambda: driver.rescue("elsewhere", guest(), Image(), None, None),
        lambda: driver.console_output("elsewhere", "x"),
    ):
        with pytest.raises(HostUnknown):
            command()


def test_one_server_may_have_a_guest_on_two_hosts(driver: SimulatedDriver) -> None:
    spec = guest()
    for host in driver.hosts():
        driver.start(host, spec)
    driver.remove("sim-0001", spec.uuid, ())
    assert len(driver.guests("sim-0002")) == 1


def test_usage_sums_guests_with_all_their_local_disk(driver: SimulatedDriver) -> None:
    driver.start(HOST, guest(ephemeral_gb=5, swap_mb=1))
    driver.start(HOST, guest())
    used = driver.usage(driver.hosts())
    assert list(used) == [HOST]
    assert (used[HOST].guests, used[HOST].vcpus, used[HOST].memory_mb, used[HOST].disk_gb) == (2, 4, 2048, 26)


def test_disks_and_interfaces_are_attached_once_and_detached(driver: SimulatedDriver) -> None:
    spec = guest()
    driver.start(HOST, spec)
    for _ in range(2):
        driver.attach(HOST, spec.uuid, Disk(volume_id="v1", size=3))
        driver.attach(HOST, spec.uuid, VIF)
    log = driver.console_output(HOST, spec.uuid)
    assert log.count(f"{3 * 2097152} 512-byte") == 1
    assert log.count("10.0.0.7") == 1
    for _ in range(2):
        driver.detach(HOST, spec.uuid, Disk(volume_id="v1"), 5)
        driver.detach(HOST, spec.uuid, Vif("port-1"), 5)
    log = driver.console_output(HOST, spec.uuid)
    assert f"{3 * 2097152} 512-byte" not in log
    assert "10.0.0.7" not in log


def test_the_console_tells_name_address_and_the_number_of_the_boot(driver: SimulatedDriver) -> None:
    spec = guest(vifs=(VIF,), key_data="ssh-ed25519 AAAA")
    driver.start(HOST, spec)
    driver.remove(HOST, spec.uuid, (), keep="all")
    driver.start(HOST, spec)
    log = driver.console_output(HOST, spec.uuid)
    for words in ("web login:", "10.0.0.7", VIF.mac, spec.uuid, "boot 2 at", "1 key installed", "Allowing 2 CPUs"):
        assert words in log


def test_passwords_are_not_kept_and_the_file_is_private(tmp_path: Path) -> None:
    path = tmp_path / "guests.db"
    driver = SimulatedDriver(str(path), hosts=1)
    driver.start(HOST, guest(admin_password="do-not-keep-me"))
    driver.close()
    assert b"do-not-keep-me" not in sqlite3.connect(path).execute("SELECT spec FROM guests").fetchone()[0]
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_a_fault_fails_the_configured_call_and_leaves_nothing(tmp_path: Path) -> None:
    driver = broken(tmp_path, "spawn@2-3")
    outcomes = []
    for _ in range(4):
        try:
            driver.start(HOST, guest())
            outcomes.append("ok")
        except GuestFailed:
            outcomes.append("failed")
    assert outcomes == ["ok", "failed", "failed", "ok"]
    assert driver.usage([HOST])[HOST].guests == 2


def test_a_fault_may_be_for_one_host_and_may_be_final(tmp_path: Path) -> None:
    driver = broken(tmp_path, "spawn@1:sim-0002!")
    driver.start("sim-0001", guest())
    with pytest.raises(GuestAborted):
        driver.start("sim-0002", guest())


def test_a_fault_for_an_unknown_host_causes_a_warning(tmp_path: Path, caplog) -> None:
    broken(tmp_path, "spawn@1:sim-0002")
    assert not caplog.records
    broken(tmp_path, "spawn@1:sim-2")
    assert "does not have: sim-2" in caplog.text


def test_a_fault_may_leave_the_guest_unharmed(tmp_path: Path) -> None:
    driver, spec = broken(tmp_path, "power@1~"), guest()
    driver.start(HOST, spec)
    with pytest.raises(GuestUnharmed):
        driver.power(HOST, spec.uuid, "suspended", 60)
    assert driver.guest(HOST, spec.uuid).power_state == states.RUNNING


def test_a_rescued_guest_says_so_on_its_console(driver: SimulatedDriver) -> None:
    spec = guest()
    driver.start(HOST, spec)
    driver.rescue(HOST, spec, Image("image-9"), None, None)
    assert "started from image image-9" in driver.console_output(HOST, spec.uuid)
    driver.unrescue(HOST, spec)
    assert "image-9" not in driver.console_output(HOST, spec.uuid)


def test_a_soft_reboot_that_a_hard_one_has_overtaken_does_not_reboot_again(tmp_path: Path) -> None:
    settings, spec = SimulatedSettings(delays=Delays(power=1)), guest()
    driver = SimulatedDriver(str(tmp_path / "guests.db"), settings=settings)

    class Overtaking(clock.SystemClock):
        def sleep(self, seconds: float) -> None:
            driver.remove(HOST, spec.uuid, (), keep="all")
            driver.start(HOST, spec)

    driver.start(HOST, spec)
    with clock.use(Overtaking()):
        driver.power(HOST, spec.uuid, "reboot-soft", 60)
    assert "boot 2 at" in driver.console_output(HOST, spec.uuid)


@pytest.mark.parametrize("text", ["", "spawn", "spawn@", "spawn@x", "fly@1", "spawn@1-", "spawn@1:"])
def test_a_fault_that_cannot_be_read_is_refused(text: str) -> None:
    with pytest.raises(FaultInvalid):
        parse(text)


def test_a_delay_is_taken_from_the_clock_and_makes_the_driver_slow(tmp_path: Path) -> None:
    class Counting(clock.SystemClock):
        slept = 0.0

        def sleep(self, seconds: float) -> None:
            self.slept += seconds

    counting = Counting()
    with clock.use(counting):
        settings = SimulatedSettings(delays=Delays(spawn=2.5), sizes=Sizes(1, 1, 1))
        driver = SimulatedDriver(str(tmp_path / "guests.db"), settings=settings)
        driver.start(HOST, guest())
    assert counting.slept == 2.5
    assert not driver.quick
    assert SimulatedDriver(str(tmp_path / "other.db"), hosts=1).quick


def test_a_guest_from_a_snapshot_goes_on_counting_the_boots_of_the_disk(driver: SimulatedDriver) -> None:
    first, second = guest(), guest(image=Image("snapshot", {"base_image_ref": "cirros"}))
    driver.start(HOST, first)
    driver.snapshot(HOST, first.uuid, "snapshot")
    driver.start(HOST, second)
    assert "boot 2 at" in driver.console_output(HOST, second.uuid)


def test_capabilities_are_standard_traits(driver: SimulatedDriver) -> None:
    import os_traits

    assert driver.capabilities() <= set(os_traits.get_traits("COMPUTE_"))


def test_names_have_at_least_four_digits() -> None:
    assert generate_host_names(2, "x") == ("x0001", "x0002")


PROTOCOLS = [
    name
    for name, found in vars(protocols).items()
    if getattr(found, "_is_protocol", False)
    and found.__module__ == protocols.__name__
    and name not in ("Sources", "Driver")
]


@pytest.mark.parametrize("name", PROTOCOLS)
def test_each_protocol_is_implemented_and_has_a_rule_and_a_line_in_the_documents(
    name: str, driver: SimulatedDriver
) -> None:
    if name != "Health":  # simulated hypervisors are part of their agent, so they cannot hang while it runs
        assert isinstance(driver, getattr(protocols, name)), f"SimulatedDriver lacks a method of {name}"
    assert name in {rule.protocol.__name__ for rule in conformance.RULES}, f"add a conformance rule for {name}"
    documents = Path(__file__).parents[3] / "docs/contributing/drivers.md"
    assert f"`{name}`" in documents.read_text(), f"add {name} to the table of protocols in docs/contributing/drivers.md"


def test_a_share_that_cannot_be_mounted_is_named_with_its_host(tmp_path: Path) -> None:
    driver = broken(tmp_path, "share@1")
    with pytest.raises(ShareFailed, match=f"Share s cannot be mounted on host {HOST}: "):
        driver.mount(HOST, "server", Share("s", "tag", "NFS", "127.0.0.1:/s"))


def test_a_named_host_has_the_default_for_each_omitted_size():
    settings = SimulatedSettings(hosts=9, sizes=Sizes(4, 512, 10), named_hosts=("a", "b:8::20"))
    assert settings.list_hosts() == {"a": Sizes(4, 512, 10), "b": Sizes(8, 512, 20)}


@pytest.mark.parametrize("names", ["a,a", "a:1", "a:0:1:1", "a:x:1:1", "a:1:1:1:1", ":1:1:1", "a b"])
def test_a_malformed_or_repeated_named_host_is_refused(names):
    with pytest.raises(HardwareInvalid, match="named_hosts"):
        SimulatedSettings(named_hosts=tuple(names.split(","))).list_hosts()
