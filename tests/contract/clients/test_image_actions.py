"""Deactivation and import of images, in the embedded image service and in Glance."""

import pytest

from tests.support.waiting import wait_until

DATA = bytes(range(256)) * 4
DIRECT = {"method": {"name": "glance-direct"}}


@pytest.fixture
def own(cloud):
    return cloud.rest("glance", cloud.member)


@pytest.fixture
def image(own, undo):
    """The path of a queued image of the member."""
    made = own.request("POST", "/v2/images", json={"disk_format": "raw", "container_format": "bare"})
    assert "glance-direct" in made.headers["openstack-image-import-methods"]
    path = f"/v2/images/{made.json()['id']}"
    undo(own.request, "DELETE", path)
    return path


def send(client, path):
    return client.request("PUT", path, data=DATA, headers={"Content-Type": "application/octet-stream"}).status


def test_only_administrators_download_a_deactivated_image(cloud, own, image):
    assert own.request("POST", f"{image}/actions/deactivate").status == 403
    send(own, f"{image}/file")
    assert [own.request("POST", f"{image}/actions/deactivate").status for _ in range(2)] == [204, 204]
    assert own.get(image)["status"] == "deactivated"
    assert own.request("GET", f"{image}/file").status == 403
    assert cloud.rest("glance", cloud.admin).request("GET", f"{image}/file").body == DATA
    assert own.request("POST", f"{image}/actions/reactivate").status == 204
    assert (own.get(image)["status"], own.request("GET", f"{image}/file").body) == ("active", DATA)


def test_staged_data_is_imported(own, image):
    assert "glance-direct" in own.get("/v2/info/import")["import-methods"]["value"]
    assert own.request("POST", f"{image}/import", json=DIRECT).status == 409
    assert send(own, f"{image}/stage") == 204
    assert own.get(image)["status"] == "uploading"
    assert own.request("GET", f"{image}/file").status == 204
    assert own.request("POST", f"{image}/import", json={"method": {"name": "other"}}).status == 400
    assert own.request("POST", f"{image}/import", json=DIRECT | {"stores": ["none"]}).status == 409
    assert own.request("POST", f"{image}/import", json=DIRECT).status == 202
    wait_until(lambda: own.get(image)["status"] == "active")
    assert own.request("GET", f"{image}/file").body == DATA
