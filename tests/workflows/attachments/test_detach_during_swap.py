"""A volume is detached while the volume service migrates it."""

from itertools import count
from unittest.mock import Mock

import pytest

from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute.servers.storage import volume_swap
from kilonova.compute.servers.storage.volume_attachments import DetachInvalid
from kilonova.embedded.volumes.volumes import POOLS
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.workflows import volumes as workflows
from tests.workflows.invariants import assert_stable, attachments, volumes
from tests.workflows.scenarios import attach, booted, detach, remove, volume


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
