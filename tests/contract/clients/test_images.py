"""The image client with the embedded image service and with Glance."""

import hashlib
import struct

import pytest

from kilonova.clients.images import HttpImages, ImageConflict, ImageNotActive, ImageNotFound
from kilonova.clients.rest import (
    QuotaExceeded,
    RemoteConflict,
    RemoteForbidden,
    RemoteInvalid,
    RemoteNotFound,
    RemoteUnauthorized,
)
from kilonova.core import ids
from tests.contract.clients.cases import ABSENT, covers, fields, refusal

RAW = {"disk_format": "raw", "container_format": "bare"}
DATA = bytes(range(256)) * 300
QCOW2 = struct.pack(">4sIQIIQ", b"QFI\xfb", 3, 0, 0, 16, 2**30).ljust(1024, b"\0")


@pytest.fixture
def service(cloud):
    return cloud.clients.images


@pytest.fixture
def new(service, member, undo):
    """Creates a record, by default as the member. Returns its id."""

    def create(client=member, **values):
        made = client.create(values)["id"]
        undo(service.delete, made)
        return made

    return create


@covers(HttpImages, "address")
def test_the_address_is_the_root_of_the_service(cloud, service):
    assert service.address + "/v2/images" == cloud.rest("glance").url("/v2/images")


@covers(HttpImages, "as_user", "create", "show")
def test_a_new_record_is_queued_and_belongs_to_its_creator(cloud, service, other, undo):
    member, key = service.as_user(cloud.member), ids.new_uuid()
    asked = {"id": key, "name": "a", "min_disk": 1, "visibility": "private", "instance_uuid": ABSENT, "empty": ""}
    undo(service.delete, key)
    expected = asked | {"status": "queued", "owner": cloud.member.project_id, "min_ram": 0, "tags": []}
    expected |= {"protected": False, "os_hidden": False, "created_at": str, "updated_at": str}
    expected |= dict.fromkeys(("size", "virtual_size", "checksum", "os_hash_value", "disk_format", "container_format"))
    for shown in (member.create(asked), member.show(key), service.show(key)):
        fields(shown, expected)
    assert refusal(cloud, other.show, key) == (404, ImageNotFound)
    for absent in (ABSENT, "a"):
        assert refusal(cloud, service.show, absent) == (404, ImageNotFound)


@covers(HttpImages, "create")
def test_refusals_of_a_new_record(cloud, service, member, new):
    deleted = new()
    service.delete(deleted)
    cases = [
        ({"id": new()}, 409, ImageConflict),
        ({"id": deleted}, 409, ImageConflict),
        ({"visibility": "public"}, 403, RemoteForbidden),
        ({"owner": cloud.other.project_id}, 403, RemoteForbidden),
        ({"status": "active"}, 403, RemoteForbidden),
        ({"size": 1}, 403, RemoteForbidden),
        ({"os_glance_import_task": "a"}, 403, RemoteForbidden),
        ({"disk_format": "floppy"}, 400, RemoteInvalid),
        ({"name": "a" * 256}, 400, RemoteInvalid),
        ({"number": 1}, 400, RemoteInvalid),
        ({"nothing": None}, 400, RemoteInvalid),
        ({f"key{number}": "" for number in range(129)}, 413, QuotaExceeded),
    ]
    assert [refusal(cloud, new, **body) for body, *_ in cases] == [case[1:] for case in cases]


@covers(HttpImages, "create", "share")
def test_the_service_creates_an_image_for_a_project_which_may_share_it(cloud, service, member, other, new):
    key, project = new(service, owner=cloud.member.project_id), cloud.other.project_id
    fields(member.show(key), {"owner": cloud.member.project_id, "visibility": "shared"})
    assert refusal(cloud, other.share, key, project) == (404, RemoteNotFound)
    member.share(key, project)
    assert (other.show(key)["id"], other.list_images(id=key)) == (key, [])
    assert refusal(cloud, member.share, key, project) == (409, RemoteConflict)
    assert refusal(cloud, member.share, new(visibility="private"), project) == (403, RemoteForbidden)
    assert refusal(cloud, other.update, key, {"a": "b"}) == (403, RemoteForbidden)
    assert refusal(cloud, other.upload, key, b"a") == (403, RemoteForbidden)
    assert refusal(cloud, other.delete, key) == (403, RemoteForbidden)


@covers(HttpImages, "update")
def test_properties_are_set_and_removed(cloud, service, member, other, new):
    key = new(old="1", kept="1", **RAW)
    changed = member.update(key, {"name": "b", "kept": "2", "a/b~c": "3", "min_ram": 64}, ["old"])
    fields(changed, {"name": "b", "kept": "2", "a/b~c": "3", "min_ram": 64})
    assert "old" not in changed
    fields(service.update(key, {"disk_format": "iso"}), {"disk_format": "iso", "owner": cloud.member.project_id})
    cases = [
        (other, {"a": "b"}, [], 404, ImageNotFound),
        (member, {}, ["old"], 409, ImageConflict),
        (member, {}, ["name"], 403, RemoteForbidden),
        (member, {"size": 1}, [], 403, RemoteForbidden),
        (member, {"owner": cloud.other.project_id}, [], 403, RemoteForbidden),
        (member, {"os_glance_a": "b"}, [], 403, RemoteForbidden),
        (member, {"min_ram": "64"}, [], 400, RemoteInvalid),
    ]
    found = [refusal(cloud, client.update, key, changes, removed) for client, changes, removed, *_ in cases]
    assert found == [case[3:] for case in cases]


@covers(HttpImages, "upload", "download")
def test_data_are_stored_once_and_read_back(cloud, service, member, other, new):
    key = new(**RAW)
    assert refusal(cloud, member.download, key) == (204, ImageNotActive)
    service.upload(key, iter((DATA[:100], DATA[100:])))
    sums = {"checksum": hashlib.md5(DATA).hexdigest(), "os_hash_value": hashlib.sha512(DATA).hexdigest()}
    sizes = {"size": len(DATA), "virtual_size": len(DATA)}
    fields(member.show(key), {"status": "active", "os_hash_algo": "sha512"} | sums | sizes)
    assert b"".join(member.download(key)) == b"".join(service.download(key)) == DATA
    assert refusal(cloud, member.upload, key, b"a") == (409, ImageConflict)
    assert refusal(cloud, service.update, key, {"disk_format": "qcow2"}) == (403, RemoteForbidden)
    assert refusal(cloud, service.update, key, RAW) == (403, RemoteForbidden)
    assert refusal(cloud, other.download, key) == (404, ImageNotFound)
    assert refusal(cloud, service.upload, ABSENT, b"a") == (404, ImageNotFound)


@covers(HttpImages, "upload", "download")
def test_the_image_of_a_volume_backed_server_has_no_bytes(member, new):
    key = new(**RAW)
    member.upload(key, b"")
    fields(member.show(key), {"status": "active", "size": 0})
    assert b"".join(member.download(key)) == b""


@covers(HttpImages, "upload")
def test_data_must_have_the_format_of_their_record(cloud, member, new):
    assert refusal(cloud, member.upload, new(), DATA) == (400, RemoteInvalid)
    for disk_format, data in (("qcow2", DATA), ("ami", QCOW2), ("iso", QCOW2)):
        key = new(disk_format=disk_format, container_format="bare")
        assert refusal(cloud, member.upload, key, data) == (415, RemoteInvalid)
        assert member.show(key)["status"] == "queued"
    key = new(disk_format="qcow2", container_format="bare")
    member.upload(key, QCOW2)
    fields(member.show(key), {"status": "active", "size": len(QCOW2), "virtual_size": 2**30})


@covers(HttpImages, "as_user")
def test_a_service_token_does_not_save_a_revoked_token(cloud, service):
    ctx = cloud.context("demo", "demo")
    path = cloud.clients.identity._path("/auth/tokens")
    cloud.rest("keystone").call("DELETE", path, headers={"X-Subject-Token": ctx.auth_token})
    assert refusal(cloud, service.as_user(ctx).list_images) == (401, RemoteUnauthorized)


@covers(HttpImages, "list_images")
def test_lists_are_filtered_by_properties_sorted_and_read_to_their_end(cloud, service, member, other, new):
    wanted = {"instance_uuid": ids.new_uuid()}
    keys = [new(name=f"{number:02}", **wanted) for number in range(27)]  # a page has 25
    new(os_hidden=True, **wanted)
    for client in (member, service):
        assert [one["id"] for one in client.list_images(**wanted, sort_key="name", sort_dir="asc")] == keys
    page = member.list_images(**wanted, sort_key="name", sort_dir="desc", limit=2, marker=keys[5])
    assert [one["id"] for one in page] == [keys[4], keys[3]]
    assert [one["id"] for one in member.list_images(**wanted, name="03", status="queued")] == [keys[3]]
    assert other.list_images(**wanted) == member.list_images(**wanted, visibility="public") == []
    for wrong in ({"sort_key": "colour"}, {"marker": ABSENT}, {"visibility": "secret"}):
        assert refusal(cloud, member.list_images, **wrong) == (400, RemoteInvalid)


@covers(HttpImages, "delete")
def test_an_image_is_deleted_once_and_not_while_it_is_protected(cloud, service, member, other, new):
    key = new(protected=True)
    for client in (member, service):
        assert refusal(cloud, client.delete, key) == (403, RemoteForbidden)
    member.update(key, {"protected": False})
    assert [(client.delete(key), cloud.status) for client in (other, member, service)] == [
        (False, 404),
        (True, 204),
        (False, 404),
    ]
    assert refusal(cloud, service.show, key) == (404, ImageNotFound)


@covers(HttpImages, "list_locations", "add_location", "copy_to_store")
def test_an_image_without_data_has_no_location_and_an_absent_one_gets_none(cloud, service, member, new):
    """Locations in a store are tested in tests/openstack/test_ceph_disks.py: the embedded service has none."""
    key = new(**RAW)
    assert service.list_locations(key) == member.list_locations(key) == []
    assert refusal(cloud, service.add_location, ABSENT, "rbd://cluster/pool/image/snap") == (404, ImageNotFound)
    assert refusal(cloud, service.copy_to_store, ABSENT, "ceph") == (404, ImageNotFound)
