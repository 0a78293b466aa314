"""Long live migrations: abort, forced completion, network loss, failed or full hosts, and overriding actions."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kilonova.bus.live_migration import Plan
from kilonova.compute import services
from kilonova.compute.servers import external_events, lock_and_reset
from kilonova.compute.servers.lookup import find
from kilonova.compute.servers.second_guest import GuestMayBeElsewhere
from kilonova.core import clock, ids, states
from kilonova.db import cell_schema
from kilonova.db.queries import migrations, servers
from kilonova.db.queries.hosts import COMPUTE
from kilonova.embedded.network.ports import _SIMULATED
from kilonova.virt.simulated.faults import FaultPlan, parse
from kilonova.virt.simulated.settings import MigrationLink
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable, get_live_servers, ports
from tests.workflows.live_migration_scenarios import HOST, control_migration, migrate_live, on_host
from tests.workflows.live_migration_settings import ENDLESS, OTHER, status
from tests.workflows.move_requests import evacuate, force_down
from tests.workflows.scenario_runner import FaultPoints, _reconcile
from tests.workflows.scenarios import (
    delete_last_server,
    detach_interface,
    fault,
    from_volume,
    guaranteed_port,
    request_action,
)

pytestmark = pytest.mark.slow(sample=10)


def end(cloud: Cloud, server: str) -> tuple[str, str | None, str]:
    """Run to completion, check for leaks, and return (migration status, server host, vm_state)."""
    cloud.run()
    found = assert_stable(cloud)[server]
    return status(cloud, server), found.host, found.vm_state


@pytest.fixture
def server(cloud: Cloud) -> str:
    return on_host(cloud, devices=from_volume())[0]


@pytest.fixture
def moving(cloud: Cloud, server: str) -> str:
    """A server whose migration to OTHER runs and does not converge."""
    cloud.driver._migrations._link = ENDLESS
    migrate_live(cloud, server, OTHER)
    cloud.run(until=lambda: status(cloud, server) == "running")
    return server


def cut_network(cloud: Cloud) -> None:
    cloud.driver._migrations._fault = FaultPlan([parse("transfer@1")]).check


def switch_to_post_copy(cloud: Cloud, server: str) -> None:
    part = cloud.process.agent._migrations
    part._settings = replace(part._settings, live_migration_permit_post_copy=True)
    control_migration(cloud, server, "force_complete")
    cloud.run(until=lambda: status(cloud, server) == "running (post-copy)")


def test_a_cut_network_rolls_the_migration_back(cloud: Cloud, moving: str) -> None:
    cut_network(cloud)
    assert end(cloud, moving) == ("failed", HOST, states.ACTIVE)
    assert "connection to the destination is lost" in fault(cloud, moving)


def test_the_server_shows_the_progress_until_the_end(cloud: Cloud, server: str) -> None:
    cloud.driver._migrations._link = MigrationLink(speed=8, dirty_rate=1)
    migrate_live(cloud, server, OTHER)
    cloud.run(until=lambda: get_live_servers(cloud)[server][1].progress > 0)
    assert 0 < get_live_servers(cloud)[server][1].progress < 100
    cloud.run()
    assert get_live_servers(cloud)[server][1].progress == 0


def test_ports_follow_the_guest_when_post_copy_begins(cloud: Cloud, moving: str) -> None:
    assert set(ports(cloud).values()) == {(moving, HOST)}
    switch_to_post_copy(cloud, moving)
    assert set(ports(cloud).values()) == {(moving, OTHER)}
    assert end(cloud, moving) == ("completed", OTHER, states.ACTIVE)


def test_a_cut_during_post_copy_loses_the_guest_until_a_hard_reboot(cloud: Cloud, moving: str) -> None:
    switch_to_post_copy(cloud, moving)
    cut_network(cloud)
    assert end(cloud, moving) == ("error", OTHER, states.ERROR)
    request_action(cloud, moving, "reboot-hard")
    assert end(cloud, moving) == ("error", OTHER, states.ACTIVE)


def test_an_abort_survives_the_death_of_conductor_and_hosts(cloud: Cloud, moving: str) -> None:
    control_migration(cloud, moving, "abort")
    cloud.kill(whole=True)
    assert end(cloud, moving) == ("cancelled", HOST, states.ACTIVE)


def test_a_deletion_aborts_the_migration(cloud: Cloud, moving: str) -> None:
    with cloud.files["cell1"].read() as connection:
        (running,) = migrations.list_live_in_progress(connection, moving)
    delete_last_server(cloud, moving)
    with cloud.files["cell1"].read() as connection:
        assert migrations.get(connection, running.uuid).status == "cancelled"
        assert migrations.list_page(connection, {"instance_uuid": moving}, None, 1) == []


@pytest.mark.parametrize("host", [HOST, OTHER])
def test_a_migration_is_aborted_when_one_of_its_hosts_is_forced_down(cloud: Cloud, moving: str, host: str) -> None:
    services.set_forced_down(cloud.api, *services.get_by_host(cloud.api, host, COMPUTE), forced_down=True)
    assert end(cloud, moving) == ("cancelled", HOST, states.ACTIVE)


def test_a_host_that_has_just_been_set_up_again_can_be_the_destination(cloud: Cloud) -> None:
    (server,) = on_host(cloud, networks="none")  # the wait for a port would outlast the cache
    force_down(cloud, OTHER)
    assert cloud.api.agent_of(OTHER).forced_down  # which is now cached
    services.set_forced_down(cloud.api, *services.get_by_host(cloud.api, OTHER, COMPUTE), forced_down=False)
    migrate_live(cloud, server, OTHER)
    assert end(cloud, server) == ("completed", OTHER, states.ACTIVE)


def test_when_both_hosts_are_down_and_forced_down_the_first_to_return_decides(cloud: Cloud, moving: str) -> None:
    cloud.stop_agent()
    for host in (HOST, OTHER):
        force_down(cloud, host)
    cloud.run(until=lambda: cloud.clock.seconds > 600)
    with pytest.raises(GuestMayBeElsewhere):
        request_action(cloud, moving, "reboot-hard")
    cloud.start_agent()
    cloud.run()
    _reconcile(cloud)
    assert end(cloud, moving)[2] == states.ACTIVE


def test_the_destination_decides_if_the_source_cannot_say_how_it_ended(
    cloud: Cloud, server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    send = cloud.driver.migrate

    def arrive_unnoticed(host: str, server: str, plan: Plan) -> None:
        cloud.driver.land(OTHER, server, plan.migration, send(host, server, plan).handover)
        raise OSError("the hypervisor does not answer")

    monkeypatch.setattr(cloud.driver, "migrate", arrive_unnoticed)
    migrate_live(cloud, server, OTHER)
    assert end(cloud, server) == ("completed", OTHER, states.ACTIVE)


@pytest.mark.parametrize(("driver", "announced"), [("ovn", False), ("openvswitch", True)])
def test_only_ports_of_neutrons_agents_name_a_destination_that_has_not_accepted_the_guest(
    cloud: Cloud, server: str, monkeypatch: pytest.MonkeyPatch, driver: str, announced: bool
) -> None:
    monkeypatch.setitem(_SIMULATED, "vif_details", {"bound_drivers": {"0": driver}})
    (port,) = ports(cloud)
    revision, cloud.bad_hosts = cloud.network.show_port(port)["revision_number"], {OTHER}
    migrate_live(cloud, server, OTHER)
    assert end(cloud, server) == ("error", HOST, states.ACTIVE)
    assert (cloud.network.show_port(port)["revision_number"] > revision) == announced


def test_the_guest_is_sent_when_the_network_service_has_prepared_its_port_on_the_destination(
    cloud: Cloud, server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(_SIMULATED, "vif_details", {"bound_drivers": {"0": "ovn"}})
    (port,) = ports(cloud)
    cloud.hold_events = True
    migrate_live(cloud, server, OTHER)
    cloud.work()
    assert status(cloud, server) == "preparing"
    profiles = {one["host"]: one["profile"].get("migrating_to") for one in cloud.network.list_bindings(port)}
    assert profiles == {HOST: OTHER, OTHER: None}
    cloud.hold_events = False
    cloud.work()
    assert status(cloud, server) != "preparing"
    assert end(cloud, server) == ("completed", OTHER, states.ACTIVE)


@pytest.mark.parametrize(("down_for", "sent_after", "polls"), [(0, 0, 1), (1, 1.2, 4), (5, 32, 7)])
def test_a_port_that_the_announcement_takes_down_is_polled_while_neutron_holds_its_event_back(
    cloud: Cloud, server: str, monkeypatch: pytest.MonkeyPatch, caplog, down_for, sent_after, polls
) -> None:
    monkeypatch.setitem(_SIMULATED, "vif_details", {"bound_drivers": {"0": "ovn"}})
    network, started, listed = cloud.api.network, clock.monotonic(), []
    update_port, list_ports = network.update_port, network.list_ports

    def list_with_status(**filters):
        listed.append(filters)
        is_down = clock.monotonic() - started < down_for
        return [port | {"status": "DOWN" if is_down else "ACTIVE"} for port in list_ports(**filters)]

    monkeypatch.setattr(network, "update_port", lambda *args: update_port(*args) | {"status": "DOWN"})
    monkeypatch.setattr(network, "list_ports", list_with_status)
    cloud.hold_events = True
    migrate_live(cloud, server, OTHER)
    cloud.run(until=lambda: status(cloud, server) == "completed")
    assert clock.monotonic() - started == pytest.approx(sent_after, abs=0.5)
    assert len(listed) == 4 + polls
    assert "neutron.conf" not in caplog.text
    monkeypatch.undo()
    cloud.hold_events = False
    assert end(cloud, server) == ("completed", OTHER, states.ACTIVE)


def test_a_migration_does_not_wait_for_a_disabled_port(cloud: Cloud, server: str) -> None:
    (port,) = ports(cloud)
    cloud.network.update_port(port, {"admin_state_up": False})
    migrate_live(cloud, server, OTHER)
    assert end(cloud, server) == ("completed", OTHER, states.ACTIVE)


def test_a_reconciler_removes_the_destination_that_a_failed_migration_has_left_in_a_port(
    cloud: Cloud, server: str
) -> None:
    (port,) = ports(cloud)
    profile = cloud.network.show_port(port)["binding:profile"]
    cloud.network.create_binding(port, OTHER)
    cloud.network.update_port(port, {"binding:profile": profile | {"migrating_to": OTHER}})
    _reconcile(cloud)
    assert [(one["host"], one["profile"]) for one in cloud.network.list_bindings(port)] == [(HOST, profile)]


def test_a_port_that_fails_on_the_destination_keeps_the_guest_on_its_source(cloud: Cloud, server: str) -> None:
    cloud.hold_events = True
    migrate_live(cloud, server, OTHER)
    cloud.work()
    assert status(cloud, server) == "preparing"
    (port,) = ports(cloud)
    external_events.deliver(cloud.api, cloud.context, [("network-vif-plugged", server, "failed", port)])
    assert end(cloud, server) == ("failed", HOST, states.ACTIVE)


def test_a_hard_reboot_follows_a_guest_that_left_while_its_state_was_reset(cloud: Cloud, server: str) -> None:
    def take_over() -> None:
        if points.passed[-1] == "after migrate":
            lock_and_reset.reset(cloud.api, cloud.context, find(cloud.api, cloud.context, server), "active")
            request_action(cloud, server, "reboot-hard")

    cloud.faults = points = FaultPoints(each=take_over)
    points.armed = True
    migrate_live(cloud, server, OTHER)
    assert end(cloud, server) == ("completed", OTHER, states.ACTIVE)
    assert cloud.spawns[-1] == (server, OTHER)


def test_the_next_host_is_tried_after_a_refusal_or_for_an_older_hypervisor(cloud: Cloud, server: str) -> None:
    nodes = cell_schema.compute_nodes
    with cloud.files["cell1"].write() as connection:
        connection.execute(nodes.update().where(nodes.c.host == OTHER).values(hypervisor_version=1))
    migrate_live(cloud, server, OTHER)
    assert end(cloud, server) == ("error", HOST, states.ACTIVE)
    assert "older hypervisor" in fault(cloud, server)
    on_host(cloud, host="sim-0004")  # which makes it the last choice
    cloud.bad_hosts = {"sim-0003"}
    migrate_live(cloud, server)
    assert end(cloud, server) == ("completed", "sim-0004", states.ACTIVE)


def test_a_destination_that_runs_full_is_refused_even_with_force(cloud: Cloud, server: str) -> None:
    migrate_live(cloud, server, OTHER, forced=True)
    provider, rival = cloud.driver.identity(OTHER).uuid, ids.new_uuid()
    memory = cloud.placement.get_inventory(provider)[0]["MEMORY_MB"]
    everything = {provider: {"resources": {"MEMORY_MB": memory["total"] - memory["reserved"]}}}
    cloud.placement.put_allocations(rival, everything, "p", "u", generation=None)
    cloud.run()
    cloud.placement.delete_allocations(rival)
    assert end(cloud, server) == ("error", HOST, states.ACTIVE)


def test_a_port_gets_its_bandwidth_from_the_destination(cloud: Cloud) -> None:
    port = guaranteed_port(cloud)
    (server,) = on_host(cloud, networks=[{"port": port}])
    migrate_live(cloud, server, OTHER)
    assert end(cloud, server) == ("completed", OTHER, states.ACTIVE)
    (provider,) = set(cloud.network.show_port(port)["binding:profile"]["allocation"].values())
    assert (
        cloud.placement.show_provider(provider)["root_provider_uuid"] == get_live_servers(cloud)[server][1].compute_id
    )


@pytest.mark.parametrize("then", ["failed move", "detach"])
def test_the_bandwidth_of_a_port_that_the_first_release_has_stored_is_accounted_for(cloud: Cloud, then: str) -> None:
    port = guaranteed_port(cloud)
    (server,) = on_host(cloud, networks=[{"port": port}])
    profile = cloud.network.show_port(port)["binding:profile"]
    (vif,) = get_live_servers(cloud)[server][1].network_info
    del vif["profile"], vif["details"], vif["resources"]
    with cloud.files["cell1"].write() as connection:
        servers.update(connection, server, {"network_info": [vif]})
    if then == "detach":
        detach_interface(cloud, server)
        cloud.run()
        assert assert_stable(cloud)[server].network_info == []
    else:
        cut_network(cloud)
        migrate_live(cloud, server, OTHER)
        assert end(cloud, server) == ("failed", HOST, states.ACTIVE)
        assert cloud.network.show_port(port)["binding:profile"] == profile


def test_an_evacuation_spares_a_guest_that_has_just_arrived_elsewhere(cloud: Cloud, moving: str) -> None:
    switch_to_post_copy(cloud, moving)
    force_down(cloud, HOST)
    evacuate(cloud, moving)
    cloud.run()
    _, found = get_live_servers(cloud)[moving]
    assert (found.host, found.task_state) == (OTHER, None)
    assert "needs no evacuation" in fault(cloud, moving)
