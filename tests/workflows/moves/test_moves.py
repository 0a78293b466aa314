"""Rules for server moves that `invariants.py` cannot check, and the periodic tasks for moves."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from unittest import mock

import pytest

from kilonova.api.scheduler.server_timeline import format_action
from kilonova.bus.calls import ListGuests, RemoveGuests, list_guests, remove_guests
from kilonova.cells import group_hosts
from kilonova.compute.servers import lock_and_reset
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.migration_setup import ResizeUnconfirmed
from kilonova.compute.servers.resize import NotResized
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core import states
from kilonova.core.scheduling.group_policy import HostRefused
from kilonova.db import cell_schema
from kilonova.db.queries import leak_evidence, servers
from kilonova.workflows import server_timeline
from tests.workflows import move_requests
from tests.workflows.cloud import Cloud
from tests.workflows.fake_manila import share
from tests.workflows.invariants import assert_stable, get_live_servers, guests, running_twice
from tests.workflows.move_requests import after
from tests.workflows.repairs import apply_findings, run_twice
from tests.workflows.scenario_runner import FaultPoints, ScenarioRunner
from tests.workflows.scenarios import (
    add_accelerators,
    attach_share,
    booted,
    create_image,
    delete_last_server,
    request_action,
    server_group,
    soft_delete,
)
from tests.workflows.workflow_scenarios import BY_NAME

pytestmark = pytest.mark.slow(sample=15)
HOSTS = {f"sim-000{number}" for number in range(1, 5)}


def later(cloud: Cloud, seconds: float, *reconcilers: str) -> None:
    cloud.clock.seconds += seconds
    cloud.work()
    for name in reconcilers:
        cloud.rounds.run(name)
    cloud.run()


def configure(cloud: Cloud, **options: int) -> None:
    cloud.settings = replace(cloud.settings, **options)
    cloud.kill(whole=True)


@pytest.mark.parametrize("scenario", ["resize", "revertResize", "evacuate"])
def test_two_guests_of_a_server_never_run(runner: ScenarioRunner, scenario: str) -> None:
    twice: list[str] = []
    runner.run(BY_NAME[scenario], FaultPoints(each=lambda: twice.extend(running_twice(runner.cloud))))
    assert twice == []


def test_a_server_runs_on_its_source_again_if_no_destination_takes_it(cloud: Cloud) -> None:
    before = after(cloud, move_requests.server_with_bandwidth(cloud))
    cloud.bad_hosts = HOSTS - {str(before.host)}
    now = after(cloud, before.uuid, move_requests.resize)
    assert (now.vm_state, now.host, now.flavor) == (states.ACTIVE, before.host, before.flavor)


def test_a_server_that_cannot_start_anywhere_is_in_error_until_a_hard_reboot(cloud: Cloud) -> None:
    (server,) = booted(cloud)
    cloud.bad_hosts = HOSTS
    assert after(cloud, server, move_requests.resize).vm_state == states.ERROR
    cloud.bad_hosts = set()
    assert after(cloud, server, partial(request_action, action="reboot-hard")).vm_state == states.ACTIVE


def test_a_revert_keeps_the_copy_if_the_source_has_lost_the_original(cloud: Cloud) -> None:
    before = after(cloud, booted(cloud)[0])
    resized = after(cloud, before.uuid, move_requests.resize)
    cloud.driver.remove(str(before.host), before.uuid, ())
    move_requests.revert(cloud, before.uuid)
    cloud.run()
    now = after(cloud, before.uuid, move_requests.confirm)
    assert (now.vm_state, now.host) == (states.ACTIVE, resized.host)


def test_moves_keep_the_policy_of_a_group(cloud: Cloud) -> None:
    first, second, _ = booted(cloud, 3, hints={"group": [server_group(cloud)]})
    assert after(cloud, first, move_requests.migrate).vm_state == states.RESIZED
    assert after(cloud, second, move_requests.migrate).vm_state == states.ACTIVE, (
        "the first may still go back to its source"
    )
    after(cloud, first, move_requests.confirm)
    assert after(cloud, second, move_requests.migrate).vm_state == states.RESIZED


def test_the_only_member_of_an_affinity_group_can_move(cloud: Cloud) -> None:
    (server,) = booted(cloud, hints={"group": [server_group(cloud, "affinity")]})
    move_requests.migrate(cloud, server)
    cloud.run()
    assert after(cloud, server, move_requests.confirm).vm_state == states.ACTIVE


@pytest.mark.parametrize("end", [move_requests.confirm, move_requests.revert])
def test_no_server_joins_an_affinity_group_whose_member_has_two_hosts(cloud, end):
    group = server_group(cloud, "affinity")
    (first,) = booted(cloud, hints={"group": [group]})
    source, moved = after(cloud, first).host, after(cloud, first, move_requests.migrate)
    (early,) = booted(cloud, hints={"group": [group]})
    assert "unconfirmed migration" in servers.get_faults(cloud.files["cell0"], [early])[early].details
    for host in (source, moved.host):  # a forced host, or a scheduler that has read the group before the move
        with pytest.raises(HostRefused, match="unconfirmed migration"):
            group_hosts.reserve(cloud.api.cells, group, {early: host})
    host = after(cloud, first, end).host
    assert after(cloud, booted(cloud, hints={"group": [group]})[0]).host == host


def test_shares_are_mounted_where_the_server_is(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cloud.driver, "connector", lambda host: {"host": host, "ip": f"127.0.0.{host[-1]}"})
    (server,), cloud.manila.shares = booted(cloud), [share()]
    after(cloud, server, partial(request_action, action="os-stop"))
    after(cloud, server, partial(attach_share, share=cloud.manila.shares[0]["id"]))
    after(cloud, server, partial(request_action, action="os-start"))
    for request in (move_requests.migrate, move_requests.revert):
        host = str(after(cloud, server, request).host)
        assert [rule["access_to"] for rule in cloud.manila.rules.values() if rule["state"] == "active"] == [
            f"127.0.0.{host[-1]}"
        ]


def test_accelerators_are_bound_anew_after_shelving_and_an_evacuation(cloud: Cloud) -> None:
    (server,) = booted(add_accelerators(cloud), flavor_ref="fpga", networks="none")
    move_requests.force_down(
        cloud, after(cloud, server, move_requests.shelve, move_requests.offload, move_requests.unshelve).host
    )
    assert after(cloud, server, move_requests.evacuate).vm_state == states.ACTIVE


def test_a_soft_deletion_confirms_a_resize(cloud: Cloud) -> None:
    server = after(cloud, booted(cloud)[0], move_requests.resize, soft_delete)
    assert (server.vm_state, guests(cloud)) == (states.SOFT_DELETED, {(server.uuid, server.host)})


def test_a_deletion_during_a_confirmation_releases_the_source_after_an_outage_of_placement(cloud: Cloud) -> None:
    server = after(cloud, booted(cloud)[0], move_requests.resize).uuid
    cloud.away.add("placement")
    cloud.process.timers.after(120, cloud.away.clear)
    move_requests.confirm(cloud, server)
    cloud.work()
    delete_last_server(cloud, server)


def test_a_confirmation_that_fails_is_not_recorded_as_undone(cloud):
    server = after(cloud, booted(cloud)[0], move_requests.resize).uuid
    with mock.patch.object(cloud.driver, "discard", side_effect=OSError):
        move_requests.confirm(cloud, server)
        cloud.run()
    assert get_live_servers(cloud)[server][1].vm_state == states.ACTIVE
    with cloud.files["cell1"].read() as connection:
        assert ("confirm_resize", "failed") in [row[:2] for row in leak_evidence.list_workflows(connection, server)]


def test_a_resize_is_confirmed_after_the_window(cloud: Cloud) -> None:
    configure(cloud, resize_confirm_window=600)
    server = after(cloud, booted(cloud)[0], move_requests.resize).uuid
    for state in (states.RESIZED, states.ACTIVE):
        later(cloud, 301, "migrations")
        assert assert_stable(cloud)[server].vm_state == state


def test_nothing_confirms_a_resize_while_its_destination_is_down(cloud: Cloud) -> None:
    configure(cloud, resize_confirm_window=1)
    server = after(cloud, booted(cloud)[0], move_requests.resize)
    move_requests.force_down(cloud, server.host)
    later(cloud, 2, "migrations")
    assert assert_stable(cloud)[server.uuid].vm_state == states.RESIZED


@pytest.mark.parametrize("reset", [False, True])
@pytest.mark.parametrize("state", ["paused", "shutdown"])
def test_nothing_confirms_a_resize_until_its_copy_runs(cloud: Cloud, state: str, reset: bool) -> None:
    configure(cloud, resize_confirm_window=1)
    server = after(cloud, booted(cloud)[0], move_requests.resize)
    if reset:
        move_requests.reset(cloud, server.uuid)
    for wanted, copies in ((state, 2), ("running", 1)):
        cloud.driver.power(server.host, server.uuid, wanted, 0)  # the database does not learn of it
        later(cloud, 2, "migrations")
        assert len(guests(cloud)) == copies


def test_a_snapshot_ends_when_its_host_dies(cloud: Cloud) -> None:
    (server,) = booted(cloud)
    cloud.stop_agent()
    move_requests.force_down(cloud, get_live_servers(cloud)[server][1].host)
    create_image(cloud, server)
    began = cloud.clock.seconds
    cloud.run()
    assert get_live_servers(cloud)[server][1].task_state is None
    assert cloud.clock.seconds - began < 300


def test_a_resize_is_confirmed_after_a_reset_and_blocks_other_moves_until_then(cloud: Cloud) -> None:
    server = move_requests.server_reset_after_a_resize(cloud)
    for request in (move_requests.migrate, move_requests.shelve):
        with pytest.raises(ResizeUnconfirmed):
            request(cloud, server)
    later(cloud, 0, "migrations")
    assert after(cloud, server, move_requests.migrate).vm_state == states.RESIZED


def test_a_migration_that_has_lost_its_workflow_ends_and_releases_its_source(cloud: Cloud) -> None:
    server = after(cloud, booted(cloud)[0], move_requests.resize).uuid
    with cloud.files["cell1"].write() as connection:
        connection.execute(cell_schema.migrations.update().values(status="post-migrating"))
    with pytest.raises(NotResized):
        move_requests.confirm(cloud, server)
    move_requests.reset(cloud, server)
    for _ in range(3):
        later(cloud, 601, "migrations", "allocations", "guests")
    assert apply_findings(cloud, "guests") == 1, "nobody has confirmed that the original may go"
    assert_stable(cloud)


def test_a_shelved_server_is_offloaded_when_its_time_is_up(cloud: Cloud) -> None:
    configure(cloud, shelved_offload_time=600, shelved_poll_interval=1000)
    server = after(cloud, booted(cloud)[0], move_requests.shelve).uuid
    for seconds, state in ((1, states.SHELVED), (700, states.SHELVED), (301, states.SHELVED_OFFLOADED)):
        later(cloud, seconds, "shelved_servers")
        assert assert_stable(cloud)[server].vm_state == state


def test_a_host_that_returns_switches_evacuated_guests_off_with_its_first_heartbeat(cloud: Cloud) -> None:
    before = after(cloud, move_requests.server_on_a_dead_host(cloud))
    move_requests.evacuate(cloud, before.uuid)
    cloud.run()
    cloud.driver.power(str(before.host), before.uuid, "running", 0)
    cloud.kill(whole=True)
    cloud.beat()
    assert running_twice(cloud) == []


def test_a_late_cleanup_command_spares_a_guest_that_has_moved_to_that_host(cloud: Cloud) -> None:
    (server,) = booted(cloud)
    listed = cloud.api.bus.call(list_guests, ListGuests(tuple(HOSTS)), to="agent-1").guests
    after(cloud, server, move_requests.migrate, move_requests.revert)
    after(cloud, server, lambda *_: cloud.api.bus.cast(remove_guests, RemoveGuests(listed), to="agent-1"))


def test_a_port_on_the_source_of_a_move_is_bound_to_the_host_of_its_server(cloud: Cloud) -> None:
    before = after(cloud, booted(cloud)[0])
    after(cloud, before.uuid, move_requests.migrate, move_requests.confirm)
    cloud.network.update_port(before.network_info[0]["id"], {"binding:host_id": before.host})
    for _ in range(2):
        later(cloud, GRACE_S + 1, "ports")
    assert_stable(cloud)


def test_a_port_on_a_host_that_no_move_explains_is_bound_again_because_both_hosts_agree(cloud: Cloud) -> None:
    server = after(cloud, booted(cloud)[0])
    cloud.network.update_port(server.network_info[0]["id"], {"binding:host_id": min(HOSTS - {str(server.host)})})
    assert run_twice(cloud, "ports") == 1
    assert_stable(cloud)


def test_a_server_in_the_wrong_cell_keeps_its_guest_and_changes_its_cell(cloud: Cloud) -> None:
    server = move_requests.server_in_the_wrong_cell(cloud)
    for _ in range(2):
        later(cloud, GRACE_S + 1, "guests")
    assert_stable(cloud)
    assert servers.get_tags(cloud.files["cell1"], [server]) == {server: ["red"]}


@pytest.mark.slow
def test_no_change_of_a_server_is_lost_while_it_changes_its_cell(runner: ScenarioRunner) -> None:
    scenario, refused = BY_NAME["change-cell"], []

    def lock() -> None:
        try:
            move_requests.build_requester(lock_and_reset.lock, None)(runner.cloud, runner.server)
        except servers.ChangingCell:
            refused.append(number)

    for number in range(1, len(runner.plain(scenario).points) + 1):
        runner.run(scenario, FaultPoints(number, lock))
        assert bool(get_live_servers(runner.cloud)[runner.server][1].locked_by) == (number not in refused)
    assert refused


def test_a_move_waits_for_an_agent_that_has_yet_to_register(cloud: Cloud, monkeypatch) -> None:
    server = after(cloud, booted(cloud)[0], move_requests.resize).uuid
    move_requests.confirm(cloud, server)
    with monkeypatch.context() as patch:
        patch.setattr(type(cloud.api), "agent_of", property(lambda _api: lambda _host: None), raising=False)
        cloud.work()
    assert get_live_servers(cloud)[server][1].vm_state == "resized"
    cloud.run()
    assert assert_stable(cloud)[server].vm_state == "active"


def test_a_story_has_the_last_cleanup_and_blames_no_host_for_placement(cloud: Cloud, caplog) -> None:
    server = after(cloud, booted(cloud)[0], move_requests.resize)
    cloud.away.add("placement")
    cloud.process.timers.after(200, cloud.away.clear)
    move_requests.confirm(cloud, server.uuid)
    cloud.run()
    actions = {action.name: action for action in server_timeline.read(cloud.api, FoundServer(server, cloud.cell1))}
    entries = format_action(actions["confirmResize"], server.uuid, internals=True)["entries"]
    assert (entries[-1]["name"], entries[-1]["result"]) == ("cleanup", "done")
    assert not any(entry["host"] for entry in entries)
    assert not any(record.exc_info for record in caplog.records)
