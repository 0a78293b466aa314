"""Reconcilers repair leftovers that no workflow owns, leave other resources alone, and are idempotent."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any
from unittest import mock

import pytest
import sqlalchemy as sa

from kilonova.cells import group_hosts as taken
from kilonova.cells.cell_databases import API
from kilonova.compute.servers.network.network_info import refresh
from kilonova.compute.settings import ComputeSettings
from kilonova.conductor.reconciler_loop import INITIAL_DELAY_S, RECONCILERS
from kilonova.conductor.reconcilers import guests as guest_checks
from kilonova.conductor.reconcilers import stuck_boots, stuck_servers
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import ids
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import build_requests, servers
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.virt.driver import GuestState
from tests.support.waiting import advance
from tests.workflows.cloud import Cloud
from tests.workflows.harness import live_rows
from tests.workflows.invariants import allocations, assert_stable, get_live_servers, guests
from tests.workflows.repairs import apply_findings, pending
from tests.workflows.scenarios import (
    Interruption,
    boot,
    booted,
    delete_all_servers,
    delete_last_server,
    remove,
    report_event,
    server_group,
    skip_time,
)

pytestmark = pytest.mark.slow(sample=10)
LIST_EACH_S = ComputeSettings().sync_power_state_interval


@pytest.fixture(autouse=True)
def sound(cloud: Cloud) -> Any:
    """Assert after each test that no reconciler finds anything more to repair."""
    yield
    cloud.run()
    for row in RECONCILERS:
        assert cloud.rounds.run(row.name) == 0, row.name


def test_a_sound_cloud_is_left_alone(cloud: Cloud) -> None:
    booted(cloud, 3)
    before = assert_stable(cloud)
    for _ in range(3):
        skip_time(cloud, 700)
        assert [cloud.rounds.run(row.name) for row in RECONCILERS] == [0] * len(RECONCILERS)
    assert assert_stable(cloud) == before
    assert cloud.rounds.leaks == {}


def test_reconcilers_run_a_minute_apart_at_least() -> None:
    assert all(row.interval >= 60 for row in RECONCILERS)
    assert len({row.name for row in RECONCILERS}) == len(RECONCILERS)


# -- guests ------------------------------------------------------------------------------------------------------------


def test_the_guest_of_a_server_deleted_while_its_agent_was_down_is_removed_when_that_is_back(cloud: Cloud) -> None:
    gone, kept = booted(cloud, 2)
    cloud.rounds.run("guests")
    cloud.stop_agent()
    cloud.clock.seconds += 100
    remove(cloud, gone)
    cloud.run()
    assert cloud.rounds.run("guests") == 0  # nobody is there to be asked
    cloud.start_agent()
    cloud.work()
    assert cloud.rounds.run("guests") == 1
    cloud.run()
    assert set(assert_stable(cloud)) == {kept}
    assert cloud.rounds.leaks == {"guests": 1}


def test_an_agent_that_was_cut_off_and_comes_back_unchanged_is_asked_as_well(cloud: Cloud) -> None:
    (gone,) = booted(cloud)
    cloud.rounds.run("guests")
    agent, cloud.process.agent = cloud.process.agent, None
    cloud.clock.seconds += 100
    cloud.process.directory.clear_cache()
    remove(cloud, gone)
    cloud.run()
    cloud.rounds.run("guests")
    cloud.process.agent = agent
    cloud.work()
    assert cloud.rounds.run("guests") == 1
    cloud.run()
    assert guests(cloud) == set()


def test_a_guest_on_another_host_than_its_servers_is_reported_if_it_is_the_only_one_unless_it_is_moving(
    cloud: Cloud,
) -> None:
    (uuid,) = booted(cloud)
    server = get_live_servers(cloud)[uuid][1]
    other = next(host for host in cloud.driver.hosts() if host != server.host)
    with cloud.files["cell1"].write() as c:
        c.execute(sa.update(cell_schema.instances).values(host=other))
        c.execute(
            cell_schema.migrations.insert().values(
                uuid=ids.new_uuid(), instance_uuid=uuid, migration_type="resize", status="finished"
            )
        )
    assert cloud.rounds.run("guests") == 0
    assert pending(cloud, "guests") == []
    with cloud.files["cell1"].write() as c:
        c.execute(sa.update(cell_schema.migrations).values(status="confirmed"))
    skip_time(cloud, LIST_EACH_S)
    assert cloud.rounds.run("guests") == 0
    assert len(pending(cloud, "guests")) == len(guests(cloud)) == 1


def test_an_agent_that_serves_two_cells_is_checked_for_each(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    (uuid,) = booted(cloud)
    (cell,) = (cell for cell in cloud.api.cells if cell.name == "cell1")
    state = ReconcilerState(lambda _seconds: False)
    with monkeypatch.context() as patch:
        patch.setattr(type(cloud.api.cells), "__iter__", lambda _cells: iter([replace(cell, uuid="another")]))
        assert list(guest_checks.find(cloud.api, state)) == []
    cloud.driver.remove(get_live_servers(cloud)[uuid][1].host, uuid, ())
    assert [uuid in finding.text for finding in guest_checks.find(cloud.api, state)] == [True]


def test_a_guest_that_arrived_by_a_live_migration_with_an_unknown_end_is_followed(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    arrived_at = str(get_live_servers(cloud)[uuid][1].host)
    source = next(host for host in cloud.driver.hosts() if host != arrived_at)
    migration = {"migration_type": "live-migration", "status": "error", "dest_compute": arrived_at}
    with cloud.files["cell1"].write() as c:
        c.execute(sa.update(cell_schema.instances).values(host=source, vm_state="error"))
        c.execute(cell_schema.migrations.insert().values(uuid=ids.new_uuid(), instance_uuid=uuid, **migration))
    assert cloud.rounds.run("guests") == 1
    server = get_live_servers(cloud)[uuid][1]
    assert (server.host, server.vm_state) == (arrived_at, "active")
    assert [guest.server for guest in cloud.driver.guests(arrived_at)] == [uuid]


def test_a_guest_that_was_never_ours_is_left_alone(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    host = str(get_live_servers(cloud)[uuid][1].host)
    own = cloud.driver.guests
    stranger = GuestState(ids.new_uuid(), "by-hand", 1)
    cloud.driver.guests = lambda asked: [*own(asked), *([stranger] if asked == host else [])]
    assert cloud.rounds.run("guests") == 0


def test_guests_of_builds_under_way_are_left_alone(clouds: Callable[..., Cloud]) -> None:
    cloud = clouds(slow_plug=True)
    cloud.hold_events = True
    boot(cloud, 3)
    cloud.work()
    assert len(guests(cloud)) == 3
    assert [cloud.rounds.run(row.name) for row in RECONCILERS] == [0] * len(RECONCILERS)
    cloud.run()


# -- allocations -------------------------------------------------------------------------------------------------------


def test_allocations_of_an_unknown_consumer_are_released_only_by_an_operator(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    provider = get_live_servers(cloud)[uuid][1].compute_id
    orphan = ids.new_uuid()
    cloud.placement.claim(
        orphan,
        {"allocations": {provider: {"resources": {"VCPU": 1, "MEMORY_MB": 64}}}, "mappings": {"": [provider]}},
        "p",
        "u",
        version="1.36",
    )
    assert apply_findings(cloud, "allocations") == 1
    assert {consumer for consumer, *_ in allocations(cloud)} == {uuid}


def test_allocations_of_a_server_in_error_without_a_host_are_released(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    with cloud.files["cell1"].write() as c:
        c.execute(sa.update(cell_schema.instances).values(host=None, vm_state="error"))
    cloud.rounds.run("allocations")
    skip_time(cloud, GRACE_S + 1)
    assert cloud.rounds.run("allocations") == 1
    assert allocations(cloud) == set()
    cloud.rounds.run("guests")  # the guest is nobody's as well
    assert uuid in get_live_servers(cloud)


def test_what_other_services_hold_is_left_alone(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    provider = str(get_live_servers(cloud)[uuid][1].compute_id)
    other = {"allocations": {provider: {"resources": {"DISK_GB": 1}}}, "mappings": {"": [provider]}}
    cloud.placement.claim(ids.new_uuid(), other, "p", "u", version="1.36")
    move = ids.new_uuid()
    shape = {"allocations": {provider: {"resources": {"VCPU": 1}}}, "mappings": {"": [provider]}}
    cloud.placement.claim(move, shape, "p", "u", version="1.36")
    with cloud.files["cell1"].write() as c:
        c.execute(
            cell_schema.migrations.insert().values(
                uuid=move, instance_uuid=uuid, migration_type="resize", status="migrating"
            )
        )
    cloud.rounds.run("allocations")
    skip_time(cloud, GRACE_S + 1)
    assert cloud.rounds.run("allocations") == 0


def test_allocations_of_a_pending_request_are_left_alone(cloud: Cloud) -> None:
    (uuid,) = boot(cloud)
    found: list[int] = []

    def look() -> None:
        found.append(cloud.rounds.run("allocations"))
        cloud.clock.seconds += GRACE_S + 1
        found.append(cloud.rounds.run("allocations"))

    cloud.faults = Interruption(1, "effect", look)  # claimed, and not handed over
    cloud.faults.armed = True
    cloud.run()
    assert found == [0, 0]
    assert set(assert_stable(cloud)) == {uuid}


# -- hosts of server groups --------------------------------------------------------------------------------------------


def test_a_host_that_a_member_holds_without_being_there_is_free_after_a_while(cloud: Cloud) -> None:
    of = server_group(cloud)
    here, gone = booted(cloud, 2, hints={"group": [of]})
    home = str(get_live_servers(cloud)[here][1].host)
    remove(cloud, gone)
    cloud.run()
    free = [host for host in cloud.driver.hosts() if host != home]
    taken.reserve(cloud.api.cells, of, {here: free[0], gone: free[1]})  # by who had stood still and knows of nothing
    assert cloud.rounds.run("group_hosts") == 0
    skip_time(cloud, GRACE_S + 1)
    assert cloud.rounds.run("group_hosts") == 2
    assert taken.list_member_hosts(cloud.api.cells, of) == {(here, home)}


def test_a_member_that_nobody_recorded_is_recorded_where_it_is(cloud: Cloud) -> None:
    of = server_group(cloud)
    uuids = booted(cloud, 2, hints={"group": [of]})
    before = taken.list_member_hosts(cloud.api.cells, of)
    taken.release(cloud.api.cells.api, uuids)
    cloud.rounds.run("group_hosts")
    skip_time(cloud, GRACE_S + 1)
    assert cloud.rounds.run("group_hosts") == 2
    assert taken.list_member_hosts(cloud.api.cells, of) == before


# -- stuck boots, stuck servers ----------------------------------------------------------------------------------------


def insert_held(cloud: Cloud, server: str) -> str:
    database, tables = cloud.api.database(cloud.cell1)
    new = NewWorkflow(ids.new_uuid(), "delete", server, {}, cloud.context.to_message())
    with database.write() as connection:
        journal.insert(connection, tables, new, held=True)
    return new.id


def test_a_held_workflow_of_a_server_that_is_there_is_let_go_in_time(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    insert_held(cloud, uuid)
    assert cloud.rounds.run("stuck_boots") == 0
    skip_time(cloud, stuck_boots.GRACE_S + 1)
    assert cloud.rounds.run("stuck_boots") == 1
    cloud.run()
    assert get_live_servers(cloud) == {}


def test_a_held_workflow_of_a_server_that_was_never_handed_over_is_discarded_with_it(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    insert_held(cloud, uuid)
    with cloud.files["api"].write() as c:
        build_requests.delete_unscheduled(c, uuid)
    skip_time(cloud, stuck_boots.GRACE_S + 1)
    assert cloud.rounds.run("stuck_boots") == 1
    assert get_live_servers(cloud) == {}
    assert live_rows(cloud.api) == []
    cloud.rounds.run("guests")
    cloud.rounds.run("allocations")
    skip_time(cloud, GRACE_S + 1)
    assert cloud.rounds.run("allocations") == 1


def test_a_request_that_no_workflow_knows_ends_in_cell0_with_a_fault(cloud: Cloud) -> None:
    boot(cloud, 2)
    database, tables = cloud.api.database(API)
    with database.write() as connection:
        connection.execute(sa.delete(tables.workflows))
    cloud.process.pool.tasks.clear()
    skip_time(cloud, stuck_boots.GRACE_S + 1)
    assert cloud.rounds.run("stuck_boots") == 2
    assert cloud.rounds.run("stuck_boots") == 0
    cloud.run()
    assert {server.vm_state for server in assert_stable(cloud).values()} == {"error"}
    assert {name for name, _ in get_live_servers(cloud).values()} == {"cell0"}
    delete_all_servers(cloud)


def test_a_server_marked_for_deletion_that_nobody_deletes_is_deleted(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    with cloud.files["cell1"].write() as c:
        servers.update(c, uuid, {"task_state": "deleting"})
    assert cloud.rounds.run("stuck_servers") == 0
    skip_time(cloud, stuck_servers.GRACE_S + 1)
    assert cloud.rounds.run("stuck_servers") == 1
    assert cloud.rounds.run("stuck_servers") == 0
    cloud.run()
    assert assert_stable(cloud) == {}


def test_a_server_keeps_its_state_and_loses_a_task_that_nobody_does(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    with cloud.files["cell1"].write() as c:
        servers.update(c, uuid, {"task_state": "powering-off"})
    skip_time(cloud, stuck_servers.GRACE_S + 1)
    assert cloud.rounds.run("stuck_servers") == 1
    server = get_live_servers(cloud)[uuid][1]
    assert (server.vm_state, server.task_state) == ("active", None)
    assert "powering-off was interrupted" in servers.get_faults(cloud.files["cell1"], [uuid])[uuid].message
    delete_all_servers(cloud)


def test_a_server_being_built_that_nobody_builds_is_in_error(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    with cloud.files["cell1"].write() as c:
        servers.update(c, uuid, {"vm_state": "building", "task_state": "spawning"})
    skip_time(cloud, stuck_servers.GRACE_S + 1)
    assert cloud.rounds.run("stuck_servers") == 1
    server = get_live_servers(cloud)[uuid][1]
    assert (server.vm_state, server.task_state) == ("error", None)
    assert "interrupted" in servers.get_faults(cloud.files["cell1"], [uuid])[uuid].message
    tidy_error(cloud, uuid)


def tidy_error(cloud: Cloud, uuid: str) -> None:
    delete_last_server(cloud, uuid)


# -- usage of quotas ---------------------------------------------------------------------------------------------------


def test_a_wrong_usage_is_corrected_at_once(cloud: Cloud) -> None:
    booted(cloud, 2)
    with cloud.files["api"].write() as c:
        c.execute(sa.update(api_schema.quota_usages).values(instances=7, ram=0))
    with pytest.raises(AssertionError):
        assert_stable(cloud)
    assert cloud.rounds.run("quota_usage") == 1
    assert_stable(cloud)


def test_a_server_counts_with_its_own_size_after_a_while(cloud: Cloud) -> None:
    booted(cloud, 2)
    with cloud.files["api"].write() as c:
        c.execute(sa.update(api_schema.instance_mappings).values(vcpus=7))
    assert [cloud.rounds.run(name) for name in ("quota_usage", "mappings")] == [1, 0]
    skip_time(cloud, GRACE_S + 1)
    assert cloud.rounds.run("mappings") == 2
    assert_stable(cloud)


# -- network information -----------------------------------------------------------------------------------------------


def floating_ip(cloud: Cloud, port: str) -> dict[str, Any]:
    rest = cloud.network._rest
    (public,) = (net for net in cloud.network.list_networks() if net["name"] == "public")
    body = {"floatingip": {"floating_network_id": public["id"], "port_id": port, "tenant_id": cloud.context.project_id}}
    return dict(rest.call("POST", "/v2.0/floatingips", json=body)["floatingip"])


def test_a_floating_ip_appears_at_its_server_and_goes_with_it(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    (vif,) = get_live_servers(cloud)[uuid][1].network_info
    made = floating_ip(cloud, vif["id"])
    cloud.run()
    (vif,) = get_live_servers(cloud)[uuid][1].network_info
    assert vif["floating_ips"] == [
        {
            "address": made["floating_ip_address"],
            "version": 4,
            "fixed_address": vif["fixed_ips"][0]["address"],
        }
    ]
    assert refresh(cloud.api, cloud.cell1, uuid) is False
    cloud.network._rest.call("DELETE", f"/v2.0/floatingips/{made['id']}")
    cloud.run()
    (vif,) = get_live_servers(cloud)[uuid][1].network_info
    assert vif["floating_ips"] == []
    delete_all_servers(cloud)


def test_a_port_that_is_deleted_leaves_the_server_with_the_event(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    (vif,) = get_live_servers(cloud)[uuid][1].network_info
    cloud.network.delete_port(vif["id"])  # by a service, of which the network service tells nothing
    refresh(cloud.api, cloud.cell1, uuid)
    assert get_live_servers(cloud)[uuid][1].network_info == [vif]
    report_event(cloud, "network-vif-deleted", uuid, vif["id"])
    cloud.run()
    assert get_live_servers(cloud)[uuid][1].network_info == []


def test_a_refresh_is_harmless_for_a_deleted_server_or_during_a_network_outage(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    (vif,) = get_live_servers(cloud)[uuid][1].network_info
    floating_ip(cloud, vif["id"])
    cloud.away = {"network"}
    cloud.run()
    assert get_live_servers(cloud)[uuid][1].network_info == [vif]
    cloud.away = set()
    assert refresh(cloud.api, cloud.cell1, ids.new_uuid()) is False


# -- the thread ---------------------------------------------------------------------------------------------------


def test_the_reconciler_loop_starts_and_stops(cloud: Cloud) -> None:
    with mock.patch.object(cloud.rounds, "run") as run:
        cloud.rounds.periodic.start()
        advance(INITIAL_DELAY_S + len(RECONCILERS))
        assert {call.args[0] for call in run.call_args_list} == {row.name for row in RECONCILERS}
        cloud.rounds.periodic.stop()
        run.reset_mock()
        advance(600)
        run.assert_not_called()
