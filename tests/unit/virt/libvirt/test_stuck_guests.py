"""The libvirt driver while one domain is locked or the storage hangs, with a stand-in for libvirt."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from queue import Queue
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from kilonova.bus.guest import GuestSpec
from kilonova.core import ids, states
from kilonova.virt.driver import GuestState, HypervisorUnreachable
from kilonova.virt.libvirt import driver as driver_module
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import consoles, domains, keys
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host import connection, events, guest_calls, guest_list, health
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import LibvirtSettings
from tests.support.waiting import TIMEOUT, wait_until

pytestmark = pytest.mark.integration
HOST, SETTINGS = "one", LibvirtSettings(serial_enabled=True)


class Libvirt:
    """A daemon whose calls wait for a locked domain. waiting: the connections of the calls that have."""

    def __init__(self):
        self.specs, self.locked, self.unlocked, self.waiting = {}, None, threading.Event(), []

    def open(self, _uri):
        client = Mock()
        client.lookupByUUIDString = lambda server: self._find(client, server)
        client.listAllDomains = lambda: [self._find(client, server) for server in list(self.specs)]
        return client

    def add(self, _host=None, server=None, **values):
        server = server or ids.new_uuid()
        self.specs[server] = GuestSpec(server, "name", "name", "project", "user", 1, 32, 1, **values)
        return server

    def _find(self, client, server):
        if server == self.locked:
            self.waiting.append(client)
            self.unlocked.wait()
        return Mock(UUIDString=lambda: server)


@pytest.fixture
def daemon(monkeypatch):
    made, binding = Libvirt(), MagicMock(libvirtError=type("LibvirtError", (Exception,), {}))
    for module in (connection, errors, events, guest_list, health, domains, keys):
        monkeypatch.setattr(module, "libvirt", binding)
    monkeypatch.setattr(connection, "threads", Mock(start=lambda _name, run: run() or Mock()))  # so it is never late
    monkeypatch.setattr(connection, "open_uri", made.open)
    monkeypatch.setattr(connection, "_start_event_loop", lambda: None)
    monkeypatch.setattr(domains, "read_record", lambda domain: Record(made.specs[domain.UUIDString()]))
    monkeypatch.setattr(domains, "get_power_state", lambda _domain: states.RUNNING)
    monkeypatch.setattr(domains, "read_xml", lambda _domain: Mock(find=lambda _path: None))
    for name in ("nova_domains", "orphans", "image_cache", "image_cache_records", "ceph_startup"):
        monkeypatch.setattr(driver_module, name, MagicMock())
    return made


@pytest.fixture
def stuck(daemon):
    return daemon.add(pci_devices=("0000:01:00.0",))


@pytest.fixture
def driver(daemon, stuck, tmp_path):
    link = connection.Connection("qemu:///system", patience=TIMEOUT)
    link.get()
    link.patience, link.stall_seconds = 0.4, 0.05
    host = Hypervisor(name=HOST, connection=link, settings=SETTINGS, sources=Mock(), instances_path=tmp_path)
    earlier = set(threading.enumerate())
    with closing(driver_module.LibvirtDriver([host])) as made:
        yield made
    wait_until(lambda: not any(each.name.startswith("libvirt-") for each in set(threading.enumerate()) - earlier))


@pytest.fixture
def pool(daemon, driver):
    with ThreadPoolExecutor(16) as made:
        yield made
        daemon.unlocked.set()


def change(driver, server, function):
    return driver_module._wrap_change(function)(driver, HOST, server)


def lock(daemon, driver, pool, server):
    """Lock a domain, with a command that waits for it. Returns once the driver has reported the fault."""
    daemon.locked = server
    pool.submit(change, driver, server, domains.get)
    wait_until(lambda: driver.host_faults() == {HOST: "blocked"} and driver._calls[HOST]._is_stuck(server))


def list_held(driver):
    def read():
        try:
            return {held.server for held in driver.held([HOST])[HOST]}
        except HypervisorUnreachable:  # its thread was late on a busy machine
            return None

    return wait_until(read)


def test_claims_and_usage_follow_the_other_guests_while_a_domain_is_locked(daemon, driver, pool, stuck):
    driver.watch(Mock())
    lock(daemon, driver, pool, stuck)
    change(driver, new := ids.new_uuid(), lambda *guest: daemon.add(*guest, pci_devices=("0000:02:00.0",)))
    assert list_held(driver) == {stuck, new}
    wait_until(lambda: driver.usage([HOST])[HOST].guests == 2)
    with pytest.raises(HypervisorUnreachable):
        driver.guests(HOST)  # it has power states, which the last list lacks
    daemon.unlocked.set()
    wait_until(lambda: not driver.host_faults())
    assert list_held(driver) == {stuck, new}


def test_a_migration_and_a_serial_console_need_no_new_list_of_domains(daemon, driver, pool, stuck):
    driver.watch(Mock())
    lock(daemon, driver, pool, stuck)
    assert pool.submit(driver.outgoing, HOST).result(TIMEOUT) == {}
    assert pool.submit(consoles.find_free_serial_port, driver.hypervisor(HOST)).result(TIMEOUT)


def test_nothing_is_claimed_by_a_list_that_may_lack_a_guest(daemon, driver, pool, stuck):
    driver.watch(Mock())
    lock(daemon, driver, pool, stuck)
    with pytest.raises(HypervisorUnreachable):
        change(driver, daemon.add(), Mock(side_effect=HypervisorUnreachable))
    with pytest.raises(HypervisorUnreachable):
        driver.held([HOST])


def test_calls_for_a_stuck_guest_do_not_pile_up_or_share_a_connection(daemon, driver, pool, stuck):
    other = daemon.add()
    driver.watch(Mock())
    wait_until(lambda: other in driver._watchers[HOST]._known and stuck in driver._watchers[HOST]._known)
    lock(daemon, driver, pool, stuck)
    for _ in range(10):
        list_held(driver)
        for call in (lambda: driver.guest(HOST, stuck), lambda: change(driver, stuck, domains.get)):
            with pytest.raises(HypervisorUnreachable):
                call()
    assert driver.guest(HOST, other).server == other
    wait_until(lambda: len(daemon.waiting) >= 3)  # the command, the probe and the list
    assert len(daemon.waiting) == len(set(daemon.waiting)) == 3
    assert driver.hypervisor(HOST).connection.get() not in daemon.waiting


def test_the_event_of_a_locked_domain_does_not_delay_that_of_another(daemon, driver, pool, stuck, monkeypatch):
    other, told, watcher = daemon.add(), Queue(), driver._watchers[HOST]
    driver.watch(lambda _host, guest, _reason: told.put(guest))
    wait_until(lambda: len(watcher._known) == 2)
    daemon.locked = stuck
    monkeypatch.setattr(domains, "get_power_state", lambda _domain: states.SHUTDOWN)
    watcher._schedule_check(stuck)
    wait_until(lambda: stuck not in watcher._pending_checks)
    watcher._schedule_check(other)
    assert told.get(timeout=TIMEOUT) == GuestState(other, "name", states.SHUTDOWN)


def test_hung_storage_is_a_fault_and_holds_up_no_report(daemon, driver, pool, monkeypatch):
    def hang(*_):
        calls.append(None)
        return daemon.unlocked.wait() and []

    calls, usage = [], driver.usage([HOST])
    monkeypatch.setattr(health, "os", SimpleNamespace(statvfs=lambda path: hang() or SimpleNamespace(f_blocks=0)))
    monkeypatch.setattr(Hypervisor, "list_inactive_versions", hang)
    driver.watch(Mock())
    wait_until(lambda: driver.host_faults() == {HOST: "storage"})
    assert [driver.usage([HOST]) for _ in range(5)] == [usage] * 5
    wait_until(lambda: len(calls) == 2)
    daemon.unlocked.set()
    wait_until(lambda: not driver.silent_hosts())


@pytest.mark.parametrize("relieved", [{"f_bavail": 4096}, {"f_blocks": 0}], ids=["space", "no size"])
def test_full_storage_is_a_fault_of_a_host_that_is_not_silent(daemon, driver, pool, monkeypatch, relieved):
    status = SimpleNamespace(f_blocks=10**6, f_bavail=4095, f_frsize=4096)
    monkeypatch.setattr(health, "os", SimpleNamespace(statvfs=lambda _: status))
    driver.watch(Mock())
    wait_until(lambda: driver.host_faults() == {HOST: "full"})
    assert not driver.silent_hosts()
    vars(status).update(relieved)
    wait_until(lambda: not driver.host_faults())


def test_a_guest_whose_emulator_hangs_takes_few_calls_but_can_be_deleted():
    calls = guest_calls.GuestCalls(-1, lambda: False)
    with ExitStack() as hanging:
        hanging.enter_context(calls.admit("stuck", "diagnostics"))
        with pytest.raises(HypervisorUnreachable):
            hanging.enter_context(calls.admit("stuck", "diagnostics"))
        for _ in range(guest_calls.MAX_SLOW_CALLS):
            hanging.enter_context(calls.admit("stuck"))
        with pytest.raises(HypervisorUnreachable):
            hanging.enter_context(calls.admit("stuck"))
        hanging.enter_context(calls.admit("other", "diagnostics"))
