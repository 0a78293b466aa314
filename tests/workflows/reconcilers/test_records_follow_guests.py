"""After a restore, the records follow the guests, and nothing is taken from a guest."""

import sqlite3
from contextlib import closing

import pytest

from kilonova.agent.record_keeper import RecordKeeper
from kilonova.api.scheduler.cloud_overview import describe_workflow
from kilonova.cmd.support.deployment_status import list_problems
from kilonova.compute import cloud_status, host_evidence
from kilonova.compute.servers import shelved_images
from kilonova.compute.servers.lookup import find
from kilonova.compute.servers.second_guest import GuestMayBeElsewhere
from kilonova.conductor.reconciler_loop import RECONCILERS
from kilonova.core import clock, ids, states
from kilonova.db.cell_schema import agents, services
from kilonova.db.queries import restores
from kilonova.workflows import server_timeline
from tests.workflows import move_requests
from tests.workflows.database_backups import restore, save
from tests.workflows.invariants import assert_stable, attachments, get_server, guests, ports, volumes
from tests.workflows.live_migration_scenarios import HOST, migrate_live, on_host, set_enabled
from tests.workflows.move_requests import after
from tests.workflows.repairs import pending, reconcile_for_five_minutes, reconcile_manually
from tests.workflows.scenarios import (
    attach,
    attach_interface,
    boot,
    booted,
    from_volume,
    port,
    remove,
    request_action,
    run_for,
    volume,
)

OWN = ("api", "cell1", "placement")
SUBSETS = pytest.mark.parametrize("names", [OWN, ("cell1",), (*OWN, "network", "volumes")], ids="+".join)


def list_running(cloud):
    hosts = cloud.driver.hosts()
    return {(one.server, host) for host in hosts for one in cloud.guests_on(host) if one.power_state == states.RUNNING}


def settle(cloud):
    cloud.run()
    reconcile_for_five_minutes(cloud)


def list_corrections(cloud, uuid):
    timelines = server_timeline.read(cloud.api, find(cloud.api, cloud.context, uuid))
    return [timeline.note for timeline in timelines if timeline.name == "follow_guest"]


def read_problems(cloud):
    status = cloud_status.read(cloud.api, describe_workflow) | {"findings": [], "findings_error": None}
    return " ".join(list_problems(status))


@SUBSETS
def test_servers_that_have_returned_to_a_drained_host_keep_all_and_can_move_again(cloud, names):
    uuid = after(cloud, on_host(cloud, devices=from_volume())[0], migrate_live).uuid
    set_enabled(cloud, enabled=False)
    save(cloud, "drained")
    set_enabled(cloud, enabled=True)
    migrate_live(cloud, uuid, HOST)
    cloud.run()
    restore(cloud, "drained", names)
    settle(cloud)
    assert (assert_stable(cloud)[uuid].host, list_running(cloud)) == (HOST, {(uuid, HOST)})
    assert ["another host" in text for text in list_corrections(cloud, uuid)] == [True]
    assert not [finding for row in RECONCILERS for finding in pending(cloud, row.name)]
    assert after(cloud, uuid, migrate_live).host != HOST


@SUBSETS
def test_a_record_gets_the_flavor_volumes_and_power_state_of_its_guest(cloud, names):
    resized, started = booted(cloud, 2)
    request_action(cloud, started, "os-stop")
    cloud.own_volumes = frozenset([disk := volume(cloud)])
    cloud.run()
    save(cloud, "old")
    for request in (move_requests.resize, move_requests.confirm):
        request(cloud, resized)
        cloud.run()
    flavor = get_server(cloud, resized).flavor
    attach(cloud, resized, disk)
    request_action(cloud, started, "os-start")
    cloud.run()
    running = list_running(cloud)
    restore(cloud, "old", names)
    settle(cloud)
    alive = assert_stable(cloud, kept_volumes=cloud.own_volumes)
    assert (alive[resized].flavor, [one["id"] for one in alive[resized].attachments]) == (flavor, [disk])
    assert (alive[started].vm_state, list_running(cloud)) == (states.ACTIVE, running)


@pytest.mark.parametrize("task", ["scheduling", "spawning"])
def test_a_build_that_the_backup_has_interrupted_is_not_undone(cloud, task):
    (uuid,) = boot(cloud, devices=from_volume())
    cloud.hold_events = True
    cloud.run(until=lambda: task == "scheduling" or bool(guests(cloud)))
    save(cloud, "building")
    cloud.hold_events = False
    cloud.run()
    before = list_running(cloud), ports(cloud), attachments(cloud), set(volumes(cloud))
    cloud.clock.seconds += 86400
    restore(cloud, "building", OWN)
    settle(cloud)
    assert (list_running(cloud), ports(cloud), attachments(cloud), set(volumes(cloud))) == before
    assert assert_stable(cloud)[uuid].vm_state == states.ACTIVE


def test_one_command_makes_the_guests_that_are_newer_than_the_backup_servers_again(cloud):
    save(cloud, "empty")
    kept, deleted = booted(cloud, 2, devices=from_volume())
    remove(cloud, deleted)
    cloud.run()
    before, running = get_server(cloud, kept), list_running(cloud)
    restore(cloud, "empty", OWN)
    settle(cloud)
    assert [(kept in one.text, one.reason) for one in pending(cloud, "newer_guests")] == [
        (True, "newer than the backup")
    ]
    for row in RECONCILERS:  # an operator who applies everything else harms nothing
        reconcile_manually(cloud, row.name, apply_all=row.name != "newer_guests")
    assert len(reconcile_manually(cloud, "newer_guests", apply_all=True).done) == 1
    settle(cloud)
    (server,) = assert_stable(cloud).values()
    assert (server.project_id, server.network_info) == (before.project_id, before.network_info)
    assert (server.vm_state, list_running(cloud)) == (states.ACTIVE, running)


def test_the_stale_guest_on_an_evacuated_host_is_not_followed(cloud):
    uuid = move_requests.server_on_a_dead_host(cloud)
    old_host = get_server(cloud, uuid).host
    save(cloud, "old")
    move_requests.evacuate(cloud, uuid)
    cloud.run()
    new_host = get_server(cloud, uuid).host
    restore(cloud, "old", OWN)
    settle(cloud)
    assert (get_server(cloud, uuid).host, list_running(cloud)) == (new_host, {(uuid, new_host)})
    assert new_host != old_host


def test_no_guest_starts_while_a_host_has_been_silent_since_the_restore(cloud):
    (uuid,) = on_host(cloud)
    request_action(cloud, uuid, "os-stop")
    cloud.run()
    with cloud.files["cell1"].write() as connection:
        connection.execute(agents.insert().values(id="silent", epoch=1, version=1, last_seen_up=clock.after(-3600)))
        connection.execute(
            services.insert().values(
                host="far", binary="nova-compute", topic="compute", agent="silent", uuid=ids.new_uuid()
            )
        )
    save(cloud, "old")
    booted(cloud)
    restore(cloud, "old", OWN)
    run_for(cloud, 30)
    assert "openstack compute service set --down far nova-compute" in read_problems(cloud)
    for action in ("os-start", "reboot-hard"):
        with pytest.raises(GuestMayBeElsewhere, match="has not reported since the databases were restored"):
            request_action(cloud, uuid, action)
    with cloud.files["cell1"].write() as connection:
        connection.execute(services.update().where(services.c.host == "far").values(forced_down=True))
    request_action(cloud, uuid, "os-start")
    cloud.run()
    assert (uuid, HOST) in list_running(cloud)
    assert "may be older" not in read_problems(cloud)


def test_nothing_is_removed_on_the_word_of_an_agent_of_an_earlier_release(cloud, monkeypatch):
    monkeypatch.setattr(host_evidence, "_SAVES_RECORDS", "99")
    monkeypatch.setattr(RecordKeeper, "save", lambda *_: None)
    moved, started = booted(cloud, 2, devices=from_volume())
    request_action(cloud, started, "os-stop")
    cloud.run()
    save(cloud, "old")
    after(cloud, moved, migrate_live)
    request_action(cloud, started, "os-start")
    booted(cloud, devices=from_volume())
    before = list_running(cloud), ports(cloud), attachments(cloud)
    restore(cloud, "old", OWN)
    settle(cloud)
    assert (list_running(cloud), ports(cloud), attachments(cloud)) == before
    assert (moved, get_server(cloud, moved).host) in before[0]


def test_a_conductor_notices_that_a_workflow_which_it_has_ended_is_unfinished_again(cloud):
    (uuid,) = booted(cloud)
    move_requests.migrate(cloud, uuid)
    with (
        closing(sqlite3.connect(":memory:")) as standby,
        closing(sqlite3.connect(cloud.folder / "cell1.db")) as primary,
    ):
        primary.backup(standby)
        cloud.run()
        running = list_running(cloud)
        standby.backup(primary)
    cloud.process.conductor.engine.poll()
    cloud.process.pool.run()  # without a heartbeat
    with cloud.files["cell1"].read() as connection:
        assert restores.read(connection, 60).restored_at is not None
    settle(cloud)
    assert (assert_stable(cloud)[uuid].vm_state, list_running(cloud)) == (states.RESIZED, running)


@pytest.mark.parametrize("moves_first", [False, True])
def test_a_port_that_was_free_in_the_backup_is_attached_again(cloud, moves_first):
    (uuid,), own = booted(cloud), port(cloud)
    save(cloud, "old")
    attach_interface(cloud, uuid, own)
    cloud.run()
    restore(cloud, "old", ["network"])
    if moves_first:
        begun = cloud.clock.seconds
        migrate_live(cloud, uuid)
        cloud.run()
        assert cloud.clock.seconds < begun + 60
    settle(cloud)
    host = assert_stable(cloud)[uuid].host
    assert ports(cloud)[own] == (uuid, host)


def test_an_offloaded_server_loses_the_binding_of_the_backup_and_its_missing_image_is_reported(cloud):
    (uuid,) = booted(cloud)
    save(cloud, "old")
    server = after(cloud, uuid, move_requests.shelve)
    if server.host:
        server = after(cloud, uuid, move_requests.offload)
    restore(cloud, "old", (*OWN, "network"))
    settle(cloud)
    assert (assert_stable(cloud)[uuid].vm_state, pending(cloud, "shelved_servers")) == (states.SHELVED_OFFLOADED, [])
    assert ["left its host" in text for text in list_corrections(cloud, uuid)] == [True]
    shelved_images.delete(cloud.api.images, server.system_metadata["shelved_image_id"])
    assert ["is missing" in finding.text for finding in pending(cloud, "shelved_servers")] == [True]


@pytest.mark.parametrize("begins_late", [False, True])
def test_an_unconfirmed_resize_holds_the_room_on_its_source_again(cloud, begins_late):
    (uuid,) = booted(cloud)
    save(cloud, "old")
    after(cloud, uuid, migrate_live if begins_late else move_requests.resize)
    restore(cloud, "old", OWN)
    cloud.run()
    if begins_late:
        move_requests.resize(cloud, uuid)
    settle(cloud)
    assert assert_stable(cloud)[uuid].vm_state == states.RESIZED
