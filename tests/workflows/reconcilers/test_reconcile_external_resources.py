"""Reconcilers repair orphaned volumes, ports, guests and inconsistent rows, and ignore foreign resources."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
import sqlalchemy as sa

from kilonova.compute.servers import second_guest
from kilonova.compute.servers.network.port_ownership import SERVER_PROFILE_KEY
from kilonova.compute.servers.second_guest import VolumeInGuest
from kilonova.compute.servers.storage.block_device_volumes import DEVICE_METADATA_KEY
from kilonova.conductor.reconciler_loop import RECONCILERS
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core import ids, states
from kilonova.db import cell_schema
from kilonova.db.queries import build_requests, servers
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import allocations, assert_stable, attachments, get_live_servers, guests, ports, volumes
from tests.workflows.repairs import apply_findings, pending, reconcile_manually
from tests.workflows.scenarios import attach, booted, delete_all_servers, detach, from_volume, port, volume

pytestmark = pytest.mark.slow(sample=5)
UNKNOWN_ID = "11111111-1111-4111-8111-111111111111"


def repaired(cloud: Cloud, name: str) -> int:
    """Assert that a reconciler repairs nothing at first; return its number of repairs after the grace period."""
    assert cloud.rounds.run(name) == 0
    cloud.clock.seconds += GRACE_S + 1
    cloud.work()
    found = cloud.rounds.run(name)
    cloud.run()
    return found


# -- volumes -----------------------------------------------------------------------------------------------------------


def test_a_volume_reserved_for_a_server_that_does_not_have_it_becomes_free(cloud: Cloud, disk: str) -> None:
    (uuid,) = booted(cloud)
    cloud.volumes.create_attachment(None, disk, uuid)
    assert volumes(cloud)[disk][0] == "reserved"
    assert apply_findings(cloud, "volumes") == 1
    assert volumes(cloud)[disk][0] == "available"


def test_a_volume_that_nobody_detaches_stays_with_its_server(cloud: Cloud, disk: str) -> None:
    (uuid,) = booted(cloud)
    attach(cloud, uuid, disk)
    cloud.run()
    cloud.volumes.begin_detaching(None, disk)
    assert repaired(cloud, "volumes") == 1
    assert assert_stable(cloud)[uuid].attachments
    delete_all_servers(cloud)


@pytest.mark.parametrize(
    ("host", "our_volume", "repairable"),
    [(None, True, []), ("elsewhere", True, []), ("sim-0001", False, [False]), ("sim-0001", True, [True])],
)
def test_an_attachment_of_an_unknown_server_is_reported_on_our_host_and_has_a_repair_for_our_volume(
    cloud, disk, host, our_volume, repairable
):
    """Another compute service may use the same volume service, and hosts of the same names."""
    if our_volume:
        cloud.volumes.set_metadata(None, disk, {DEVICE_METADATA_KEY: ids.new_uuid()})
    made = cloud.volumes.create_attachment(None, disk, UNKNOWN_ID, connector=host and {"host": host})
    if host is not None:
        cloud.volumes.complete_attachment(None, made["id"])
    assert repaired(cloud, "volumes") == 0
    assert [one.repairable for one in pending(cloud, "volumes")] == repairable
    reconcile_manually(cloud, "volumes", apply_all=True)
    assert len(attachments(cloud)) == 1 - sum(repairable)


def test_a_volume_that_counts_as_free_is_attached_again_to_the_server_that_has_it(cloud: Cloud, disk: str) -> None:
    (uuid,) = booted(cloud)
    attach(cloud, uuid, disk)
    cloud.run()
    (attachment,) = attachments(cloud)
    cloud.volumes.delete_attachment(None, attachment)
    assert repaired(cloud, "volumes") == 1
    assert [entry["id"] for entry in assert_stable(cloud)[uuid].attachments] == [disk]


def test_a_volume_that_another_server_has_by_now_is_taken_from_the_first(cloud, disk, monkeypatch):
    first, second = booted(cloud, 2)
    attach(cloud, first, disk)
    cloud.run()
    (attachment,) = attachments(cloud)
    cloud.volumes.delete_attachment(None, attachment)
    with pytest.raises(VolumeInGuest):
        attach(cloud, second, disk)
    monkeypatch.setattr(second_guest, "check_volume", lambda *_: None)  # as another user of the volume service can
    attach(cloud, second, disk)
    cloud.run()
    assert apply_findings(cloud, "volumes") == 1
    alive = assert_stable(cloud)
    assert {uuid for uuid, server in alive.items() if server.attachments} == {second}


def test_a_server_whose_root_volume_is_gone_is_in_error_and_can_be_deleted(cloud: Cloud) -> None:
    root = volume(cloud, bootable=True)
    devices = [{"source_type": "volume", "destination_type": "volume", "uuid": root, "boot_index": 0}]
    (uuid,) = booted(cloud, devices=devices, image_ref="")
    (attachment,) = attachments(cloud)
    cloud.volumes.delete_attachment(None, attachment)
    cloud.volumes.delete(None, root)
    assert apply_findings(cloud, "volumes") == 1
    assert get_live_servers(cloud)[uuid][1].vm_state == "error"
    assert root in servers.get_faults(cloud.files["cell1"], [uuid])[uuid].message
    assert repaired(cloud, "volumes") == 0


def test_nothing_under_way_is_touched(cloud: Cloud, disk: str) -> None:
    first, second = booted(cloud, 2, devices=from_volume())
    attach(cloud, first, disk)  # the workflow has not run yet
    for _ in range(3):
        assert [cloud.rounds.run(row.name) for row in RECONCILERS] == [0] * len(RECONCILERS)
        cloud.clock.seconds += GRACE_S + 1
    cloud.run()
    detach(cloud, first, disk)
    for _ in range(3):
        assert [cloud.rounds.run(row.name) for row in RECONCILERS] == [0] * len(RECONCILERS)
        cloud.clock.seconds += GRACE_S + 1
    cloud.run()
    assert set(assert_stable(cloud, kept_volumes=cloud.own_volumes)) == {first, second}


# -- ports -------------------------------------------------------------------------------------------------------------


def bound(cloud: Cloud, host: str, profile: dict[str, Any]) -> str:
    """A port bound to a host for a server that nobody knows."""
    made = port(cloud)
    body = {
        "device_id": UNKNOWN_ID,
        "device_owner": "compute:nova",
        "binding:host_id": host,
        "binding:profile": profile,
    }
    cloud.network.update_port(made, body)
    return made


def test_an_operator_deletes_a_port_that_was_made_for_an_unknown_server(cloud: Cloud) -> None:
    made = bound(cloud, "sim-0001", {SERVER_PROFILE_KEY: UNKNOWN_ID})
    assert apply_findings(cloud, "ports") == 1
    assert cloud.network.list_ports(id=made) == []


def test_a_port_on_a_host_that_is_not_ours_is_left_alone(cloud: Cloud) -> None:
    kept = bound(cloud, "elsewhere", {SERVER_PROFILE_KEY: UNKNOWN_ID})
    assert repaired(cloud, "ports") == 0
    assert kept in ports(cloud)


def test_an_interface_whose_port_is_gone_leaves_the_server(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    (vif,) = get_live_servers(cloud)[uuid][1].network_info
    cloud.network.delete_port(vif["id"])
    cloud.net.outbox._queue.clear()  # the event is lost
    assert apply_findings(cloud, "ports") == 1
    assert assert_stable(cloud)[uuid].network_info == []


# -- rows --------------------------------------------------------------------------------------------------------------


def test_a_server_that_no_mapping_knows_can_be_reached_again(cloud: Cloud) -> None:
    (made,) = from_volume()
    (uuid,) = booted(cloud, devices=[made | {"boot_index": 0}])
    with cloud.files["api"].write() as c:
        build_requests.delete_unscheduled(c, uuid)
    assert repaired(cloud, "mappings") == 1
    assert set(assert_stable(cloud)) == {uuid}
    spec = build_requests.get_specs(cloud.files["api"], [uuid])[uuid]
    assert (spec.flavor.memory_mb, spec.is_bfv) == (get_live_servers(cloud)[uuid][1].memory_mb, True)
    delete_all_servers(cloud)


def test_a_mapping_without_a_server_counts_no_more(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    lost = msgspec.structs.replace(get_live_servers(cloud)[uuid][1], uuid=UNKNOWN_ID)
    with cloud.files["api"].write() as c:
        build_requests.restore_mapping(c, lost, [], cloud.cell1)
    assert apply_findings(cloud, "mappings") == 1
    assert_stable(cloud)


def test_a_server_that_holds_nothing_in_placement_is_claimed_again(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    before = allocations(cloud)
    cloud.placement.delete_allocations(uuid)
    assert repaired(cloud, "allocations") == 1
    assert allocations(cloud) == before


# -- guests ------------------------------------------------------------------------------------------------------------


def test_a_guest_that_our_agent_made_for_a_server_that_nobody_knows_is_removed_by_an_operator(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    with cloud.files["cell1"].write() as c:
        c.execute(sa.update(cell_schema.instances).values(uuid=ids.new_uuid()))
    cloud.process.agent._state.records.delete(*guests(cloud).pop())  # with it, the guest could be a server again
    assert repaired(cloud, "guests") == 1  # the server that has no guest is in ERROR
    assert [server.vm_state for _, server in get_live_servers(cloud).values()] == ["error"]
    assert [server for server, _ in guests(cloud)] == [uuid]
    assert apply_findings(cloud, "guests") == 1
    assert guests(cloud) == set()


def test_a_server_is_as_its_guest_is_when_that_was_stopped_by_itself(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    cloud.driver.power(str(get_live_servers(cloud)[uuid][1].host), uuid, "shutdown", 0)
    assert repaired(cloud, "guests") == 1
    server = assert_stable(cloud)[uuid]
    assert (server.vm_state, server.power_state) == (states.STOPPED, states.SHUTDOWN)
