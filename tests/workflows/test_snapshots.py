"""Deleting images and servers while a snapshot or backup is in progress."""

from __future__ import annotations

from kilonova.db.queries import servers
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable, get_live_servers, snapshots
from tests.workflows.scenarios import booted, create_backup, create_image, delete_last_server
from tests.workflows.transport_faults import TransportFault


def test_deleting_a_backup_that_is_being_taken_is_no_fault_and_keeps_the_old_one(cloud: Cloud) -> None:
    server = create_backup(cloud, booted(cloud)[0])
    cloud.run()
    old = snapshots(cloud).keys()
    create_backup(cloud, server)
    cloud.images.delete(*(snapshots(cloud).keys() - old))
    cloud.run()
    assert_stable(cloud)
    assert snapshots(cloud).keys() == old
    assert servers.get_faults(cloud.files["cell1"], [server]) == {}


def test_an_image_that_was_seen_active_outlives_its_server(cloud: Cloud) -> None:
    server = create_image(cloud, booted(cloud)[0])
    (image,) = snapshots(cloud)
    while snapshots(cloud)[image]["status"] != "active":
        assert cloud.process.pool.run_one()
    assert get_live_servers(cloud)[server][1].task_state == "image_uploading"
    delete_last_server(cloud, server)
    assert image in snapshots(cloud)


def test_an_image_that_is_hidden_from_the_agent_is_not_left_without_data(cloud: Cloud) -> None:
    server = create_image(cloud, booted(cloud)[0])
    cloud.faults = TransportFault("request", 1, "403")
    cloud.faults.armed = True
    cloud.run()
    assert snapshots(cloud) == {}
    assert server in servers.get_faults(cloud.files["cell1"], [server])
