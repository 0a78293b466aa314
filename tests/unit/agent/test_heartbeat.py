"""An agent's heartbeats go on, and its other guests work, whatever hangs."""

import logging
import threading
from contextlib import ExitStack, closing
from unittest.mock import Mock

import pytest

from kilonova.agent import health
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.agent.startup_heartbeat import StartupHeartbeat
from kilonova.bus import calls, guest_commands
from kilonova.bus.calls import AgentHeartbeat, RefreshHosts
from kilonova.conductor import agent_reports
from kilonova.conf.load import ConfigError, load
from kilonova.core import host_faults, states
from kilonova.db.queries import migrations, services
from kilonova.virt.driver import GuestState, HypervisorUnreachable
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.wiring import agent as agent_wiring
from tests.support.waiting import TIMEOUT, wait_until
from tests.unit.agent.fakes import spawn
from tests.unit.agent.one_cell import beat

HOST = "sim-0001"
OFTEN = AgentSettings(report_interval=0.01)


class Hang:
    """Makes functions hang until `end` is called."""

    def __init__(self, monkeypatch):
        self._monkeypatch, self._ended, self.calls = monkeypatch, threading.Event(), []

    def patch(self, owner, name, when=lambda *_: True):
        original = getattr(owner, name)

        def hang(*arguments, **options):
            if when(*arguments):
                self.calls.append(arguments)
                self._ended.wait()
            return original(*arguments, **options)

        self._monkeypatch.setattr(owner, name, hang)

    def end(self):
        self._ended.set()


class Driver(SimulatedDriver):
    faults = {}

    def host_faults(self):
        return self.faults


@pytest.fixture
def hang(monkeypatch):
    return Hang(monkeypatch)


@pytest.fixture
def driver(cloud):
    with closing(Driver(str(cloud.directory / "guests.db"), hosts=2)) as made:
        made.quick = False
        yield made


@pytest.fixture
def agent(cloud, driver, hang):
    made = Agent("a1", cloud.bus, driver, cloud.placement, OFTEN, cloud.directory)
    made.start()
    assert made.wait_ready(TIMEOUT)
    yield made
    hang.end()
    made.stop()


def service(cloud, host=HOST):
    with cloud.cell.read() as connection:
        return services.find_service(connection, host, "nova-compute")


def status(cloud, host=HOST):
    row = service(cloud, host)
    return row.fault, row.disabled, row.disabled_reason


def disabled_for(fault):
    return fault, True, host_faults.to_disabled_reason(fault)


def wait_for_heartbeats(cloud):
    before = service(cloud).report_count
    wait_until(lambda: service(cloud).report_count >= before + 3)


def start_guests(cloud, driver, *servers):
    for server in servers:
        cloud.bus.cast(guest_commands.guest_spawn, spawn(server, workflow=server), to="a1")
    wait_until(lambda: len(driver.guests(HOST)) == len(servers))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("part", "name"),
    [
        ("_driver", "usage"),
        ("_driver", "state"),
        ("_driver", "host_faults"),
        ("_state", "store_fingerprints"),
        ("_state", "probe"),
        ("_state", "prune"),
        ("_tracker._placement", "list_providers"),
    ],
)
def test_heartbeats_go_on_while_another_task_hangs(cloud, agent, hang, part, name):
    owner = agent
    for attribute in part.split("."):
        owner = getattr(owner, attribute)
    wait_until(lambda: agent.settled)
    hang.patch(owner, name)
    cloud.bus.cast(calls.refresh_hosts, RefreshHosts(), to="a1")
    for task in ("prune", "compare"):
        agent._periodic.run_soon(task)
    wait_until(lambda: hang.calls)
    wait_for_heartbeats(cloud)


def test_the_heartbeat_calls_no_driver_no_state_file_and_no_logger(cloud, driver, monkeypatch):
    agent = Agent("a1", cloud.bus, driver, cloud.placement, OFTEN, cloud.directory)
    beat(agent)
    agent.set_hung([HOST])
    monkeypatch.setattr(migrations, "list_evacuated_guests", lambda *_: [("left", HOST)])
    monkeypatch.setattr(agent_reports, "LOG", Mock())
    touched = Mock()
    with monkeypatch.context() as patch:
        patch.setattr(logging.Logger, "handle", touched)
        for owner in (Driver, AgentState):
            for name in (name for name in dir(owner) if name[0] != "_" and callable(getattr(owner, name))):
                patch.setattr(owner, name, touched)
        agent._heartbeat.send()
        cloud.end_conductor()
        agent._heartbeat.send()
    agent.stop()
    assert (touched.call_count, status(cloud)) == (0, disabled_for("unreachable"))


@pytest.mark.integration
@pytest.mark.parametrize("name", ["usage", "host_faults"])
def test_a_host_gets_no_servers_while_a_call_into_its_driver_hangs(cloud, agent, driver, hang, monkeypatch, name):
    hang.patch(driver, name)
    cloud.bus.cast(calls.refresh_hosts, RefreshHosts(), to="a1")
    wait_until(lambda: hang.calls)
    with monkeypatch.context() as patch:
        patch.setattr(health, "TIMEOUT", 0)
        wait_until(lambda: status(cloud) == disabled_for("agent"))
        assert agent.probe_hypervisors() == "agent"
    hang.end()
    wait_until(lambda: status(cloud) == (None, False, None))


def test_a_fault_is_named_and_only_an_operators_reason_outlasts_it(cloud, agent, driver):
    with cloud.cell.write() as connection:
        services.set_disabled(connection, service(cloud, "sim-0002").id, disabled=True, reason="AUTO: by our script")
    for fault in ("storage", "blocked"):
        driver.faults = dict.fromkeys(driver.hosts(), fault)
        wait_until(lambda fault=fault: status(cloud) == disabled_for(fault))
        assert status(cloud, "sim-0002") == (fault, True, "AUTO: by our script")
    driver.faults = {}
    wait_until(lambda: status(cloud) == (None, False, None))
    assert status(cloud, "sim-0002") == (None, True, "AUTO: by our script")


@pytest.mark.parametrize("faults", [{}, {HOST: "of a later release"}])
def test_a_silent_host_of_another_release_counts_as_unreachable(cloud, driver, faults):
    agent = Agent("a1", cloud.bus, driver, cloud.placement, OFTEN, cloud.directory)
    beat(agent)
    agent.stop()
    cloud.bus.call(calls.agent_beat, AgentHeartbeat("a1", agent.epoch, 2, silent=(HOST,), faults=faults))
    assert status(cloud) == ("unreachable", True, "AUTO: The hypervisor does not answer.")


def test_a_host_with_a_full_disk_is_disabled_but_reports_its_usage_and_its_guests(cloud, agent, driver):
    driver.faults = {HOST: "full"}
    wait_until(lambda: status(cloud) == disabled_for("full"))
    start_guests(cloud, driver, "s1")
    wait_until(lambda: cloud.node().running_vms == 1)
    assert [guest.server for guest in agent._list_guests(None, calls.ListGuests((HOST,))).guests] == ["s1"]


def test_the_commands_of_real_guests_are_recorded_in_space_that_was_reserved(cloud, agent):
    log = cloud.directory / "agent.db-wal"
    before = log.stat()
    for number in range(1000):
        agent._state.set_value(str(number), "x" * 2000)
    assert log.stat().st_size == before.st_size <= before.st_blocks * 512


def test_usage_is_reported_beside_a_stuck_guest_and_after_a_hang(cloud, agent, driver):
    driver.faults = {HOST: "blocked"}
    wait_until(lambda: status(cloud)[0])
    start_guests(cloud, driver, "s1")
    wait_until(lambda: cloud.node().running_vms == 1)
    driver.faults = {HOST: "storage"}
    wait_until(lambda: status(cloud)[0] == "storage")
    driver.remove(HOST, "s1", ())
    agent._reporter.mark_changed(HOST)
    wait_for_heartbeats(cloud)
    driver.faults = {}
    wait_until(lambda: cloud.node().running_vms == 0)


@pytest.mark.integration
def test_a_stuck_guest_does_not_delay_the_power_state_of_another(cloud, agent, driver, hang):
    start_guests(cloud, driver, "stuck", "other")
    hang.patch(driver, "guest", lambda _host, server: server == "stuck")
    reported = []
    hang.patch(cloud.bus, "call", lambda row, sent: row is calls.follow_guest and reported.append(sent.server))
    for server in ("stuck", "stuck", "other"):
        agent._changes.on_change(HOST, GuestState(server, "", states.SHUTDOWN), "shut down by the guest")
        wait_until(lambda: hang.calls)
    wait_until(lambda: reported)
    wait_for_heartbeats(cloud)
    assert (set(reported), len(hang.calls)) == ({"other"}, 1)


@pytest.mark.integration
def test_evacuated_guests_are_forced_off_one_by_one_as_the_hypervisor_wakes(cloud, agent, driver, hang, monkeypatch):
    def running():
        return {guest.server for guest in driver.guests(HOST) if guest.power_state == states.RUNNING}

    start_guests(cloud, driver, "a-stuck", "b-other")
    hang.patch(driver, "power", lambda _host, server, *_: server == "a-stuck")
    monkeypatch.setattr(migrations, "list_evacuated_guests", lambda *_: [("a-stuck", HOST), ("b-other", HOST)])
    driver.faults = {HOST: "blocked"}
    wait_until(lambda: hang.calls and running() == {"a-stuck"})
    wait_for_heartbeats(cloud)
    assert len(hang.calls) == 1
    hang.end()
    wait_until(lambda: not running())


@pytest.mark.integration
def test_an_agent_whose_start_hangs_is_up_and_gets_no_servers(cloud, agent, driver):
    agent.stop()
    with closing(AgentState(cloud.directory)) as state:
        state.set_value("agent_id", "a1")
    bus = Mock(call=cloud.bus.call)
    with closing(StartupHeartbeat(lambda: bus, cloud.directory, 0.01)), ExitStack() as stack:
        wait_for_heartbeats(cloud)
        assert status(cloud) == disabled_for("starting")
        again = Agent("a1", cloud.bus, driver, cloud.placement, OFTEN, cloud.directory)
        again.start()
        stack.callback(again.stop)
        wait_until(lambda: status(cloud) == (None, False, None))  # although the earlier heartbeats go on
    wait_until(lambda: bus.close.called)


@pytest.mark.integration
@pytest.mark.parametrize(("is_registered", "error"), [(True, HypervisorUnreachable), (False, ConfigError)])
def test_only_a_registered_agent_waits_for_its_hypervisor(tmp_path, monkeypatch, is_registered, error):
    def connect(*_):
        raise ConfigError("libvirt does not answer") from HypervisorUnreachable()

    if is_registered:
        with closing(AgentState(tmp_path)) as state:
            state.get_agent_id("a")
            state.store_fingerprints("report", {HOST: b"x"})
    monkeypatch.setattr(agent_wiring, "create_agent_service", connect)
    build = agent_wiring.AgentBuilder()
    with pytest.raises(error, match="libvirt does not answer"):
        build(load([], {"state_path": str(tmp_path)}, warn=False))
    build._heartbeat.close()
    assert (tmp_path / "agent.db").exists() is is_registered
