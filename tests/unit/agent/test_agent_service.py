"""The whole agent against the conductor's real handlers, over the local bus."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.bus import calls, guest_commands
from kilonova.bus.calls import GetConsoleOutput, RefreshHosts
from kilonova.bus.guest_commands import Destroy
from kilonova.bus.in_process import LocalBus
from kilonova.bus.interface import NoConsumer
from kilonova.core.errors import NotFound
from kilonova.db.queries import heartbeats, hosts, services
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.simulated.driver import SimulatedDriver
from tests.support.waiting import TIMEOUT, wait_until
from tests.unit.agent.fakes import Placement, spawn, ticket
from tests.unit.agent.one_cell import RARELY, Cloud, beat

pytestmark = pytest.mark.slow(sample=2)


@pytest.fixture
def agent(cloud: Cloud) -> Iterator[Agent]:
    made = cloud.agent()
    made._stop_serving = cloud.bus.serve("agent", made.handlers(), address=made.id)
    beat(made)
    assert made.wait_ready(TIMEOUT)
    yield made
    made.stop()


def traits(cloud: Cloud, host: str) -> list[str]:
    return list(cloud.placement.named(host)["traits"])


def test_ready_means_that_conductor_and_placement_know_the_hosts(cloud: Cloud, agent: Agent) -> None:
    with cloud.cell.read() as connection:
        assert [row.host for row in services.list_services(connection)] == ["sim-0001", "sim-0002", "sim-0003"]
    with cloud.api.read() as connection:
        assert len(hosts.list_mappings(connection)) == 3
    assert {row["uuid"] for row in cloud.placement.providers.values()} == {
        cloud.node(host).uuid for host in ("sim-0001", "sim-0002", "sim-0003")
    }


def test_a_restart_reports_nothing_again_and_has_a_higher_epoch(cloud: Cloud, agent: Agent) -> None:
    agent.stop()
    cloud.reported.clear()
    cloud.placement.writes.clear()
    again = cloud.agent()
    again.start()
    assert again.wait_ready(TIMEOUT)
    again.stop()
    assert again.epoch > agent.epoch
    assert (cloud.reported, cloud.placement.writes) == ([], [])


def test_only_new_hosts_are_reported_after_a_restart(cloud: Cloud, agent: Agent) -> None:
    agent.stop()
    cloud.reported.clear()
    again = cloud.agent(4)
    again.start()
    assert again.wait_ready(TIMEOUT)
    again.stop()
    assert "sim-0004" in cloud.reported
    assert cloud.node("sim-0004").vcpus == 32


def test_a_process_whose_agent_was_started_again_elsewhere_takes_no_more_commands(cloud: Cloud, agent: Agent) -> None:
    heartbeats.record_heartbeat(cloud.cell, "a1", agent.epoch + 1)
    beat(agent)
    with pytest.raises(NoConsumer):
        cloud.bus.cast(guest_commands.guest_spawn, spawn("s1"), to="a1")


def test_hosts_that_are_gone_after_a_restart_are_no_longer_the_agents(cloud: Cloud, agent: Agent) -> None:
    agent.stop()
    again = cloud.agent(2)
    again.start()
    assert again.wait_ready(TIMEOUT)
    again.stop()
    with cloud.cell.read() as connection:
        found = services.list_services(connection)
    assert [(row.host, row.agent) for row in found] == [("sim-0001", "a1"), ("sim-0002", "a1"), ("sim-0003", None)]


def test_all_hosts_are_reported_to_a_conductor_with_an_empty_database(cloud: Cloud, agent: Agent) -> None:
    cloud.end_conductor()
    cloud.build()
    cloud.conduct()
    beat(agent)
    assert cloud.node("sim-0003").vcpus == 32


def test_an_agent_waits_for_its_conductor(directory: Path, bus: LocalBus, placement: Placement) -> None:
    cloud = Cloud(directory, bus, placement)
    agent = cloud.agent()
    agent.start()
    assert not agent.wait_ready(0.15)
    cloud.conduct()
    assert agent.wait_ready(TIMEOUT)
    agent.stop()


def test_usage_is_reported_with_the_next_heartbeat_not_with_each_build(cloud: Cloud, agent: Agent) -> None:
    cloud.reported.clear()
    for number in range(5):
        cloud.bus.cast(guest_commands.guest_spawn, spawn(f"s{number}", workflow=f"w{number}"), to="a1")
    assert cloud.reported == []
    assert cloud.node().running_vms == 0
    beat(agent)
    assert cloud.reported == ["sim-0001"]
    node = cloud.node()
    assert (node.running_vms, node.vcpus_used, node.memory_mb_used, node.local_gb_used) == (5, 5, 5 * 512 + 512, 5)
    cloud.bus.cast(guest_commands.guest_destroy, Destroy(ticket("s0", workflow="w0", step="destroy")), to="a1")
    beat(agent)
    beat(agent)
    assert cloud.reported == ["sim-0001"] * 2
    assert cloud.node().running_vms == 4


def test_usage_that_was_not_reported_before_a_kill_is_reported_after_it(cloud: Cloud, agent: Agent) -> None:
    cloud.bus.cast(guest_commands.guest_spawn, spawn("s1"), to="a1")
    agent._reporter._changed.clear()  # killed before the beat
    agent.stop()
    again = cloud.agent()
    again.start()
    assert again.wait_ready(TIMEOUT)
    again.stop()
    assert cloud.node().running_vms == 1


def test_failed_reports_are_sent_with_a_later_heartbeat(cloud: Cloud, agent: Agent) -> None:
    cloud.bus.cast(guest_commands.guest_spawn, spawn("s1"), to="a1")
    cloud.end_conductor()
    beat(agent)
    cloud.conduct()
    beat(agent)
    assert cloud.node().running_vms == 1


def test_a_refresh_brings_the_disabled_trait_at_once(cloud: Cloud, agent: Agent) -> None:
    for disabled in (True, False):
        cloud.disable("sim-0002", disabled=disabled)
        cloud.bus.cast(calls.refresh_hosts, RefreshHosts(("sim-0002",)), to="a1")
        agent._periodic.run_due()
        wait_until(lambda wanted=disabled: ("COMPUTE_STATUS_DISABLED" in traits(cloud, "sim-0002")) is wanted)
    assert "COMPUTE_STATUS_DISABLED" not in traits(cloud, "sim-0001")


def test_a_heartbeat_recovers_from_a_lost_refresh(cloud: Cloud, agent: Agent) -> None:
    cloud.disable("sim-0002")
    agent._heartbeat._ask_at = 0.0
    beat(agent)
    wait_until(lambda: "COMPUTE_STATUS_DISABLED" in traits(cloud, "sim-0002"))


def test_a_host_disabled_while_the_agent_was_down_gets_the_trait(cloud: Cloud, agent: Agent) -> None:
    agent.stop()
    cloud.disable("sim-0003")
    again = cloud.agent()
    again.start()
    assert again.wait_ready(TIMEOUT)
    wait_until(lambda: again.settled)
    again.stop()
    assert "COMPUTE_STATUS_DISABLED" in traits(cloud, "sim-0003")


def test_the_console_is_answered_and_unknown_guests_are_not_found(cloud: Cloud, agent: Agent) -> None:
    cloud.bus.cast(guest_commands.guest_spawn, spawn("s1"), to="a1")
    answer = cloud.bus.call(calls.console_output, GetConsoleOutput("sim-0001", "s1", 3), to="a1")
    assert "web login:" in answer.output
    with pytest.raises(NotFound):
        cloud.bus.call(calls.console_output, GetConsoleOutput("sim-0001", "none"), to="a1")


def test_an_agent_goes_on_after_its_driver_could_not_say_what_its_hosts_do(
    cloud: Cloud, agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_driver: SimulatedDriver, _hosts: Any) -> Any:
        raise GuestUnharmed(reason="the hypervisor is busy")

    agent._reporter.mark_changed("sim-0001")
    with monkeypatch.context() as patch:
        patch.setattr(SimulatedDriver, "usage", refuse)
        beat(agent)
    cloud.bus.cast(guest_commands.guest_spawn, spawn("s1"), to="a1")
    assert cloud.bus.call(calls.console_output, GetConsoleOutput("sim-0001", "s1", 3), to="a1").output


@pytest.mark.integration
def test_threads_do_not_grow_with_the_hosts(cloud: Cloud) -> None:
    before = set(threading.enumerate())
    agent = cloud.agent(300)
    agent.start()
    assert agent.wait_ready(TIMEOUT)
    assert len(agent._tracker._workers) <= 2  # they end when Placement has all hosts
    wait_until(lambda: agent.settled)
    wait_until(lambda: len(set(threading.enumerate()) - before) <= 5)
    agent.stop()


def test_heartbeats_are_sent_periodically(cloud: Cloud) -> None:
    agent = cloud.agent(settings=AgentSettings(report_interval=0.02))
    agent.start()

    def beats() -> int:
        with cloud.cell.read() as connection:
            found = services.list_services(connection, host="sim-0001")
        return found[0].report_count if found else 0

    wait_until(lambda: beats() >= 3)
    agent.stop()


def test_a_host_is_disabled_while_its_hypervisor_is_unreachable(cloud: Cloud) -> None:
    silent = {"sim-0001", "sim-0002"}

    class Ailing(SimulatedDriver):
        def silent_hosts(self) -> set[str]:
            return set(silent)

    def disabled() -> list[bool]:
        return ["COMPUTE_STATUS_DISABLED" in traits(cloud, host) for host in driver.hosts()]

    driver = Ailing(str(cloud.directory / "guests.db"), hosts=3)
    agent = Agent("a1", cloud.bus, driver, cloud.placement, AgentSettings(report_interval=0.05), cloud.directory)
    agent.start()
    try:
        assert agent.wait_ready(TIMEOUT)
        wait_until(lambda: disabled() == [True, True, False])
        cloud.disable("sim-0002")
        silent.clear()
        wait_until(lambda: disabled() == [False, True, False])
    finally:
        agent.stop()


MONITORED = AgentSettings(report_interval=3600, compute_monitors=("cpu.virt_driver",))


def cpu_percent(cloud: Cloud, host: str = "sim-0001") -> int | None:
    return {row["name"]: row["value"] for row in cloud.node(host).metrics}.get("cpu.percent")


@pytest.mark.parametrize(("settings", "messages"), [(RARELY, 0), (MONITORED, 1)])
def test_the_metrics_of_all_hosts_take_one_message_and_none_without_a_monitor(cloud, monkeypatch, settings, messages):
    monkeypatch.setattr("kilonova.agent.reports.BATCH_SIZE", 2)
    agent = cloud.agent(7, settings)
    agent.start()
    assert agent.wait_ready(TIMEOUT)
    assert cpu_percent(cloud, "sim-0007") == (0 if messages else None)  # from the registration on
    cloud.messages.clear()
    agent._update_resources()
    agent.stop()
    assert [(told.reports, len(told.metrics.values)) for told in cloud.messages] == [((), 7)] * messages


def test_metrics_survive_a_resource_report_and_are_removed_with_the_monitor(cloud: Cloud) -> None:
    agent = cloud.agent(settings=MONITORED)
    agent.start()
    assert agent.wait_ready(TIMEOUT)
    cloud.bus.cast(guest_commands.guest_spawn, spawn("s1"), to="a1")
    agent._update_resources()
    assert (cpu_percent(cloud), cpu_percent(cloud, "sim-0002")) == (1, 0)  # half of one CPU among 32
    list(agent._reporter.report(["sim-0001"], always=True))
    assert cpu_percent(cloud) == 1
    agent.stop()
    again = cloud.agent()
    again.start()
    assert again.wait_ready(TIMEOUT)
    again.stop()
    assert cloud.node().metrics == cloud.node("sim-0002").metrics == []
