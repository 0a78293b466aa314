"""The evacuation of a fenced host: priorities, limits, servers in a task, lost disks, and the host's return."""

import json
from dataclasses import replace

import pytest

from kilonova.compute.ha import modes, recoveries
from kilonova.compute.ha.destinations import MAX_ATTEMPTS
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core.context import Context
from kilonova.db import cell_schema
from kilonova.db.queries import host_recoveries, migrations
from kilonova.virt.driver import GuestFailed
from tests.workflows import move_requests
from tests.workflows.invariants import assert_stable, get_live_servers
from tests.workflows.live_migration_scenarios import HOST, on_host
from tests.workflows.live_migration_settings import OTHER
from tests.workflows.recovery_scenarios import REBUILD, get_progress, recover, repeat
from tests.workflows.scenarios import add_accelerators, from_volume, request_action, rescue

pytestmark = pytest.mark.slow(sample=15)
ADMIN = Context(user_id="admin", project_id="admin", is_admin=True, overwrite=False)


def describe(cloud, servers):
    """Return the vm_state of each server, and whether it has left the host."""
    live = get_live_servers(cloud)
    return [(live[server][1].vm_state, live[server][1].host != HOST) for server in servers]


def leave_room(cloud, hosts):
    """Leave room for one server of flavor 2 on each of so many other hosts, and for none on the rest."""
    for index, host in enumerate(cloud.driver.hosts()[1:]):
        uuid = cloud.driver.identity(host).uuid
        inventory, generation = cloud.placement.get_inventory(uuid)
        inventory["MEMORY_MB"]["reserved"] = inventory["MEMORY_MB"]["total"] - (3000 if index < hosts else 1)
        cloud.placement.set_inventory(uuid, inventory, generation)


def test_the_highest_priority_gets_the_last_room_and_the_others_are_named(cloud):
    low, high = (
        on_host(cloud, flavor_ref="2", networks="none", metadata=REBUILD | {"kilonova:ha_priority": priority})[0]
        for priority in ("10", "90")
    )
    leave_room(cloud, 1)
    recover(cloud)
    cloud.run()
    progress = get_progress(cloud)
    assert (progress.recovery.status, describe(cloud, (high, low))) == (
        "incomplete",
        [("active", True), ("active", False)],
    )
    left = progress.servers[1]
    assert (left.server, left.awaits_room, left.attempts, left.reason[:13]) == (low, True, 0, "No valid host")


@pytest.mark.parametrize("limit", ["max_evacuations_per_host", "max_evacuations"])
def test_evacuations_are_limited_and_can_be_cancelled(cloud, limit):
    on_host(cloud, 3, networks="none", metadata=REBUILD)
    cloud.settings = replace(cloud.settings, **{limit: 2})
    cloud.kill(whole=True)
    recover(cloud)
    cloud.run(until=lambda: get_progress(cloud).servers)
    assert [member.status for member in get_progress(cloud).servers] == ["moving", "moving", "waiting"]
    recoveries.give_order(cloud.api, ADMIN, HOST, "cancel")
    cloud.run()
    progress = get_progress(cloud)
    assert [progress.recovery.status, *(member.status for member in progress.servers)] == [
        "cancelled",
        "moved",
        "moved",
        "stays",
    ]


def test_a_server_ends_in_the_state_that_its_interrupted_task_was_to_reach(cloud):
    starting, stopping, rescued = servers = on_host(cloud, 3, networks="none", metadata=REBUILD)
    request_action(cloud, starting, "os-stop")
    rescue(cloud, rescued)
    cloud.run()
    cloud.process.agent._stop_serving()  # it still sends heartbeats
    request_action(cloud, starting, "os-start")
    request_action(cloud, stopping, "os-stop")
    cloud.work()
    recover(cloud)
    cloud.run(until=lambda: get_progress(cloud).servers)
    cloud.stop_agent()
    cloud.start_agent()
    cloud.run()
    assert describe(cloud, servers) == [("active", True), ("stopped", True), ("stopped", True)]


def test_a_server_is_not_rebuilt_empty_if_the_storage_is_wrongly_declared_as_shared(cloud):
    (server,) = on_host(cloud, networks="none")
    modes.set_mode(cloud.api, ADMIN, "host", HOST, modes.RECOVER, shared_storage=True)
    recover(cloud)
    cloud.run()
    (member,) = get_progress(cloud).servers
    assert (member.status, "does not have the server's files" in member.reason) == ("stays", True), member
    assert [host for host in cloud.driver.hosts() if cloud.guests_on(host)] == [HOST]
    with cloud.files["cell1"].read() as connection:
        assert migrations.list_hosts_to_clean(connection, server) == [], "its disks stay on the host"


def resized_to_the_host(cloud, **options):
    (server,) = on_host(cloud, host=OTHER, networks="none", metadata=REBUILD, **options)
    for host in cloud.driver.hosts()[2:]:
        move_requests.force_down(cloud, host)
    move_requests.migrate(cloud, server)
    cloud.run()
    for host in cloud.driver.hosts()[2:]:
        move_requests.force_down(cloud, host, down=False)
    assert describe(cloud, [server]) == [("resized", False)]
    return server


def test_a_recovery_does_not_replace_the_original_disks_of_a_resize_with_empty_ones(cloud):
    server = resized_to_the_host(cloud)
    recover(cloud)
    cloud.run()
    (member,) = get_progress(cloud).servers
    assert (member.status, "revert the resize" in member.reason) == ("stays", True), member
    assert move_requests.after(cloud, server, move_requests.revert).host == OTHER


def test_a_server_on_a_volume_that_awaits_the_confirmation_of_its_resize_is_recovered_and_confirmed(cloud):
    image = cloud.images.list_images(visibility="public")[0]["id"]
    root = from_volume()[0] | {"source_type": "image", "uuid": image, "boot_index": 0}
    server = resized_to_the_host(cloud, devices=[root])
    recover(cloud)
    cloud.run()
    assert (get_progress(cloud).recovery.status, describe(cloud, [server])) == ("done", [("active", True)])
    cloud.rounds.run("migrations")
    cloud.run()
    assert [host for host in cloud.driver.hosts() if cloud.guests_on(host)] == [get_live_servers(cloud)[server][1].host]
    assert_stable(cloud)


@pytest.mark.parametrize(("failures", "status"), [(1, "done"), (99, "incomplete")])
def test_a_server_that_fails_to_start_on_its_new_host_is_rebooted_or_stays_named(cloud, monkeypatch, failures, status):
    (server,) = on_host(cloud, networks="none", metadata=REBUILD)
    left = [failures]

    def fail_first(name):
        real = getattr(cloud.driver, name)

        def command(host, *arguments, **options):
            if host != HOST and not options.get("paused") and left[0]:
                left[0] -= 1
                raise GuestFailed(reason="no luck")
            return real(host, *arguments, **options)

        monkeypatch.setattr(cloud.driver, name, command)

    fail_first("power")
    fail_first("start")
    recover(cloud)
    cloud.run()
    assert get_progress(cloud).recovery.status == status
    for remaining, expected in ((99, "incomplete"), (0, "done")) if status == "incomplete" else ():
        left[0] = remaining
        repeat(cloud)
        assert get_progress(cloud).recovery.status == expected
    assert (describe(cloud, [server]), get_progress(cloud).servers[0].status) == ([("active", True)], "moved")


def test_a_repeated_recovery_remembers_which_servers_were_running(cloud):
    running, rescued = servers = on_host(cloud, 2, networks="none", metadata=REBUILD)
    rescue(cloud, rescued)
    cloud.run()
    cloud.bad_hosts = set(cloud.driver.hosts())
    recover(cloud)
    cloud.run()
    assert describe(cloud, servers) == [("active", False), ("rescued", False)]
    assert [member.attempts for member in get_progress(cloud).servers] == [MAX_ATTEMPTS] * 2
    cloud.bad_hosts = set()
    repeat(cloud)
    assert describe(cloud, (running, rescued)) == [("active", True), ("stopped", True)]


@pytest.mark.parametrize(("mode", "resumed"), [(modes.RECOVER, "active"), (modes.REPORT, "stopped")])
def test_protected_servers_are_started_when_their_host_reboots_before_it_is_fenced(cloud, mode, resumed):
    servers = [on_host(cloud, networks="none", metadata={"kilonova:ha": policy})[0] for policy in ("restart", "off")]
    modes.set_mode(cloud.api, ADMIN, "host", HOST, mode)
    cloud.process.agent.stop_all_guests(HOST)
    for _ in range(2):
        cloud.rounds.run("guests")
        cloud.clock.sleep(GRACE_S + 1)
        cloud.beat()
    cloud.run()
    assert describe(cloud, servers) == [(resumed, False), ("stopped", False)]


def test_a_host_cannot_be_confirmed_off_before_its_first_check(cloud):
    with cloud.files["cell1"].write() as connection:
        seen, epoch = host_recoveries.lock_agent(connection, HOST)
        events = (host_recoveries.Event(seen, "suspected", ""),)
        host_recoveries.add(connection, host_recoveries.Recovery("r", HOST, seen, epoch, "suspected", events))
    with pytest.raises(recoveries.RecoveryConflict, match="not been checked"):
        recoveries.give_order(cloud.api, cloud.context, HOST, "confirm-off")


def test_a_batch_of_an_earlier_release_recovers_the_server_that_its_failed_attempt_has_left_in_error(cloud):
    (server,) = on_host(cloud, networks="none", metadata=REBUILD)
    recover(cloud)
    stored = {"server": server, "name": "s", "status": "waiting", "way": "evacuation", "source": HOST, "attempts": 2}
    stored |= {"reason": "No valid host was found.", "busy_since": "2020-01-01T00:00:00", "priority": 50}
    with cloud.files["cell1"].write() as connection:
        connection.execute(cell_schema.move_batches.update().values(servers=json.dumps([stored])))
        connection.execute(cell_schema.instances.update().values(vm_state="error"))
    cloud.run()
    assert (get_progress(cloud).recovery.status, describe(cloud, [server])) == ("done", [("active", True)])


def test_a_server_has_the_accelerators_of_its_host_again_after_failed_evacuations(cloud):
    (server,) = on_host(add_accelerators(cloud), flavor_ref="fpga", networks="none", metadata=REBUILD)

    def list_devices():
        requests = cloud.api.accelerators.list_requests(server)
        return sorted((arq["device_rp_uuid"], arq["hostname"], arq["state"]) for arq in requests)

    before, cloud.bad_hosts = list_devices(), set(cloud.driver.hosts())
    recover(cloud)
    cloud.run()
    assert (bool(before), get_progress(cloud).servers[0].attempts, list_devices()) == (True, MAX_ATTEMPTS, before)
    cloud.bad_hosts = set()
    repeat(cloud)
    assert describe(cloud, [server]) == [("active", True)]
