"""Periodic tasks: reclaim soft-deleted servers, time out long operations, and sync guest power states."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import DEFAULT, Mock

import pytest

from kilonova.bus.calls import Reconcile, ReconcileResult, reconcile
from kilonova.compute.servers import lock_and_reset
from kilonova.compute.servers.lookup import find
from kilonova.conductor.reconciler_loop import ReconcilerLoop
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core import states
from kilonova.core.context import preserved, service_context
from kilonova.db.queries import build_requests, servers
from kilonova.virt.driver import GuestUnharmed
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable, get_live_servers, get_server, guests
from tests.workflows.scenarios import boot, booted, remove, request_action, rescue, skip_time, soft_delete

pytestmark = pytest.mark.slow(sample=4)


def loop(cloud: Cloud, **settings: Any) -> ReconcilerLoop:
    """The reconcilers of a cloud with these settings."""
    return ReconcilerLoop(replace(cloud.api, settings=replace(cloud.api.settings, **settings)))


def twice(cloud: Cloud, rounds: ReconcilerLoop, name: str) -> int:
    """Run a reconciler before and after the grace period. Returns the number of repairs."""
    rounds.run(name)
    skip_time(cloud, GRACE_S + 1)
    found = rounds.run(name)
    cloud.run()
    return found


def power_of(cloud: Cloud, uuid: str) -> int:
    return next(guest.power_state for guest in cloud.guests_on(get_server(cloud, uuid).host) if guest.server == uuid)


# -- servers that can be restored --------------------------------------------------------------------------------------


def test_a_soft_deleted_server_is_deleted_for_good_when_its_time_is_up(cloud: Cloud) -> None:
    gone, kept = booted(cloud, 2)
    soft_delete(cloud, gone)
    cloud.run()
    rounds = loop(cloud, reclaim_instance_interval=3600)
    cloud.clock.seconds += 3590
    rounds.run("deleted_servers")
    cloud.run()
    assert get_server(cloud, gone).vm_state == states.SOFT_DELETED
    cloud.clock.seconds += 20
    rounds.run("deleted_servers")
    cloud.run()
    assert set(assert_stable(cloud)) == {kept}
    assert rounds.leaks == {}


def test_a_server_that_is_counted_although_it_is_soft_deleted_is_not_counted_any_more(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    soft_delete(cloud, uuid)
    cloud.run()
    with cloud.files["api"].write() as connection:
        build_requests.queue_delete(connection, uuid, queued=False)
    assert twice(cloud, cloud.rounds, "mappings") == 1
    assert_stable(cloud)


def test_a_server_that_an_administrator_has_brought_back_is_counted_and_never_deleted_again(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    soft_delete(cloud, uuid)
    cloud.run()
    with preserved():
        ctx = service_context()
        lock_and_reset.reset(cloud.api, ctx, find(cloud.api, ctx, uuid), "active")
    request_action(cloud, uuid, "reboot-hard")
    cloud.run()
    assert_stable(cloud)
    with cloud.files["api"].write() as connection:  # a process that stood still since the deletion goes on
        build_requests.queue_delete(connection, uuid)
    assert twice(cloud, cloud.rounds, "mappings") == 1
    assert set(assert_stable(cloud)) == {uuid}


# -- guests and their servers ------------------------------------------------------------------------------------------


def test_the_guest_of_a_stopped_or_deleted_server_does_not_run(cloud: Cloud) -> None:
    stopped, deleted = booted(cloud, 2)
    request_action(cloud, stopped, "os-stop")
    cloud.run()
    soft_delete(cloud, deleted)
    cloud.stop_agent()
    cloud.run()  # the deletion ends without its agent
    cloud.start_agent()
    cloud.work()
    cloud.driver.power(str(get_server(cloud, stopped).host), stopped, "running", 0)  # somebody does it by hand
    assert twice(cloud, cloud.rounds, "guests") == 2
    assert {power_of(cloud, uuid) for uuid in (stopped, deleted)} == {states.SHUTDOWN}
    assert_stable(cloud)


def test_guests_that_ran_before_their_host_was_off_are_started_if_that_is_wanted(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    cloud.driver.power(str(get_server(cloud, uuid).host), uuid, "shutdown", 0)
    twice(cloud, loop(cloud, resume_guests_state_on_host_boot=True), "guests")
    assert (get_server(cloud, uuid).vm_state, power_of(cloud, uuid)) == (states.ACTIVE, states.RUNNING)
    cloud.driver.power(str(get_server(cloud, uuid).host), uuid, "shutdown", 0)
    twice(cloud, loop(cloud), "guests")
    assert get_server(cloud, uuid).vm_state == states.STOPPED


@pytest.mark.parametrize(
    ("refusals", "vm_state", "power_state"),
    [(2, states.ACTIVE, states.RUNNING), (3, states.STOPPED, states.SHUTDOWN)],
)
def test_a_server_is_stopped_if_its_host_keeps_refusing_to_start_it_again(
    cloud, monkeypatch, refusals, vm_state, power_state
):
    (uuid,) = booted(cloud)
    cloud.driver.power(str(get_server(cloud, uuid).host), uuid, "shutdown", 0)
    rounds = loop(cloud, resume_guests_state_on_host_boot=True)
    outcomes = [GuestUnharmed(reason="its key cannot be read")] * refusals + [DEFAULT]
    monkeypatch.setattr(cloud.driver, "remove", Mock(wraps=cloud.driver.remove, side_effect=outcomes))
    for _ in range(8):
        twice(cloud, rounds, "guests")
    server = get_server(cloud, uuid)
    assert (server.vm_state, server.power_state, power_of(cloud, uuid)) == (vm_state, power_state, power_state)
    assert_stable(cloud)


def test_guests_of_deleted_servers_are_removed_or_switched_off_or_left_alone(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    host = str(get_server(cloud, uuid).host)
    cloud.stop_agent()
    skip_time(cloud, 100)
    remove(cloud, uuid)
    cloud.run()
    cloud.start_agent()
    cloud.work()
    for action, expected in (("noop", states.RUNNING), ("log", states.RUNNING), ("shutdown", states.SHUTDOWN)):
        loop(cloud, running_deleted_instance_action=action).run("guests")
        cloud.run()
        assert [guest.power_state for guest in cloud.guests_on(host)] == [expected]
    loop(cloud, running_deleted_instance_timeout=7200).run("guests")
    cloud.run()
    assert guests(cloud)
    loop(cloud).run("guests")
    cloud.run()
    assert not guests(cloud)


# -- what takes too long -----------------------------------------------------------------------------------------------


def test_a_build_that_takes_too_long_ends_in_error_and_leaves_nothing(cloud: Cloud) -> None:
    (uuid,) = boot(cloud)
    cloud.stop_agent()
    cloud.run(until=lambda: uuid in get_live_servers(cloud))
    rounds = loop(cloud, instance_build_timeout=30)
    rounds.run("timeouts")
    assert get_server(cloud, uuid).vm_state == states.BUILDING
    cloud.clock.seconds += 31
    rounds.run("timeouts")
    cloud.start_agent()
    cloud.run()
    assert assert_stable(cloud)[uuid].vm_state == states.ERROR
    assert "30 seconds" in servers.get_faults(cloud.files["cell1"], [uuid])[uuid].message


def test_a_rescue_that_takes_too_long_ends(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    rescue(cloud, uuid)
    cloud.run()
    rounds = loop(cloud, rescue_timeout=600)
    for seconds, vm_state in ((500, states.RESCUED), (101, states.ACTIVE)):
        skip_time(cloud, seconds)
        rounds.run("timeouts")
        cloud.run()
        assert get_server(cloud, uuid).vm_state == vm_state


def test_a_soft_reboot_that_takes_too_long_becomes_a_hard_one(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    request_action(cloud, uuid, "reboot-soft")
    cloud.clock.seconds += 61
    loop(cloud, reboot_timeout=60).run("timeouts")
    assert get_server(cloud, uuid).task_state == "rebooting_hard"
    cloud.run()
    assert_stable(cloud)


# -- by hand -----------------------------------------------------------------------------------------------------------


def test_a_dry_run_says_what_would_be_done_and_does_nothing(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    cloud.driver.power(str(get_server(cloud, uuid).host), uuid, "shutdown", 0)

    def by_hand(*, dry_run: bool) -> ReconcileResult:
        return cloud.rounds.handlers()[reconcile.name](cloud.context, Reconcile("guests", dry_run))

    found = by_hand(dry_run=True)
    assert found.done == ()
    assert [(left.text, left.seconds) for left in found.left] == [(f"Server {uuid} is stopped, for its guest is", 60)]
    assert by_hand(dry_run=False).done == ()
    cloud.rounds.run("guests")
    skip_time(cloud, GRACE_S + 1)
    assert by_hand(dry_run=True).left[0].seconds == 0
    assert get_server(cloud, uuid).vm_state == states.ACTIVE
    assert len(by_hand(dry_run=False).done) == 1
    assert get_server(cloud, uuid).vm_state == states.STOPPED
