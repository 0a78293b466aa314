"""/images, which the Compute API had until 2.35."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.cloud import start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import IMAGE, boot, delete

BASE = "http://127.0.0.1:8774"
CIRROS = "cirros-0.6.3-x86_64-disk"


def test_images_are_listed_and_shown_as_compute_shows_them(demo: ComputeClient) -> None:
    record = demo.get(f"/images?name={CIRROS}", service=IMAGE)["images"][0]
    path = f"/images/{record['id']}"
    (brief,) = demo.get(f"/images?name={CIRROS}")["images"]
    assert brief == {
        "id": record["id"],
        "name": CIRROS,
        "links": [
            {"rel": "self", "href": f"{BASE}/compute/v2.1{path}"},
            {"rel": "bookmark", "href": f"{BASE}/compute{path}"},
            {"rel": "alternate", "type": "application/vnd.openstack.image", "href": f"{BASE}/image{path}"},
        ],
    }
    shown = demo.get(path)["image"]
    assert {**shown, "metadata": {}} == {
        **brief,
        "minRam": record["min_ram"],
        "minDisk": record["min_disk"],
        "metadata": {},
        "status": "ACTIVE",
        "progress": 100,
        "created": record["created_at"],
        "updated": record["updated_at"],
        "OS-EXT-IMG-SIZE:size": record["size"],
    }
    assert shown in demo.get("/images/detail")["images"]


def test_what_is_written_on_an_image_is_its_metadata_and_filters_the_list(demo: ComputeClient) -> None:
    server = "11111111-2222-3333-4444-555555555555"
    wanted = {"name": "snapshot", "instance_uuid": server, "auto_disk_config": "true", "colour": "blue"}
    made = demo.ok("POST", "/images", wanted, service=IMAGE, status=201)["id"]
    try:
        for query in (f"server={BASE}/servers/{server}", "property-colour=blue", "status=QUEUED&name=snapshot"):
            (found,) = demo.get(f"/images/detail?{query}")["images"]
            assert found["id"] == made
        assert found["server"]["id"] == server
        assert found["metadata"]["colour"] == "blue"
        assert (found["OS-DCF:diskConfig"], found["status"], found["progress"]) == ("AUTO", "SAVING", 25)
        assert found["OS-EXT-IMG-SIZE:size"] == 0
    finally:
        demo.ok("DELETE", f"/images/{made}", service=IMAGE)


@pytest.mark.parametrize("name", ["self", "limit", "marker"])
def test_a_filter_on_a_property_of_any_name_is_no_other_argument(name: str, demo: ComputeClient) -> None:
    assert len(demo.get(f"/images?property-{name}=0&limit=1")["images"]) <= 1


def test_a_full_page_has_a_link_to_the_next(demo: ComputeClient) -> None:
    first = demo.get("/images?limit=1")
    assert len(first["images"]) == 1
    following = first["images_links"][0]["href"].removeprefix(f"{BASE}/compute/v2.1")
    assert demo.get(following)["images"][0] != first["images"][0]


def test_an_unknown_image_and_a_later_version_are_not_found(demo: ComputeClient) -> None:
    assert "could not be found" in demo.refused(404, "GET", "/images/nothing")
    demo.refused(404, "GET", "/images/nothing", X_OpenStack_Nova_API_Version="2.36")


def test_links_to_images_begin_as_configured(tmp_path: Path) -> None:
    config = "[api]\nglance_link_prefix = https://images.test/region\ncompute_link_prefix = https://compute.test\n"
    with start_cloud(tmp_path / "state", hosts=1, config=config) as cloud:
        image = cloud.demo.get("/images")["images"][0]
    mine, _, alternate = (link["href"] for link in image["links"])
    assert mine == f"https://compute.test/compute/v2.1/images/{image['id']}"
    assert alternate == f"https://images.test/region/image/images/{image['id']}"


def test_nobody_boots_with_a_kernel_or_ramdisk_that_they_cannot_see(demo: ComputeClient, admin: ComputeClient) -> None:
    def image(owner: ComputeClient, **properties: str) -> str:
        record = {"disk_format": "raw", "container_format": "bare", **properties}
        made: str = owner.ok("POST", "/images", record, service=IMAGE)["id"]
        owner.ok("PUT", f"/images/{made}/file", "data", service=IMAGE, Content_Type="application/octet-stream")
        return made

    kernel = image(demo)
    prying = image(demo, kernel_id=kernel, ramdisk_id=image(admin))
    server = boot(demo, imageRef=image(demo, kernel_id=kernel))["id"]
    for path, body in (
        ("/servers", {"server": {"name": "s", "flavorRef": "42", "imageRef": prying}}),
        (f"/servers/{server}/action", {"rebuild": {"imageRef": prying}}),
        (f"/servers/{server}/action", {"rescue": {"rescue_image_ref": prying}}),
    ):
        assert "names the ramdisk" in demo.refused(400, "POST", path, body)
    delete(demo, server)


def test_a_list_refuses_an_offset(demo: ComputeClient) -> None:
    assert "Use marker" in demo.refused(400, "GET", "/images?offset=1")
    assert demo.get("/images?page_size=1") == demo.get("/images")
