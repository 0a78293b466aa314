"""Workflows wait for the first heartbeats after an outage of the control plane."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from kilonova.bus.live_migration import Plan
from kilonova.compute import move_batches, services
from kilonova.core import clock, states
from kilonova.core.context import Context
from kilonova.core.errors import TryAgain
from kilonova.db import cell_schema
from kilonova.db.queries import host_states, migrations, servers
from kilonova.db.queries.hosts import COMPUTE, assign_to_offline_agent
from kilonova.virt.simulated.settings import MigrationLink
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable, get_live_servers
from tests.workflows.live_migration_scenarios import HOST, migrate_live, on_host, set_enabled
from tests.workflows.live_migration_settings import ENDLESS, OTHER, status
from tests.workflows.move_requests import force_all_down, migrate
from tests.workflows.scenario_runner import _reconcile
from tests.workflows.scenarios import boot, remove, request_action

pytestmark = pytest.mark.slow(sample=15)
OUTAGE = 3600
ADMIN = Context(user_id="admin", project_id="admin", is_admin=True, overwrite=False)


def run_for(cloud: Cloud, seconds: int, step: int = 1) -> None:
    """Run the cloud in steps of some seconds."""
    for _ in range(0, seconds, step):
        cloud.work()
        cloud.clock.sleep(step)
        cloud.process.conductor.engine.renew()
        cloud.process.timers.fire()


def silence(cloud: Cloud, *hosts: str) -> None:
    """Give hosts another agent, whose last heartbeat was before the outage."""
    assign_to_offline_agent(cloud.files["cell1"], "silent", hosts, clock.after(-OUTAGE))
    cloud.process.directory.clear_cache()


def end_silence(cloud: Cloud) -> None:
    with cloud.files["cell1"].write() as connection:
        connection.execute(cell_schema.services.update().values(agent="agent-1"))
    cloud.process.directory.clear_cache()


def restart_without_agent(cloud: Cloud) -> None:
    cloud.stop_agent()
    cloud.kill(whole=True)
    cloud.clock.sleep(OUTAGE)


def start_migration(cloud: Cloud) -> str:
    (server,) = on_host(cloud)
    cloud.driver._migrations._link = ENDLESS
    migrate_live(cloud, server, OTHER)
    cloud.run(until=lambda: status(cloud, server) == "running")
    return server


@pytest.mark.parametrize("late", [HOST, OTHER])
def test_a_live_migration_continues_if_one_heartbeat_arrives_after_the_other(cloud: Cloud, late: str) -> None:
    server = start_migration(cloud)
    for _ in range(4):  # the workflow checks the hosts every 30 seconds, and must not add the periods up
        silence(cloud, late)
        run_for(cloud, 20)
        end_silence(cloud)
        run_for(cloud, 20)
        assert status(cloud, server) == "running"
    cloud.driver._migrations._link = MigrationLink()
    cloud.run()
    assert (status(cloud, server), assert_stable(cloud)[server].host) == ("completed", OTHER)


def test_the_time_in_which_both_hosts_were_down_does_not_count(cloud: Cloud) -> None:
    server = start_migration(cloud)
    silence(cloud, HOST, OTHER)
    run_for(cloud, 65)
    end_silence(cloud)
    silence(cloud, OTHER)
    run_for(cloud, 28)
    end_silence(cloud)
    run_for(cloud, 40)
    assert status(cloud, server) == "running"


def test_a_live_migration_is_aborted_if_the_destination_stays_down(cloud: Cloud) -> None:
    server = start_migration(cloud)
    silence(cloud, OTHER)
    cloud.run()
    found = get_live_servers(cloud)[server][1]
    assert (status(cloud, server), found.host, found.vm_state) == ("cancelled", HOST, states.ACTIVE)


@pytest.mark.parametrize("late", [None, HOST, OTHER])
def test_a_live_migration_that_completes_while_both_agents_are_down_ends_on_the_destination(cloud, late) -> None:
    server = start_migration(cloud)
    with cloud.files["cell1"].read() as connection:
        (migration,) = migrations.list_unfinished(connection)
    cloud.stop_agent()
    silence(cloud, HOST, OTHER)
    run_for(cloud, 4000, step=10)
    assert get_live_servers(cloud)[server][1].status == "MIGRATING"

    cloud.start_agent()
    cloud.driver._migrations._link = MigrationLink()
    assert cloud.driver.migrate(HOST, server, Plan(migration.uuid, 1 << 20, (), {})).phase == "left"
    end_silence(cloud)
    if late:
        silence(cloud, late)
        run_for(cloud, 4000, step=10)
        end_silence(cloud)
    cloud.run()
    _reconcile(cloud)
    found = assert_stable(cloud)[server]
    assert (status(cloud, server), found.host, found.vm_state) == ("completed", OTHER, states.ACTIVE)


def test_a_deletion_does_not_wait_for_the_agents_of_a_live_migration(cloud: Cloud) -> None:
    server = start_migration(cloud)
    silence(cloud, HOST, OTHER)
    run_for(cloud, 200, step=10)
    remove(cloud, server)
    cloud.run()
    assert get_live_servers(cloud) == {}


def test_a_server_that_was_accepted_before_an_outage_is_built(cloud: Cloud) -> None:
    (server,) = boot(cloud)
    restart_without_agent(cloud)
    run_for(cloud, 10)
    cloud.start_agent()
    cloud.run()
    assert assert_stable(cloud)[server].vm_state == states.ACTIVE


def test_a_migration_that_was_accepted_before_an_outage_finds_a_host(cloud: Cloud) -> None:
    (server,) = on_host(cloud)
    migrate(cloud, server)
    restart_without_agent(cloud)
    run_for(cloud, 10)
    cloud.start_agent()
    cloud.run()
    assert assert_stable(cloud)[server].vm_state == states.RESIZED


def test_a_drain_that_was_accepted_before_an_outage_moves_running_and_stopped_servers(cloud: Cloud) -> None:
    _, stopped = on_host(cloud, 2, networks="none")
    request_action(cloud, stopped, "os-stop")
    cloud.run()
    set_enabled(cloud, enabled=False)
    move_batches.start(cloud.api, ADMIN, HOST, "drain", parallel=2)
    restart_without_agent(cloud)
    run_for(cloud, 10)
    cloud.start_agent()
    cloud.run()
    assert [member.status for member in move_batches.get_latest(cloud.api, HOST).servers] == ["moved", "moved"]


def test_a_delayed_server_fails_once_the_hosts_that_could_have_built_it_are_forced_down(cloud: Cloud) -> None:
    (server,) = boot(cloud)
    restart_without_agent(cloud)
    run_for(cloud, 35)
    assert not get_live_servers(cloud)
    force_all_down(cloud)
    run_for(cloud, 35)
    assert get_live_servers(cloud)[server][1].vm_state == states.ERROR


def test_a_new_server_fails_at_once_if_its_host_is_down_while_others_are_up(cloud: Cloud) -> None:
    on_host(cloud)
    silence(cloud, OTHER)
    cloud.clock.sleep(2)
    (server,) = boot(cloud, host=OTHER)
    cloud.work()
    assert get_live_servers(cloud)[server][1].vm_state == states.ERROR


def test_a_delayed_server_does_not_wait_for_hosts_that_are_forced_down(cloud: Cloud) -> None:
    for host in cloud.process.agent.hosts:
        services.set_forced_down(cloud.api, *services.get_by_host(cloud.api, host, COMPUTE), forced_down=True)
    (server,) = boot(cloud)
    restart_without_agent(cloud)
    cloud.work()
    assert get_live_servers(cloud)[server][1].vm_state == states.ERROR


@pytest.mark.parametrize("outage", [4, 100, 400])
def test_a_new_server_waits_five_minutes_for_the_only_cell_with_hosts(cloud, outage):
    on_host(cloud)
    cloud.clock.sleep(2)
    with patch.object(host_states, "get_agent_activity", side_effect=TryAgain):
        (uuid,) = boot(cloud)
        run_for(cloud, outage, step=2)
    silence(cloud, *cloud.driver.hosts())
    run_for(cloud, 10)
    end_silence(cloud)
    cloud.run()
    fault = servers.get_faults(cloud.files["cell0"], [uuid]).get(uuid)
    assert assert_stable(cloud)[uuid].vm_state == (states.ERROR if outage > 300 else states.ACTIVE)
    assert outage < 300 or fault.message.endswith("A part of the cloud does not answer.")


@pytest.mark.parametrize(("seconds", "state"), [(2, states.ACTIVE), (10, states.ERROR)])
def test_a_new_server_waits_a_moment_if_all_hosts_of_a_cell_seem_down(cloud, seconds, state):
    on_host(cloud)
    silence(cloud, *cloud.driver.hosts())
    cloud.clock.sleep(2)
    (uuid,) = boot(cloud)
    run_for(cloud, seconds)
    end_silence(cloud)
    cloud.run()
    assert assert_stable(cloud)[uuid].vm_state == state
