"""Which calls the volume service gets for a server, and in which order."""

import pytest
import sqlalchemy as sa

from kilonova.clients.rest import RemoteUnavailable
from kilonova.compute.servers.storage.block_device_mapping import DeviceInvalid
from kilonova.core import ids
from kilonova.embedded.volumes.tables import attachments as attachment_rows
from kilonova.embedded.volumes.tables import volumes as volume_rows
from kilonova.embedded.volumes.volumes import POOLS
from tests.workflows import move_requests
from tests.workflows.invariants import assert_stable, attachments, volumes
from tests.workflows.repairs import run_twice
from tests.workflows.scenarios import attach, boot, booted, from_volume, remove, run_with_kills, volume

pytestmark = pytest.mark.slow(sample=3)


def using(*disks):
    return [device for one in disks for device in from_volume(False, flagged=False, volume_id=one)]


def status(cloud, disk):
    return volumes(cloud)[disk][0]


def stable(cloud):
    cloud.run()
    return assert_stable(cloud, kept_volumes=cloud.own_volumes)


def set_status(cloud, value):
    with cloud.files["volumes"].write() as connection:
        connection.execute(sa.update(volume_rows.table).values(status=value))


def test_a_request_reserves_its_volume_so_that_the_next_one_is_refused(cloud, disk):
    (server,) = boot(cloud, devices=using(disk))
    (reservation,) = attachments(cloud)
    assert status(cloud, disk) == "reserved"
    with pytest.raises(DeviceInvalid, match="reserved"):
        boot(cloud, devices=using(disk))
    assert stable(cloud)[server].vm_state == "active"
    assert (attachments(cloud), status(cloud, disk)) == ({reservation: (disk, server)}, "in-use")


def test_a_request_that_loses_a_volume_to_another_leaves_no_server_and_no_reservation(cloud, disk, monkeypatch):
    taken, reserve = volume(cloud), cloud.volumes.create_attachment

    def rival_first(ctx, wanted, server):
        if wanted == taken:
            reserve(None, taken, ids.new_uuid())
        return reserve(ctx, wanted, server)

    monkeypatch.setattr(cloud.volumes, "create_attachment", rival_first)
    with pytest.raises(DeviceInvalid, match=taken):
        boot(cloud, devices=using(disk, taken))
    assert status(cloud, disk) == "available"
    (rivals,) = attachments(cloud)
    cloud.volumes.delete_attachment(None, rivals)
    cloud.volumes.delete(None, taken)
    assert stable(cloud) == {}


def test_a_reservation_whose_response_is_lost_is_given_back(cloud, disk, monkeypatch):
    reserve = cloud.volumes.create_attachment

    def lost(*arguments):
        reserve(*arguments)
        raise RemoteUnavailable(service="volume", reason="timed out")

    monkeypatch.setattr(cloud.volumes, "create_attachment", lost)
    with pytest.raises(RemoteUnavailable):
        boot(cloud, devices=using(disk))
    assert (stable(cloud), status(cloud, disk)) == ({}, "available")


@pytest.mark.parametrize("end", ["no host", "no network", "deleted"])
def test_a_server_that_is_not_built_gives_its_volume_back(cloud, disk, end):
    (server,) = boot(cloud, devices=using(disk))
    if end == "no host":
        for host in cloud.driver.hosts():
            move_requests.force_down(cloud, host)
    elif end == "no network":
        cloud.refuse["network", "POST"] = ("/ports", 409, b"{}")
    else:
        remove(cloud, server)
    assert [one.vm_state for one in stable(cloud).values()] == ([] if end == "deleted" else ["error"])
    assert (attachments(cloud), status(cloud, disk)) == ({}, "available")


def test_a_reservation_that_arrives_after_the_deletion_of_its_server_is_repaired(cloud, disk):
    (server,) = boot(cloud, devices=using(disk))
    remove(cloud, server)
    cloud.run()
    cloud.volumes.create_attachment(None, disk, server)
    foreign = cloud.volumes.create_attachment(None, volume(cloud), ids.new_uuid())["id"]
    assert run_twice(cloud, "volumes") == 1
    assert set(attachments(cloud)) == {foreign}


@pytest.mark.full
def test_a_kill_never_leaves_a_volume_reserved(cloud, disk):
    assert run_with_kills(cloud, lambda cloud: boot(cloud, devices=using(disk)), whole=(True,)) > 5


def test_the_servers_of_one_request_take_a_multiattach_volume_in_turn(cloud):
    shared = cloud.volumes.create(cloud.context, size=1, volume_type="multiattach")["id"]
    cloud.own_volumes = frozenset((shared,))
    made = boot(cloud, 3, devices=using(shared))
    assert {one.vm_state for one in stable(cloud).values()} == {"active"}
    assert sorted(attachments(cloud).values()) == sorted((shared, server) for server in made)


def test_a_volume_is_deleted_once_the_service_has_finished_creating_it(clouds):
    cloud = clouds(password_keys=())
    (server,) = boot(cloud, devices=from_volume(flagged=False))
    set_status(cloud, "downloading")
    cloud.work()
    remove(cloud, server)
    began = cloud.clock.seconds
    cloud.run(until=lambda: cloud.clock.seconds > began + 900)
    assert len(volumes(cloud)) == 1
    set_status(cloud, "available")
    assert (stable(cloud), volumes(cloud)) == ({}, {})


def test_an_offloaded_server_gets_a_volume_without_a_connector(cloud, disk):
    (server,) = booted(cloud)
    for step in (move_requests.shelve, move_requests.offload):
        step(cloud, server)
        cloud.run()
    attach(cloud, server, disk)
    stable(cloud)
    with cloud.files["volumes"].read() as connection:
        assert [(row["status"], row["connector"]) for row in attachment_rows.find(connection)] == [("attached", None)]


def test_a_swap_deletes_the_old_attachment_before_it_reports_the_end(cloud, disk):
    booted(cloud, devices=using(disk))
    (old,) = attachments(cloud)
    cloud.volumes.action(None, disk, "os-migrate_volume", {"host": POOLS[1]})
    cloud.calls.clear()
    stable(cloud)
    changes = [call for call in cloud.calls if call.startswith("volume") and " GET " not in call]
    assert changes[-2:] == [
        f"volume DELETE http://volume/v3/attachments/{old}",
        f"volume POST http://volume/v3/volumes/{disk}/action",
    ]


def test_an_evacuated_guest_runs_only_after_the_old_host_has_lost_its_volumes(cloud, disk, monkeypatch):
    (server,) = booted(cloud, devices=using(disk))
    (old,), power, seen = attachments(cloud), cloud.driver.power, []
    move_requests.force_down(cloud, stable(cloud)[server].host)

    def watched(host, guest, state, timeout):
        seen.append((state, old in attachments(cloud)))
        return power(host, guest, state, timeout)

    monkeypatch.setattr(cloud.driver, "power", watched)
    move_requests.evacuate(cloud, server)
    cloud.run()
    assert seen == [("shutdown", True), ("running", False)]
