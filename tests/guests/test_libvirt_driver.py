"""The libvirt driver under faults: dead or hung daemons, unresponsive guests, and partly failed commands."""

from __future__ import annotations

import os
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from queue import Queue

import pytest
from msgspec.structs import replace

from kilonova.agent.cpu_monitor import CpuMonitor
from kilonova.bus.calls import CHANGED_WHILE_AGENT_DOWN
from kilonova.core import states
from kilonova.virt.driver import GuestFailed, GuestUnharmed, HypervisorUnreachable
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.guest import consoles, domains, power
from kilonova.virt.libvirt.host import processes
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.network import interfaces
from tests.guests import boot_sector
from tests.guests.cloud import PATIENCE, output, wait_long
from tests.guests.harnesses import Hosts
from tests.support.processes import KILONOVA

HOST, DAEMON = "one", "libvirtd-one"
BLANK = bytes(1 << 20)


def watched(driver: LibvirtDriver) -> Queue[tuple[int, str]]:
    told = Queue[tuple[int, str]]()
    driver.watch(lambda _host, guest, reason: told.put((guest.power_state, reason)))
    return told


def test_the_cpu_times_of_a_host_are_those_of_its_kernel(driver: LibvirtDriver) -> None:
    def read_kernel() -> tuple[int, ...]:
        ticks = map(int, Path("/proc/stat").read_text().split()[1:8])
        user, nice, system, idle, _iowait, irq, softirq = (n * 10**9 // os.sysconf("SC_CLK_TCK") for n in ticks)
        return user + nice, system + irq + softirq, idle

    before = read_kernel()
    metrics = {row["name"]: row["value"] for row in CpuMonitor(driver).measure([HOST]).list_for_host(HOST)}
    for state, low, high in zip(("user", "kernel", "idle"), before, read_kernel(), strict=True):
        assert low <= metrics[f"cpu.{state}.time"] <= high
    assert metrics["cpu.percent"] + metrics["cpu.idle.percent"] in (99, 100)


def test_a_blank_disk_runs_and_its_bounded_console_says_that_nothing_boots(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec = hosts.guest(image=hosts.images.add(BLANK))
    watched(driver)
    driver.start(HOST, spec)
    host = driver.hypervisor(HOST)
    log = host.get_directory(spec.uuid).console_log
    wait_long(lambda: "No bootable device" in driver.console_output(HOST, spec.uuid), explain=log.read_bytes)
    with log.open("ab") as file:
        file.write(b"x" * consoles.MAX_LOG_BYTES + b"\x1b[2Jend")
    wait_long(lambda: log.stat().st_size < consoles.MAX_OUTPUT_BYTES)
    domains.get(host, spec.uuid).reset()
    wait_long(lambda: "No bootable device" in driver.console_output(HOST, spec.uuid).partition("xend")[2])
    assert log.stat().st_size < len(driver.console_output(HOST, spec.uuid)) <= consoles.MAX_OUTPUT_BYTES


def test_a_guest_that_died_with_libvirt_is_reported_and_commands_are_not(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec, told = hosts.guest(), watched(driver)
    driver.start(HOST, spec)
    for state in ("paused", "running", "reboot-soft"):
        driver.power(HOST, spec.uuid, state, 0)
    for pid in (hosts.rootless.list_daemons()[DAEMON], *processes.find_pids(spec.uuid)):
        os.kill(pid, signal.SIGKILL)
    assert told.get(timeout=PATIENCE)[0] == states.SHUTDOWN
    assert driver.guest(HOST, spec.uuid).power_state == states.SHUTDOWN


def test_a_guest_starts_after_libvirt_died_before_it_knew_the_pid(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec, other, state = hosts.guest(), hosts.guest(), hosts.rootless.runtime_dir / "c1/libvirt/qemu"
    driver.start(HOST, other)
    of_other = set(state.glob("**/domain-*"))
    driver.start(HOST, spec)
    assert set(state.glob("**/domain-*")) > of_other > set()
    daemon = hosts.rootless.list_daemons()[DAEMON]
    os.kill(daemon, signal.SIGSTOP)
    (status,) = hosts.rootless.runtime_dir.glob(f"r1/libvirt/qemu/run/*{spec.uuid}.xml")
    launching = "<domstatus state='paused' reason='starting up' pid='0'>"
    status.write_text(re.sub("<domstatus .*>", launching, status.read_text()))
    for pid in (*processes.find_pids(spec.uuid), daemon):
        os.kill(pid, signal.SIGKILL)

    def is_off() -> bool:
        with suppress(HypervisorUnreachable):
            return driver.guest(HOST, spec.uuid).power_state == states.SHUTDOWN
        return False

    wait_long(is_off)
    assert set(state.glob("**/domain-*")) == of_other
    assert driver.start(HOST, spec).power_state == driver.guest(HOST, other.uuid).power_state == states.RUNNING


def test_a_guest_whose_qemu_was_killed_has_died_also_for_a_later_agent(hosts: Hosts, driver: LibvirtDriver) -> None:
    killed, stopped = hosts.guest(), hosts.guest()
    for spec in (killed, stopped):
        driver.start(HOST, spec)
    driver.power(HOST, stopped.uuid, "shutdown", 0)
    for pid in processes.find_pids(killed.uuid):
        os.kill(pid, signal.SIGKILL)
    wait_long(lambda: driver.guest(HOST, killed.uuid).died)
    with closing(hosts.driver()) as after:
        assert [guest.server for guest in after.guests(HOST) if guest.died] == [killed.uuid]
    assert not driver.start(HOST, killed).died


def test_a_suspended_guest_gets_its_tap_back_after_a_reboot_of_the_host(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec, host = hosts.guest(vifs=(hosts.port(),)), driver.hypervisor(HOST)
    driver.start(HOST, spec)
    driver.power(HOST, spec.uuid, "suspended", 0)
    interfaces.unplug_guest(host, spec.uuid, spec.vifs)
    with closing(hosts.driver()) as after:
        assert watched(after).get(timeout=PATIENCE) == (states.POWER_SUSPENDED, CHANGED_WHILE_AGENT_DOWN)
        after.power(HOST, spec.uuid, "running", 0)
        assert after.diagnostics(HOST, spec.uuid).nics[0].rx_packets is not None


def test_a_failed_start_leaves_nothing_and_names_no_path(hosts: Hosts, driver: LibvirtDriver) -> None:
    lost = replace(hosts.volume(), connection={"driver_volume_type": "local", "data": {"device_path": "/no/where"}})
    with pytest.raises(GuestFailed) as failure:
        driver.start(HOST, hosts.guest(vifs=(hosts.port(),), disks=(lost,)))
    assert "where" not in failure.value.text
    assert hosts.clear(driver) == []
    server = driver.start(HOST, hosts.guest()).server
    with pytest.raises(GuestUnharmed):
        driver.attach(HOST, server, lost)
    assert domains.read_record(domains.get(driver.hypervisor(HOST), server)).spec.disks == ()


def test_what_is_left_without_a_domain_is_swept_or_listed(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec, host = hosts.guest(), driver.hypervisor(HOST)
    directory = host.get_directory(spec.uuid)
    directory.claim(HOST)
    (directory.path / "disk.part").touch()
    interfaces.plug(host, spec, hosts.port())
    with closing(hosts.driver()) as after:
        assert (directory.list_files(), interfaces.list_taps(host)) == (set(), {})
        assert [guest.power_state for guest in after.guests(HOST)] == [states.NOSTATE]


def test_a_shutdown_that_waits_does_not_end_the_guest_of_a_hard_reboot(
    hosts: Hosts, driver: LibvirtDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    spec, presses = hosts.guest(), Queue[int]()
    driver.start(HOST, spec)
    domain = domains.get(driver.hypervisor(HOST), spec.uuid)
    monkeypatch.setattr(type(domain), "shutdownFlags", lambda _domain, flags: presses.put(flags))
    with ThreadPoolExecutor() as pool:
        stopping = pool.submit(driver.power, HOST, spec.uuid, "shutdown", int(PATIENCE))
        presses.get(timeout=PATIENCE)
        driver.remove(HOST, spec.uuid, (), keep="all")
        driver.start(HOST, spec)
        assert stopping.exception() is not None
    assert driver.guest(HOST, spec.uuid).power_state == states.RUNNING


def test_a_shutdown_that_waits_notices_a_domain_that_a_hard_reboot_has_only_defined(hosts, driver, monkeypatch):
    spec, presses, defined = hosts.guest(), Queue(), Queue()
    driver.start(HOST, spec)
    domain_class = type(domains.get(driver.hypervisor(HOST), spec.uuid))
    create = domain_class.createWithFlags

    def press_and_miss_the_removal(_domain, flags):
        presses.put(flags)
        defined.get(timeout=PATIENCE)

    def create_after_the_shutdown(domain, flags):
        defined.put(None)
        stopping.exception(PATIENCE)
        return create(domain, flags)

    monkeypatch.setattr(domain_class, "shutdownFlags", press_and_miss_the_removal)
    monkeypatch.setattr(domain_class, "createWithFlags", create_after_the_shutdown)
    with ThreadPoolExecutor() as pool:
        stopping = pool.submit(driver.power, HOST, spec.uuid, "shutdown", int(PATIENCE))
        presses.get(timeout=PATIENCE)
        driver.remove(HOST, spec.uuid, (), keep="all")
        driver.start(HOST, spec)
    assert isinstance(stopping.exception(), GuestUnharmed)
    assert driver.guest(HOST, spec.uuid).power_state == states.RUNNING


@pytest.mark.full
def test_a_guest_that_does_not_release_a_disk_keeps_it(hosts: Hosts, driver: LibvirtDriver) -> None:
    spec = hosts.guest(image=hosts.images.add(BLANK), disks=(hosts.volume(),))
    driver.start(HOST, spec)
    with pytest.raises(GuestUnharmed, match="has not released"):
        driver.detach(HOST, spec.uuid, spec.disks[0], 10)
    driver.power(HOST, spec.uuid, "reboot-soft", 1)
    assert spec.disks[0].volume_id in {disk.volume_id for disk in driver.diagnostics(HOST, spec.uuid).disks}


@pytest.mark.full
def test_calls_end_and_the_host_is_unreachable_while_libvirt_hangs(hosts: Hosts) -> None:
    with closing(hosts.driver(patience=4)) as driver:
        watched(driver)
        before = driver.state(HOST)
        hosts.rootless.signal(DAEMON, signal.SIGSTOP)
        try:
            with pytest.raises(HypervisorUnreachable):
                driver.guests(HOST)
            wait_long(driver.silent_hosts)
            assert driver.state(HOST).vcpus == before.vcpus
        finally:
            hosts.rootless.signal(DAEMON, signal.SIGCONT)
        wait_long(lambda: not driver.silent_hosts())
        assert driver.guests(HOST) == []


@pytest.mark.full
@pytest.mark.parametrize("delay", [0, 0.002, 0.005, 0.02, 0.05, 0.1, 0.2, 0.4])
def test_a_start_succeeds_with_one_qemu_when_libvirt_dies_in_it(
    hosts: Hosts, driver: LibvirtDriver, delay: float
) -> None:
    spec, daemon = hosts.guest(vifs=(hosts.port(),)), hosts.rootless.list_daemons()[DAEMON]

    def started() -> bool:
        with suppress(HypervisorUnreachable):
            return bool(driver.start(HOST, spec) and driver.guests(HOST))
        return False

    with ThreadPoolExecutor() as pool:
        starting = pool.submit(started)
        while not starting.done() and not any(hosts.rootless.runtime_dir.glob(f"r*/libvirt/qemu/run/*{spec.uuid}.pid")):
            time.sleep(0.001)
        time.sleep(delay)
        os.kill(daemon, signal.SIGKILL)
    wait_long(started)
    wait_long(lambda: boot_sector.READY in driver.console_output(HOST, spec.uuid), explain=lambda: driver.guests(HOST))
    assert len(list(processes.find_pids(spec.uuid))) == 1
    driver.remove(HOST, spec.uuid, ())
    assert not any(processes.find_pids(spec.uuid))


@pytest.mark.full
@pytest.mark.parametrize(("device", "bus"), [(None, None), ("disk", "usb"), ("disk", "scsi")])
def test_a_rescue_boots_from_its_image(
    hosts: Hosts, driver: LibvirtDriver, device: str | None, bus: str | None
) -> None:
    image = hosts.images.add(BLANK, os_shutdown_timeout="0", hw_vif_multiqueue_enabled="true")
    spec = hosts.guest(image=image, vcpus=2, vifs=(hosts.port(),), config_drive=True)
    driver.start(HOST, spec)
    driver.rescue(HOST, spec, hosts.image, device, bus)
    wait_long(lambda: boot_sector.READY in driver.console_output(HOST, spec.uuid))
    driver.unrescue(HOST, spec)
    assert not any(driver.hypervisor(HOST).instances_path.rglob("*.rescue"))


def test_a_rescue_system_has_no_network_while_it_shuts_down(hosts: Hosts, driver: LibvirtDriver, monkeypatch) -> None:
    def list_links() -> list[str]:
        xml = domains.read_xml(domains.get(driver.hypervisor(HOST), spec.uuid))
        return ["up" if one.find("link[@state='down']") is None else "down" for one in xml.iter("interface")]

    spec = hosts.guest(image=hosts.images.add(BLANK, os_shutdown_timeout="0"), vifs=(hosts.port(), hosts.port()))
    at_shutdown, shut_down = [], power.shut_down
    monkeypatch.setattr(power, "shut_down", lambda *given: (at_shutdown.append(list_links()), shut_down(*given))[1])
    driver.start(HOST, spec)
    driver.rescue(HOST, spec, hosts.image, None, None)
    driver.unrescue(HOST, spec)
    assert at_shutdown == [["up", "up"], ["down", "down"]]
    assert list_links() == ["up", "up"]


@pytest.mark.parametrize("bus", [None, "usb"])
@pytest.mark.parametrize("seconds", [None, 7])
def test_a_rescue_system_has_the_shutdown_timeout_of_its_own_image(
    hosts: Hosts, driver: LibvirtDriver, monkeypatch, bus, seconds
) -> None:
    spec = hosts.guest(image=hosts.images.add(BLANK, os_shutdown_timeout="0"))
    image = hosts.images.add(BLANK, **({"os_shutdown_timeout": str(seconds)} if seconds else {}))
    timeouts = []
    monkeypatch.setattr(power, "shut_down", lambda _, domain, timeout: (timeouts.append(timeout), domains.stop(domain)))
    driver.start(HOST, spec)
    driver.rescue(HOST, spec, image, bus and "disk", bus)
    driver.unrescue(HOST, spec)
    assert timeouts == [0, seconds or driver.hypervisor(HOST).settings.shutdown_timeout]
    assert timeouts[1] > 0
    assert domains.read_record(domains.get(driver.hypervisor(HOST), spec.uuid)).spec.image == spec.image


@pytest.mark.full
@pytest.mark.parametrize("target", ["shutdown", "reboot-soft"])
def test_a_guest_that_ignores_the_power_button_is_shut_down_by_its_agent(hosts, driver, monkeypatch, target):
    output([*KILONOVA, "image", "tiny", "--output", hosts.directory / "tiny"])
    linux = hosts.images.add((hosts.directory / "tiny").read_bytes(), "qcow2", hw_qemu_guest_agent="yes")
    spec, forced = hosts.guest(image=linux, memory_mb=192), []
    driver.start(HOST, spec)
    domain = domains.get(driver.hypervisor(HOST), spec.uuid)
    wait_long(lambda: "state='connected'" in domain.XMLDesc())
    request, stop = type(domain).shutdownFlags, domains.stop
    monkeypatch.setattr(
        type(domain),
        "shutdownFlags",
        lambda each, flags: flags == libvirt.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN or request(each, flags),
    )
    monkeypatch.setattr(
        domains, "stop", lambda each: (forced.append(domains.get_power_state(each) == states.RUNNING), stop(each))
    )
    driver.power(HOST, spec.uuid, target, 60)
    assert forced == [False]
