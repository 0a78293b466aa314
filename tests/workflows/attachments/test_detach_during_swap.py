"""A change of a volume overlaps another action, such as a detach while the volume service migrates the volume."""

from itertools import count
from unittest.mock import Mock

import pytest

from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute.servers.storage import volume_swap
from kilonova.compute.servers.storage.volume_attachments import DetachInvalid
from kilonova.core.errors import Unavailable
from kilonova.embedded.volumes.volumes import POOLS
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.workflows import volumes as workflows
from tests.workflows import move_requests
from tests.workflows.invariants import assert_stable, attachments, volumes
from tests.workflows.scenarios import attach, booted, detach, remove, request_action, volume

pytestmark = pytest.mark.slow(sample=7)


@pytest.fixture
def attached(cloud):
    (server,), disk = booted(cloud), volume(cloud)
    cloud.own_volumes = frozenset((disk,))
    attach(cloud, server, disk)
    cloud.run()
    return server, disk


def show(cloud, disk):
    return cloud.volumes.show(None, disk)


def migrate(cloud, disk):
    (other,) = set(POOLS) - {show(cloud, disk)["os-vol-host-attr:host"]}
    cloud.volumes.action(None, disk, "os-migrate_volume", {"host": other})


def assert_detached(cloud, disk, migration_status):
    cloud.run()
    assert_stable(cloud, kept_volumes=cloud.own_volumes)
    shown = show(cloud, disk)
    assert (shown["status"], shown["migration_status"]) == ("available", migration_status)
    assert (attachments(cloud), set(volumes(cloud))) == ({}, {disk})


def test_a_detach_at_any_point_of_a_swap_follows_it_and_disconnects_the_new_volume(cloud, attached, monkeypatch):
    (server, disk), unplug, unplugged = attached, cloud.driver.detach, []

    def watched(host, guest, device, timeout):
        unplugged.append(({device.connection["attachment_id"]}, set(attachments(cloud))))
        unplug(host, guest, device, timeout)

    monkeypatch.setattr(cloud.driver, "detach", watched)
    for rounds in count():
        migrate(cloud, disk)
        ended = any(cloud.step() for _ in range(rounds))
        detach(cloud, server, disk)
        assert_detached(cloud, disk, "success")
        if ended:
            break
        attach(cloud, server, disk)
        cloud.run()
    assert len(unplugged) > rounds > 1
    assert [used for used, _ in unplugged] == [current for _, current in unplugged]


def test_a_detach_does_not_overtake_a_slow_swap_or_time_out_because_of_it(cloud, attached, monkeypatch):
    server, disk = attached
    migrate(cloud, disk)
    detach(cloud, server, disk)
    monkeypatch.setattr(workflows, "_UNPLUG_S", 2.0)
    cloud.away.add("volume")
    cloud.process.timers.after(10.0, cloud.away.clear)
    assert_detached(cloud, disk, "success")


def test_a_second_detach_during_a_swap_is_refused(cloud, attached):
    server, disk = attached
    migrate(cloud, disk)
    detach(cloud, server, disk)
    assert show(cloud, disk)["status"] == "in-use"
    with pytest.raises(DetachInvalid, match="being detached already"):
        detach(cloud, server, disk)
    assert_detached(cloud, disk, "success")


def test_a_second_detach_is_refused_also_when_the_swap_has_ended(cloud, attached, monkeypatch):
    server, disk = attached
    migrate(cloud, disk)
    detach(cloud, server, disk)
    with monkeypatch.context() as patch:
        patch.setattr(cloud.driver, "detach", blocked := Mock(side_effect=HypervisorUnreachable))
        cloud.run(until=lambda: blocked.called)
    assert show(cloud, disk)["status"] == "in-use"
    with pytest.raises(DetachInvalid, match="being detached already"):
        detach(cloud, server, disk)
    assert_detached(cloud, disk, "success")


def test_the_server_can_be_deleted_while_a_detach_waits(cloud, attached):
    server, disk = attached
    migrate(cloud, disk)
    detach(cloud, server, disk)
    cloud.step()
    remove(cloud, server)
    cloud.run()
    assert assert_stable(cloud, kept_volumes=cloud.own_volumes) == {}
    assert (attachments(cloud), show(cloud, disk)["status"]) == ({}, "available")


@pytest.mark.parametrize("finished", [False, True])
def test_a_swap_is_refused_if_a_detach_was_accepted_first(cloud, attached, monkeypatch, finished):
    (server, disk), check = attached, volume_swap._check_new_volume

    def detach_first(*arguments):
        detach(cloud, server, disk)
        if finished:
            cloud.run()
        check(*arguments)

    monkeypatch.setattr(volume_swap, "_check_new_volume", detach_first)
    with pytest.raises(VolumeUnusable, match="is being detached"):
        migrate(cloud, disk)
    assert_detached(cloud, disk, "error")


@pytest.mark.parametrize("reboot_first", [False, True])
def test_a_hard_reboot_during_a_lost_detach_keeps_the_volume(cloud, attached, monkeypatch, reboot_first):
    def reboot():
        request_action(cloud, server, "reboot-hard")
        end = cloud.clock.seconds + 11  # it waits 10 seconds for the detach
        cloud.run(until=lambda: cloud.clock.seconds > end)

    def lose_request(*_arguments):
        if reboot_first:
            reboot()
        raise Unavailable

    server, disk = attached
    monkeypatch.setattr(cloud.api.volumes, "begin_detaching", lose_request)
    monkeypatch.setattr(cloud.api.volumes, "roll_detaching", Mock(side_effect=[*[Unavailable] * 5, None]))
    with pytest.raises(Unavailable):
        detach(cloud, server, disk)
    cloud.work()
    if not reboot_first:
        reboot()
    cloud.run()
    host = assert_stable(cloud)[server].host
    assert disk in [device.volume_id for device in cloud.driver.spec(host, server).disks]


def test_a_lost_detach_can_be_repeated_at_once(cloud, attached):
    cloud.refuse = {("volume", "POST"): ("/action", 503, b"{}")}
    with pytest.raises(Unavailable):
        detach(cloud, *attached)
    cloud.refuse = {}
    detach(cloud, *attached)
    assert_detached(cloud, attached[1], None)


@pytest.mark.parametrize(("move", "state"), [("resize", "resized"), ("offload", "shelved_offloaded")])
def test_a_move_waits_for_a_volume_that_is_being_extended(cloud, attached, move, state):
    server, disk = attached
    if move == "offload":
        move_requests.after(cloud, server, move_requests.shelve)
    cloud.volumes.action(None, disk, "os-reset_status", {"status": "extending"})
    cloud.process.timers.after(10, cloud.volumes.action, None, disk, "os-reset_status", {"status": "in-use"})
    assert move_requests.after(cloud, server, getattr(move_requests, move)).vm_state == state
