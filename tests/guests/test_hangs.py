"""The libvirt driver and its agent with a real libvirtd that is frozen, or that holds the lock of one domain."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from queue import Queue

import pytest

from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.bus.in_process import LocalBus
from kilonova.core import states
from kilonova.db.queries import services
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.host import processes
from tests.guests.cloud import PATIENCE, wait_long
from tests.unit.agent.fakes import Placement
from tests.unit.agent.one_cell import Cloud

HOST, DAEMON = "one", "libvirtd-one"


@pytest.fixture
def driver(hosts):
    with closing(hosts.driver()) as patient:
        patient.state(HOST)  # libvirt probes QEMU once, which is slow
        with closing(hosts.driver(patience=4)) as made:
            yield made
        hosts.clear(patient)


def retry(call, *arguments, **options):
    """Repeat a call as the agent does. With the short patience of these tests, a busy machine can time it out."""

    def attempt():
        with suppress(HypervisorUnreachable):
            return [call(*arguments, **options)]
        return None

    return wait_long(attempt)[0]


@contextmanager
def start_stuck(driver, server):
    """Start a stopped guest whose disk does not respond. libvirt opens it while it holds the domain's lock."""
    disk = driver.hypervisor(HOST).get_directory(server).path / "disk"
    disk.unlink()
    os.mkfifo(disk)
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(driver.power, HOST, server, "running", 0)
        try:
            yield starting
        finally:
            writer = os.open(disk, os.O_RDWR)
            disk.unlink()
            os.close(writer)


def test_other_guests_work_while_libvirt_holds_the_lock_of_one(hosts, driver):
    stuck, other, new, told = hosts.guest(), hosts.guest(), hosts.guest(), Queue()
    driver.watch(lambda _host, guest, _reason: told.put((guest.server, guest.power_state)))
    for spec in (stuck, other):
        retry(driver.start, HOST, spec)
    retry(driver.power, HOST, stuck.uuid, "shutdown", 0)
    with start_stuck(driver, stuck.uuid) as starting:
        wait_long(lambda: driver.host_faults() == {HOST: "blocked"}, explain=lambda: starting)
        for _ in range(30):  # more than libvirtd has workers
            for call in (driver.console_output, driver.diagnostics, lambda *guest: driver.remove(*guest, ())):
                with pytest.raises(HypervisorUnreachable):
                    call(HOST, stuck.uuid)
        retry(driver.remove, HOST, other.uuid, (), keep="all")
        for spec in (other, new):
            retry(driver.start, HOST, spec)
        assert (driver.usage([HOST])[HOST].guests, driver.held([HOST])) == (3, {})
        for pid in processes.find_pids(other.uuid):
            os.kill(pid, signal.SIGKILL)
        assert told.get(timeout=PATIENCE) == (other.uuid, states.SHUTDOWN)
        assert not starting.done()
    wait_long(lambda: not driver.host_faults())


def test_a_host_stays_up_and_is_disabled_while_libvirtd_is_frozen(hosts, driver, tmp_path):
    def read_service():
        with cloud.cell.read() as connection:
            return services.find_service(connection, HOST, "nova-compute")

    with closing(LocalBus()) as bus:
        cloud = Cloud(tmp_path / "agent", bus, Placement())
        cloud.conduct()
        settings = AgentSettings(report_interval=0.1, update_resources_interval=1)
        agent = Agent("a1", bus, driver, cloud.placement, settings, cloud.directory)
        agent.start()
        assert agent.wait_ready(PATIENCE)
        hosts.rootless.signal(DAEMON, signal.SIGSTOP)
        try:
            wait_long(lambda: read_service().disabled_reason == "AUTO: The hypervisor does not answer.")
            before = read_service().report_count
            wait_long(lambda: read_service().report_count > before + 10)
            wait_long(lambda: "COMPUTE_STATUS_DISABLED" in cloud.placement.named(HOST)["traits"])
        finally:
            hosts.rootless.signal(DAEMON, signal.SIGCONT)
        wait_long(lambda: not read_service().disabled)
        agent.stop()
