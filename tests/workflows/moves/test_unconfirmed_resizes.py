"""No confirmation, revert, evacuation or deletion after a resize loses the only disks, or leaves a second guest."""

from unittest import mock

import pytest

from kilonova.agent import commands, guest_versions
from kilonova.agent.record_keeper import RecordKeeper
from kilonova.bus.calls import COMMANDS
from kilonova.bus.guest_commands import CommandId, DiscardGuestVersion, Power, guest_discard, guest_power
from kilonova.compute.servers import lock_and_reset
from kilonova.compute.servers.actions import WrongState
from kilonova.compute.servers.unconfirmed_resize import CopyMissing, DestinationDown, RevertRequired
from kilonova.core import clock, states
from kilonova.db.queries import migrations
from kilonova.db.queries.hosts import assign_to_offline_agent
from tests.workflows import database_backups
from tests.workflows.invariants import assert_stable, attachments, get_server, guests, running_twice
from tests.workflows.move_requests import (
    after,
    build_requester,
    confirm,
    evacuate,
    force_down,
    resize,
    resize_on_its_host,
    revert,
    server_bound_to_its_host,
    server_with_bandwidth,
)
from tests.workflows.scenarios import booted, delete_last_server, soft_delete


def resized(cloud, server=None, how=resize):
    """Return a server before and after its resize."""
    before = get_server(cloud, server or booted(cloud)[0])
    return before, after(cloud, before.uuid, how)


def silence(cloud, host):
    assign_to_offline_agent(cloud.files["cell1"], "silent", [host], clock.after(-3600))
    cloud.process.directory.clear_cache()


@pytest.fixture
def lost(cloud, monkeypatch):
    """The hosts that stay silent, whatever the agent reports. No command may be sent to them."""
    hosts, beat, cast = [], cloud.beat, cloud.process.bus.cast

    def beat_without_them():
        beat()
        for host in hosts:
            silence(cloud, host)

    def check(row, request, **options):
        assert row.name not in COMMANDS or request.ticket.host not in hosts
        cast(row, request, **options)

    monkeypatch.setattr(cloud, "beat", beat_without_them)
    monkeypatch.setattr(cloud.process.bus, "cast", check)
    return hosts


def lose(cloud, lost, server):
    cloud.driver.power(server.host, server.uuid, "shutdown", 0)
    lost.append(server.host)
    silence(cloud, server.host)


def reset(cloud, server, state):
    if state:
        build_requester(lock_and_reset.reset, state)(cloud, server)


def reconcile(cloud):
    cloud.rounds.run("migrations")
    cloud.run()


def get_migration(cloud, server):
    with cloud.files["cell1"].read() as connection:
        return migrations.find_last_resize(connection, server)


def discard(cloud, server, version):
    ticket = CommandId(cloud.cell1, "late", "discard", 1, 1, server.uuid, server.host)
    commands.discard(cloud.driver, None, DiscardGuestVersion(ticket, get_migration(cloud, server.uuid).uuid, version))


@pytest.mark.parametrize("state", [None, "error", "active"])
def test_a_server_returns_to_its_original_when_the_destination_is_lost(cloud, lost, state):
    before, now = resized(cloud)
    lose(cloud, lost, now)
    reset(cloud, now.uuid, state)
    with pytest.raises(DestinationDown, match="forced its compute service down"):
        revert(cloud, now.uuid)
    force_down(cloud, now.host)
    reconcile(cloud)
    with pytest.raises(RevertRequired):
        evacuate(cloud, now.uuid)
    revert(cloud, now.uuid)
    cloud.run()
    back = get_server(cloud, now.uuid)
    assert (back.vm_state, back.host, back.flavor) == (states.ACTIVE, before.host, before.flavor)
    assert cloud.driver._store.get(back.host, back.uuid).boots == 2, "these are not the original disks"


def test_a_lost_destination_loses_the_volumes_and_its_copy_does_not_run_when_it_returns(cloud, lost, monkeypatch):
    _, now = resized(cloud, server_with_bandwidth(cloud))
    lose(cloud, lost, now)
    force_down(cloud, now.host)
    power, attached = cloud.driver.power, []
    with monkeypatch.context() as patch:
        patch.setattr(cloud.driver, "power", lambda *args: attached.append(len(attachments(cloud))) or power(*args))
        revert(cloud, now.uuid)
        cloud.run()
    assert attached == [1]
    lost.clear()
    cloud.driver.power(now.host, now.uuid, "running", 0)
    cloud.kill(whole=True)
    cloud.run()
    cloud.kill(whole=True)
    cloud.beat()
    assert running_twice(cloud) == []
    reconcile(cloud)
    assert_stable(cloud)


def test_a_reset_allows_no_revert_while_the_copy_is_there(cloud):
    _, now = resized(cloud)
    reset(cloud, now.uuid, "error")
    with pytest.raises(WrongState):
        revert(cloud, now.uuid)


@pytest.mark.parametrize("source", ["silent", "forced down", "without the original"])
def test_an_evacuation_is_allowed_only_if_the_original_is_lost_too(cloud, source):
    before, now = resized(cloud)
    force_down(cloud, now.host)
    reset(cloud, now.uuid, "error")
    if source == "silent":
        silence(cloud, before.host)
        with pytest.raises(RevertRequired):
            evacuate(cloud, now.uuid)
        return
    force_down(cloud, before.host) if source == "forced down" else cloud.driver.remove(before.host, now.uuid, ())
    evacuate(cloud, now.uuid)
    cloud.run()
    assert get_server(cloud, now.uuid).vm_state == states.ACTIVE


@pytest.mark.parametrize("everywhere", [True, False])
def test_an_evacuation_on_shared_storage_takes_only_a_host_with_the_disks_of_the_copy(cloud, monkeypatch, everywhere):
    before, now = resized(cloud)
    monkeypatch.setattr(cloud.driver, "has_shared_files", lambda host, _server: everywhere or host == before.host)
    force_down(cloud, now.host)
    reset(cloud, now.uuid, "error")
    evacuate(cloud, now.uuid)
    cloud.run()
    reconcile(cloud)
    assert (get_server(cloud, now.uuid).host != now.host) == everywhere
    assert ((now.uuid, before.host) in guests(cloud)) != everywhere


def test_a_confirmation_needs_the_copy_and_a_revert_does_not(cloud):
    before, now = resized(cloud)
    force_down(cloud, now.host)
    with pytest.raises(DestinationDown):
        confirm(cloud, now.uuid)
    force_down(cloud, now.host, False)
    cloud.driver.remove(now.host, now.uuid, ())
    with pytest.raises(CopyMissing):
        confirm(cloud, now.uuid)
    reset(cloud, now.uuid, "active")
    reconcile(cloud)
    assert after(cloud, now.uuid, revert).host == before.host


def test_a_soft_deletion_keeps_the_original_if_the_copy_is_missing(cloud):
    before, now = resized(cloud)
    cloud.driver.remove(now.host, now.uuid, ())
    soft_delete(cloud, now.uuid)
    cloud.run()
    assert (get_server(cloud, now.uuid).vm_state, guests(cloud)) == (states.SOFT_DELETED, {(now.uuid, before.host)})
    reconcile(cloud)
    assert guests(cloud) == {(now.uuid, before.host)}


def reverted_since_the_backup(cloud, *, on_one_host):
    before, now = resized(cloud, server_bound_to_its_host(cloud), resize_on_its_host) if on_one_host else resized(cloud)
    database_backups.save(cloud, "resized")
    with mock.patch.object(RecordKeeper, "save"):  # as in earlier releases; otherwise the record follows the guest
        after(cloud, now.uuid, revert)
    database_backups.restore(cloud, "resized", set(database_backups.FILES) - {"guests"})
    cloud.run()
    return before


@pytest.mark.parametrize("on_one_host", [False, True])
def test_a_resize_that_was_reverted_since_the_backup_can_only_be_reverted_again(cloud, on_one_host):
    before = reverted_since_the_backup(cloud, on_one_host=on_one_host)
    with pytest.raises(CopyMissing):
        confirm(cloud, before.uuid)
    assert after(cloud, before.uuid, revert).flavor == before.flavor


def test_an_agent_without_marks_deletes_the_original_on_one_host_only_if_it_has_the_copy(cloud, monkeypatch):
    for name, earlier in (("keep_original", None), ("is_in_use", False)):
        monkeypatch.setattr(guest_versions, name, mock.Mock(return_value=earlier))
    monkeypatch.setattr(guest_versions, "describe", lambda _driver, guest: guest)
    before = reverted_since_the_backup(cloud, on_one_host=True)
    confirm(cloud, before.uuid)
    cloud.run()
    assert cloud.driver.guest(before.host, before.uuid).power_state == states.RUNNING
    assert after(cloud, before.uuid, revert, resize_on_its_host, confirm).vm_state == states.ACTIVE


@pytest.mark.parametrize("end", ["reverted", "undone"])
def test_a_late_discard_spares_the_stopped_original_of_a_resize_that_has_ended(cloud, end):
    before = get_server(cloud, booted(cloud)[0])
    cloud.bad_hosts = set(cloud.driver.hosts()) - {before.host} if end == "undone" else set()
    after(cloud, before.uuid, resize, *[revert] * (end == "reverted"))
    cloud.driver.power(before.host, before.uuid, "shutdown", 0)
    cloud.driver.discard(before.host, before.uuid, get_migration(cloud, before.uuid).uuid, "original", ())
    assert guests(cloud) == {(before.uuid, before.host)}


@pytest.mark.parametrize(("end", "version"), [(revert, "original"), (confirm, "copy")])
def test_an_agent_discards_no_running_guest_that_still_has_its_mark(cloud, monkeypatch, end, version):
    monkeypatch.setattr(cloud.driver, "keep_original", lambda *_: None)  # as in earlier releases
    now = after(cloud, booted(cloud)[0], resize, end)
    discard(cloud, now, version)
    assert_stable(cloud)


def test_a_resize_stays_unconfirmed_if_the_agent_keeps_the_original(cloud):
    before, now = resized(cloud)
    confirm(cloud, now.uuid)
    cloud.driver.power(before.host, now.uuid, "running", 0)
    cloud.run()
    assert (get_server(cloud, now.uuid).vm_state, get_migration(cloud, now.uuid).status) == (states.RESIZED, "finished")


@pytest.mark.parametrize("deletion", [delete_last_server, soft_delete])
@pytest.mark.parametrize("end", [confirm, revert])
def test_a_deletion_repeats_the_discard_of_the_workflow_that_it_cancels(cloud, monkeypatch, end, deletion):
    _, now = resized(cloud)
    cast, first = cloud.process.bus.cast, []

    def skip_discards(row, request, **options):  # as the agent does, once a command of the deletion has arrived
        first.extend([request.ticket.workflow] if row is guest_discard and not first else [])
        if row is not guest_discard or request.ticket.workflow != first[0]:
            cast(row, request, **options)

    monkeypatch.setattr(cloud.process.bus, "cast", skip_discards)
    end(cloud, now.uuid)
    with mock.patch.object(cloud.driver, "keep_original", side_effect=OSError):  # a revert ends with a failure
        cloud.run(until=lambda: first)
    deletion(cloud, now.uuid)
    cloud.run()
    assert len(guests(cloud)) == (deletion is soft_delete)


def test_a_queued_command_that_is_skipped_is_logged(cloud, monkeypatch, caplog):
    now = get_server(cloud, booted(cloud)[0])
    monkeypatch.setattr(cloud.process.agent._state, "is_stale", lambda _ticket: True)
    ticket = CommandId(cloud.cell1, "cancelled", "stop", 1, 1, now.uuid, now.host)
    cloud.api.bus.cast(guest_power, Power(ticket, "shutdown"), to="agent-1")
    cloud.work()
    assert f"Command {ticket.id} for server {now.uuid} is skipped" in caplog.text
