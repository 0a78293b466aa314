"""Drains: their plan, servers that are busy or arrive late, pause and cancel."""

from __future__ import annotations

import pytest

from kilonova.compute import move_batches, services
from kilonova.compute.move_batches import BatchStatusConflict, HostNotUp
from kilonova.compute.servers import lookup, resize
from kilonova.core.context import Context
from kilonova.core.errors import Forbidden
from kilonova.db.queries.hosts import COMPUTE
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable
from tests.workflows.live_migration_scenarios import HOST, control_migration, migrate_live, on_host, set_enabled
from tests.workflows.live_migration_settings import ENDLESS, OTHER, status
from tests.workflows.move_requests import server_in_the_wrong_cell
from tests.workflows.scenarios import booted, run_for, server_group

pytestmark = pytest.mark.slow(sample=3)
ADMIN = Context(user_id="admin", project_id="admin", is_admin=True, overwrite=False)


def statuses(cloud: Cloud) -> list[str]:
    """Return the status of the move batch, followed by the statuses of its servers."""
    batch = move_batches.get_latest(cloud.api, HOST)
    is_running = batch.status in ("running", "paused", "cancelling")
    assert (batch in move_batches.list_running(cloud.api)[0]) == is_running
    return [batch.status, *(member.status for member in batch.servers)]


def test_the_plan_counts_the_servers_before_each_and_the_drain_agrees(cloud: Cloud) -> None:
    on_host(cloud, 4, flavor_ref="2", networks="none")
    for host in cloud.driver.hosts()[1:]:  # room for one each
        uuid = cloud.driver.identity(host).uuid
        inventory, generation = cloud.placement.get_inventory(uuid)
        inventory["MEMORY_MB"]["reserved"] = inventory["MEMORY_MB"]["total"] - 3000
        cloud.placement.set_inventory(uuid, inventory, generation)
    plan = move_batches.plan_drain(cloud.api, ADMIN, HOST)
    assert {member.destination for member in plan} == {*cloud.driver.hosts()[1:], None}
    set_enabled(cloud, enabled=False)
    move_batches.start(cloud.api, ADMIN, HOST, "drain", parallel=1)
    cloud.run()
    assert statuses(cloud) == ["done", "moved", "moved", "moved", "stays"]
    for member in (plan[-1], move_batches.get_latest(cloud.api, HOST).servers[-1]):
        assert str(member.reason).startswith("No valid host")
    assert_stable(cloud)


def test_the_plan_names_the_filter_that_keeps_a_group_together(cloud: Cloud) -> None:
    first, _ = booted(cloud, 2, hints={"group": [server_group(cloud, "affinity")]})
    plan = move_batches.plan_drain(cloud.api, ADMIN, str(assert_stable(cloud)[first].host))
    assert ["ServerGroupAffinityFilter" in str(member.reason) for member in plan] == [True, True]


def test_a_paused_drain_starts_no_move_and_a_cancelled_one_finishes_those_under_way(cloud: Cloud) -> None:
    on_host(cloud, 3, networks="none")
    set_enabled(cloud, enabled=False)
    move_batches.start(cloud.api, ADMIN, HOST, "drain", parallel=1)
    cloud.work()
    move_batches.control_batch(cloud.api, ADMIN, HOST, "pause")
    cloud.kill(whole=True)
    run_for(cloud, 40)
    assert statuses(cloud) == ["paused", "moved", "waiting", "waiting"]
    with pytest.raises(BatchStatusConflict):
        move_batches.start(cloud.api, ADMIN, HOST, "restore")
    assert services.get_by_host(cloud.api, HOST, COMPUTE)[0].disabled
    move_batches.control_batch(cloud.api, ADMIN, HOST, "resume")
    cloud.work()
    move_batches.control_batch(cloud.api, ADMIN, HOST, "cancel")
    cloud.run()
    assert statuses(cloud) == ["cancelled", "moved", "moved", "stays"]
    assert_stable(cloud)


@pytest.mark.slow
def test_a_drain_waits_for_a_busy_server_and_for_one_that_is_on_its_way_there(cloud: Cloud) -> None:
    (busy,), (coming,) = on_host(cloud), on_host(cloud, host=OTHER)
    instant, cloud.driver._migrations._link = cloud.driver._migrations._link, ENDLESS
    migrate_live(cloud, busy)
    migrate_live(cloud, coming, HOST)
    cloud.work()
    move_batches.start(cloud.api, ADMIN, HOST, "drain")
    run_for(cloud, 5)
    assert statuses(cloud) == ["running", "waiting"]
    control_migration(cloud, busy, "force_complete")
    cloud.run(until=lambda: status(cloud, busy) == "completed")
    run_for(cloud, 5)
    assert statuses(cloud) == ["running", "gone"]
    cloud.driver._migrations._link = instant
    cloud.run()
    assert statuses(cloud) == ["done", "gone", "moved"]
    assert HOST not in {server.host for server in assert_stable(cloud).values()}


def test_a_host_that_is_down_is_not_drained(cloud: Cloud) -> None:
    services.set_forced_down(cloud.api, *services.get_by_host(cloud.api, HOST, COMPUTE), forced_down=True)
    with pytest.raises(HostNotUp, match="evacuate"):
        move_batches.plan_drain(cloud.api, ADMIN, HOST)
    with pytest.raises(HostNotUp, match="evacuate"):
        move_batches.start(cloud.api, ADMIN, HOST, "drain")


def test_a_cross_cell_drain_needs_the_policy_rule_and_cold_migrates_running_servers(cloud: Cloud) -> None:
    on_host(cloud, 1, networks="none")
    with pytest.raises(Forbidden, match="compute:servers:resize:cross_cell"):
        move_batches.start(cloud.api, ADMIN, HOST, "cross-cell-drain")
    set_enabled(cloud, enabled=False)
    move_batches.start(cloud.api, ADMIN, HOST, "cross-cell-drain", authorize=lambda _rule, _server: None)
    cloud.run()
    assert [(one.status, one.way) for one in move_batches.get_latest(cloud.api, HOST).servers] == [("moved", "cold")]
    assert_stable(cloud)


def test_a_cold_migration_to_a_named_host_of_another_cell_needs_the_policy_rule(cloud: Cloud) -> None:
    server = server_in_the_wrong_cell(cloud)
    found = lookup.find(cloud.api, ADMIN, server)
    host = next(host for host in cloud.driver.hosts() if host != found.server.host)
    with pytest.raises(resize.HostInOtherCell):
        resize.migrate(cloud.api, ADMIN, found, host)
    resize.migrate(cloud.api, ADMIN, found, host, cross_cell=True)
    cloud.run()
    moved = lookup.find(cloud.api, ADMIN, server)
    assert (moved.cell, moved.server.host, moved.server.vm_state) == (cloud.cell1, host, "resized")
