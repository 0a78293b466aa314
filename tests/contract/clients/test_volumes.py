"""The volume client, against Cinder and against the embedded volume service."""

import pytest

from kilonova.clients.rest import RemoteConflict, RemoteForbidden, RemoteInvalid, RemoteUnauthorized
from kilonova.clients.volumes import (
    AttachmentNotFound,
    HttpVolumes,
    SnapshotNotFound,
    VolumeNotFound,
    VolumeQuotaExceeded,
    VolumeUnusable,
)
from kilonova.core import ids
from tests.contract.clients.cases import ABSENT, covers, fields, refusal
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)
BUSY = ("creating", "downloading", "deleting", "extending")


def connector(host):
    return {"host": host, "ip": "192.0.2.1", "multipath": False, "mountpoint": "/dev/vdb"}


@pytest.fixture
def volumes(cloud):
    return cloud.clients.volumes


def settled(volumes, volume):
    return wait_until(lambda: (found := volumes.show(None, volume))["status"] not in BUSY and found)


def is_gone(show, key):
    try:
        show(None, key)
    except (VolumeNotFound, SnapshotNotFound):
        return True
    return False


def remove(volumes, volume):
    if not is_gone(volumes.show, volume):
        for attachment in volumes.list_attachments(None, all_tenants=True, volume_id=volume):
            volumes.delete_attachment(None, attachment["id"])
        settled(volumes, volume)
        volumes.delete(None, volume, cascade=True, force=True)
        wait_until(lambda: is_gone(volumes.show, volume))


@pytest.fixture
def new_volume(cloud, volumes, undo):
    def create(**more):
        made = volumes.create(cloud.member, size=1, **more)["id"]
        undo(remove, volumes, made)
        assert settled(volumes, made)["status"] == "available"
        return made

    return create


@pytest.fixture
def volume(new_volume):
    return new_volume()


@pytest.fixture(scope="module")
def image(cloud):
    images = cloud.clients.images.as_user(cloud.member)
    made = images.create({"name": "contract", "disk_format": "raw", "container_format": "bare", "colour": "red"})["id"]
    images.upload(made, bytes(1 << 20))
    yield made
    images.delete(made)


@pytest.fixture(scope="module")
def shared_type(cloud):
    rest = cloud.rest("cinder", cloud.admin)
    asked = {"name": f"contract-{ids.new_uuid()}", "extra_specs": {"multiattach": "<is> True"}}
    made = rest.call("POST", "/types", json={"volume_type": asked})["volume_type"]
    yield made
    rest.call("DELETE", f"/types/{made['id']}")


def status(volumes, volume):
    return volumes.show(None, volume)["status"]


def attach(volumes, volume, server, host="a"):
    made = volumes.create_attachment(None, volume, server, connector=connector(host))["id"]
    volumes.complete_attachment(None, made)
    return made


# -- volumes


@covers(HttpVolumes, "create", "show", "delete")
def test_a_volume_belongs_to_the_project_of_the_token_that_creates_it(cloud, volumes, undo):
    made = volumes.create(cloud.member, size=1, name="", metadata={"a": "b"}, volume_type=None)
    undo(remove, volumes, made["id"])
    assert (cloud.status, made["status"]) == (202, "creating")
    expected = {"size": 1, "status": "available", "metadata": {"a": "b"}, "bootable": "false", "attachments": []}
    expected |= {"multiattach": False, "availability_zone": "nova", "volume_type": str, "created_at": str}
    fields(settled(volumes, made["id"]), expected | {"os-vol-tenant-attr:tenant_id": cloud.member.project_id})
    assert "migration_status" in volumes.show(None, made["id"]).keys() - volumes.show(cloud.member, made["id"]).keys()
    assert refusal(cloud, volumes.show, cloud.other, made["id"]) == (404, VolumeNotFound)
    assert (volumes.delete(cloud.other, made["id"]), cloud.status) == (False, 404)
    assert (volumes.delete(None, made["id"]), cloud.status) == (True, 202)
    wait_until(lambda: is_gone(volumes.show, made["id"]))
    assert (volumes.delete(None, made["id"]), cloud.status) == (False, 404)


def test_the_service_user_cannot_act_in_the_url_of_another_project(cloud, volumes):
    path, body = f"/{cloud.member.project_id}/volumes", {"volume": {"size": 1}}
    assert refusal(cloud, volumes._rest.call, "POST", path, json=body) == (400, RemoteInvalid)


@covers(HttpVolumes, "create")
def test_what_a_new_volume_is_refused_for(cloud, volumes):
    too_large = 1_000_000  # GiB, far above the default quota
    assert refusal(cloud, volumes.create, cloud.member, size=too_large) == (413, VolumeQuotaExceeded)
    assert refusal(cloud, volumes.create, cloud.member, size=1, imageRef=ABSENT) == (400, RemoteInvalid)
    assert refusal(cloud, volumes.create, cloud.member, size=1, snapshot_id=ABSENT) == (404, VolumeNotFound)
    assert refusal(cloud, volumes.create, cloud.member, size=1, availability_zone="none") == (400, RemoteInvalid)
    assert refusal(cloud, volumes.create, cloud.member.with_token("revoked"), size=1) == (401, RemoteUnauthorized)


@covers(HttpVolumes, "list_volumes", "set_metadata")
def test_a_volume_is_found_by_its_metadata_in_its_project_only(cloud, volumes, volume):
    mark = {"kilonova_device": ids.new_uuid()}
    assert (volumes.set_metadata(cloud.member, volume, mark), cloud.status) == (mark, 200)

    def found(ctx):
        return [one["id"] for one in volumes.list_volumes(ctx, metadata=repr(mark), sort="created_at:asc")]

    assert found(cloud.member) == found(cloud.member.with_token(None)) == [volume]
    assert found(cloud.other) == found(cloud.other.with_token(None)) == found(None) == []
    assert volume in [one["id"] for one in volumes.list_volumes(None, all_tenants=True, status="available")]
    assert volume not in [one["id"] for one in volumes.list_volumes(None, all_tenants=True, status="detaching")]


@covers(HttpVolumes, "reserve", "action")
def test_actions_need_their_status(cloud, volumes, volume):
    volumes.reserve(cloud.member, volume)
    assert (cloud.status, status(volumes, volume)) == (202, "attaching")
    assert refusal(cloud, volumes.reserve, cloud.member, volume) == (400, VolumeUnusable)
    assert refusal(cloud, volumes.delete, cloud.member, volume) == (400, VolumeUnusable)
    volumes.action(cloud.member, volume, "os-unreserve")
    assert (cloud.status, status(volumes, volume)) == (202, "available")
    volumes.action(cloud.member, volume, "os-extend", {"new_size": 2})
    assert (cloud.status, settled(volumes, volume)["size"]) == (202, 2)
    assert refusal(cloud, volumes.action, cloud.member, volume, "os-extend", {"new_size": 1}) == (400, VolumeUnusable)
    assert refusal(cloud, volumes.reserve, cloud.member, ABSENT) == (404, VolumeNotFound)


@pytest.mark.parametrize("busy", ["creating", "downloading"])
def test_a_volume_on_which_the_service_works_is_not_deleted(cloud, volumes, volume, busy):
    volumes.action(None, volume, "os-reset_status", {"status": busy})
    try:
        assert refusal(cloud, volumes.delete, None, volume) == (400, VolumeUnusable)
    finally:
        volumes.action(None, volume, "os-reset_status", {"status": "available"})


@covers(HttpVolumes, "list_types")
def test_a_type_is_listed_with_its_name(cloud, volumes, shared_type):
    assert (shared_type["id"], shared_type["name"]) in [(t["id"], t["name"]) for t in volumes.list_types(cloud.member)]


# -- attachments


@covers(HttpVolumes, "create_attachment", "update_attachment", "complete_attachment", "delete_attachment")
@covers(HttpVolumes, "show_attachment", "begin_detaching", "roll_detaching")
def test_an_attachment_is_reserved_connected_completed_and_deleted(cloud, volumes, volume):
    server = ids.new_uuid()
    made = volumes.create_attachment(cloud.member, volume, server)
    fields(made, {"status": "reserved", "instance": server, "volume_id": volume, "connection_info": {}})
    assert (cloud.status, status(volumes, volume)) == (200, "reserved")
    assert refusal(cloud, volumes.create_attachment, cloud.member, volume, ids.new_uuid()) == (400, VolumeUnusable)
    assert refusal(cloud, volumes.begin_detaching, cloud.member, volume) == (400, VolumeUnusable)
    assert refusal(cloud, volumes.delete, cloud.member, volume) == (400, VolumeUnusable)

    connected = volumes.update_attachment(None, made["id"], connector("a"))
    fields(connected["connection_info"], {"driver_volume_type": str, "attachment_id": made["id"], "multiattach": False})
    fields(volumes.show_attachment(None, made["id"]), {"status": "attaching", "attach_mode": "rw"})
    assert status(volumes, volume) == "attaching"
    assert refusal(cloud, volumes.create_attachment, None, volume, server) == (400, VolumeUnusable)

    volumes.complete_attachment(None, made["id"])
    assert (cloud.status, status(volumes, volume)) == (204, "in-use")
    (shown,) = volumes.show(None, volume)["attachments"]
    fields(shown, {"server_id": server, "attachment_id": made["id"], "host_name": "a", "device": "/dev/vdb"})
    volumes.begin_detaching(cloud.member, volume)
    assert (cloud.status, status(volumes, volume)) == (202, "detaching")
    volumes.roll_detaching(None, volume)
    assert (cloud.status, status(volumes, volume)) == (202, "in-use")

    volumes.update_attachment(None, made["id"], connector("a"))
    assert (volumes.show_attachment(None, made["id"])["status"], status(volumes, volume)) == ("attaching", "attaching")
    assert (volumes.delete_attachment(None, made["id"]), cloud.status) == (True, 200)
    assert status(volumes, volume) == "available"
    assert (volumes.delete_attachment(None, made["id"]), cloud.status) == (False, 404)
    for method, *more in (
        (volumes.show_attachment,),
        (volumes.complete_attachment,),
        (volumes.update_attachment, connector("a")),
    ):
        assert refusal(cloud, method, None, made["id"], *more) == (404, AttachmentNotFound)


def test_a_second_host_is_connected_by_a_new_attachment_but_not_by_an_update(cloud, volumes, volume):
    server = ids.new_uuid()
    first = attach(volumes, volume, server)
    reserved = volumes.create_attachment(None, volume, server)["id"]
    assert status(volumes, volume) == "in-use"
    assert refusal(cloud, volumes.update_attachment, None, reserved, connector("b")) == (409, RemoteConflict)
    volumes.delete_attachment(None, reserved)
    second = volumes.create_attachment(None, volume, server, connector=connector("b"))
    assert second["connection_info"]["attachment_id"] == second["id"]
    assert status(volumes, volume) == "attaching"
    volumes.delete_attachment(None, first)
    assert status(volumes, volume) == "attaching"
    volumes.complete_attachment(None, second["id"])
    assert status(volumes, volume) == "in-use"


def test_an_attachment_without_a_host_is_completed(volumes, volume):
    made = volumes.create_attachment(None, volume, ids.new_uuid())["id"]
    volumes.complete_attachment(None, made)
    assert not volumes.show_attachment(None, made)["connection_info"]
    assert status(volumes, volume) == "in-use"


def test_a_multiattach_volume_is_reserved_for_one_server_at_a_time(cloud, volumes, new_volume, shared_type):
    volume, second = new_volume(volume_type=shared_type["name"]), ids.new_uuid()
    attach(volumes, volume, ids.new_uuid())
    made = volumes.create_attachment(cloud.member, volume, second, mode="ro")
    assert (made["attach_mode"], status(volumes, volume)) == ("ro", "reserved")
    assert refusal(cloud, volumes.create_attachment, cloud.member, volume, ids.new_uuid()) == (400, VolumeUnusable)
    connected = volumes.update_attachment(None, made["id"], connector("b"))
    assert connected["connection_info"]["multiattach"] is True
    volumes.delete_attachment(None, made["id"])
    assert status(volumes, volume) == "in-use"


def test_a_volume_in_error_is_not_connected(cloud, volumes, volume):
    made = volumes.create_attachment(None, volume, ids.new_uuid())["id"]
    volumes.action(None, volume, "os-reset_status", {"status": "error"})
    assert refusal(cloud, volumes.update_attachment, None, made, connector("a")) == (409, RemoteConflict)
    assert refusal(cloud, volumes.create_attachment, None, volume, ids.new_uuid()) == (400, VolumeUnusable)


@covers(HttpVolumes, "list_attachments", "iter_attachment_pages")
def test_only_an_administrator_lists_the_attachments_of_all_projects(cloud, volumes, volume):
    server = ids.new_uuid()
    made = {attach(volumes, volume, server), volumes.create_attachment(None, volume, server)["id"]}
    listed = volumes.list_attachments(None, all_tenants=True, volume_id=volume, instance_id=server)
    assert {(one["id"] in made, one["instance"], one["status"]) for one in listed} == {
        (True, server, "attached"),
        (True, server, "reserved"),
    }
    assert volumes.list_attachments(None, all_tenants=True, volume_id=volume, instance_id=ABSENT) == []
    assert volumes.list_attachments(None, volume_id=volume) == []
    assert volumes.list_attachments(cloud.other, all_tenants=True, volume_id=volume) == []
    assert made <= {one["id"] for page in volumes.iter_attachment_pages(None, all_tenants=True) for one in page}


def test_an_attachment_that_a_server_uses_is_deleted_only_with_a_service_token(cloud, volumes, volume, image, undo):
    compute = cloud.compute(cloud.member)
    asked = {"name": "contract", "flavorRef": "42", "imageRef": image, "networks": "none"}
    root = {"uuid": image, "source_type": "image", "destination_type": "local", "boot_index": 0}
    asked["block_device_mapping_v2"] = [root, {"uuid": volume, "source_type": "volume", "destination_type": "volume"}]
    path = "/servers/" + compute.call("POST", "/servers", json={"server": asked}, version="2.37")["server"]["id"]
    undo(wait_until, lambda: compute.request("GET", path).status == 404)
    undo(compute.call, "DELETE", path)
    wait_until(lambda: compute.get(path)["server"]["status"] != "BUILD", 300)
    (used,) = volumes.show(None, volume)["attachments"]
    bare = cloud.without_service_token.volumes
    for ctx in (cloud.member, cloud.admin, None):
        assert refusal(cloud, bare.delete_attachment, ctx, used["attachment_id"]) == (409, RemoteConflict)
    unknown_to_compute = attach(volumes, volume, used["server_id"], "b")
    assert bare.delete_attachment(cloud.member, unknown_to_compute)
    assert volumes.delete_attachment(None, used["attachment_id"])


# -- images, migration, snapshots


@covers(HttpVolumes, "reimage")
def test_a_volume_records_its_image_and_is_reimaged_only_with_one_reservation(cloud, volumes, new_volume, image):
    volume, server = new_volume(imageRef=image), ids.new_uuid()
    shown = volumes.show(cloud.member, volume)
    assert shown["bootable"] == "true"
    fields(shown["volume_image_metadata"], {"image_id": image, "min_disk": "0", "disk_format": "raw", "colour": "red"})
    connected = attach(volumes, volume, server)
    assert refusal(cloud, volumes.reimage, cloud.member, volume, image) == (400, VolumeUnusable)
    volumes.create_attachment(None, volume, server)
    assert refusal(cloud, volumes.reimage, cloud.member, volume, image) == (409, VolumeUnusable)
    volumes.delete_attachment(None, connected)
    volumes.reimage(cloud.member, volume, image)
    assert (cloud.status, settled(volumes, volume)["status"]) == (202, "reserved")


@covers(HttpVolumes, "finish_migration")
def test_only_an_administrator_reports_the_end_of_a_migration(cloud, volumes, new_volume):
    volume, other = new_volume(), new_volume()
    assert refusal(cloud, volumes.finish_migration, cloud.member, volume, other) == (403, RemoteForbidden)
    assert refusal(cloud, volumes.finish_migration, None, volume, ABSENT) == (404, VolumeNotFound)
    volumes.action(None, volume, "os-reset_status", {"migration_status": "error"})
    assert volumes.show(None, volume)["migration_status"] == "error"
    assert refusal(cloud, volumes.finish_migration, None, volume, other, failed=True) == (400, VolumeUnusable)


@covers(HttpVolumes, "create_snapshot", "show_snapshot", "list_snapshots", "delete_snapshot", "report_snapshot")
def test_a_snapshot_of_a_volume_in_use_needs_force_and_keeps_the_volume(cloud, volumes, volume):
    attachment = attach(volumes, volume, ids.new_uuid())
    assert refusal(cloud, volumes.create_snapshot, cloud.member, volume) == (400, VolumeUnusable)
    assert refusal(cloud, volumes.create_snapshot, cloud.other, volume, force=True) == (404, VolumeNotFound)
    made = volumes.create_snapshot(cloud.member, volume, force=True, name="s", metadata={"a": "b"})
    fields(made, {"status": "creating", "size": 1, "volume_id": volume})
    assert cloud.status == 202
    wait_until(lambda: volumes.show_snapshot(cloud.member, made["id"])["status"] == "available")
    (listed,) = volumes.list_snapshots(None, all_tenants=True, volume_id=volume)
    fields(listed, {"id": made["id"], "name": "s", "metadata": {"a": "b"}, "created_at": str})
    assert refusal(cloud, volumes.report_snapshot, None, made["id"], "creating") == (400, RemoteInvalid)
    assert refusal(cloud, volumes.report_snapshot, None, ABSENT, "creating") == (404, SnapshotNotFound)
    assert refusal(cloud, volumes.show_snapshot, cloud.other, made["id"]) == (404, SnapshotNotFound)
    volumes.delete_attachment(None, attachment)
    assert refusal(cloud, volumes.delete, None, volume) == (400, VolumeUnusable)
    assert (volumes.delete_snapshot(None, made["id"]), cloud.status) == (True, 202)
    wait_until(lambda: is_gone(volumes.show_snapshot, made["id"]))
    assert (volumes.delete_snapshot(None, made["id"]), cloud.status) == (False, 404)
