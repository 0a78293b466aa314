"""/images/{id}/metadata and the deletion of images, whose effect the image service shows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.compute_client import ComputeClient
from tests.support.resources import IMAGE


@pytest.fixture
def image(demo: ComputeClient) -> Iterator[str]:
    """An image of demo's with one custom property."""
    made = demo.ok("POST", "/images", {"name": "labelled", "colour": "blue"}, service=IMAGE, status=201)["id"]
    yield made
    demo.request("DELETE", f"/images/{made}", service=IMAGE)


def stored(demo: ComputeClient, image: str) -> dict[str, Any]:
    """The custom properties that the image service has."""
    record = demo.get(f"/images/{image}", service=IMAGE)
    return {key: record[key] for key in ("colour", "size_class", "shape") if key in record}


def test_metadata_are_the_custom_properties_of_the_image_service(demo: ComputeClient, image: str) -> None:
    old, path = demo.at("2.38"), f"/images/{image}/metadata"
    assert old.get(path) == {"metadata": {"colour": "blue"}}
    both = {"colour": "red", "shape": "round"}
    assert old.ok("POST", path, {"metadata": {"colour": "red", "shape": "round"}}) == {"metadata": both}
    assert stored(demo, image) == both
    assert old.get(f"{path}/shape") == {"meta": {"shape": "round"}}
    assert old.ok("PUT", f"{path}/shape", {"meta": {"shape": "flat"}}) == {"meta": {"shape": "flat"}}
    assert stored(demo, image) == {"colour": "red", "shape": "flat"}
    assert old.ok("DELETE", f"{path}/shape", status=204) is None
    assert stored(demo, image) == {"colour": "red"}
    assert old.ok("PUT", path, {"metadata": {"size_class": "big"}}) == {"metadata": {"size_class": "big"}}
    assert stored(demo, image) == {"size_class": "big"}
    assert old.ok("PUT", path, {"metadata": {"size_class": "big"}}) == {"metadata": {"size_class": "big"}}


def test_metadata_that_cannot_be_changed_are_refused(demo: ComputeClient, image: str, alt: ComputeClient) -> None:
    path = f"/images/{image}/metadata"
    assert "'status'" in demo.refused(400, "POST", path, {"metadata": {"status": "killed"}})
    demo.refused(400, "PUT", f"{path}/shape", {"meta": {"colour": "red"}})
    demo.refused(400, "POST", path, {"metadata": {"colour": 1}})
    demo.refused(403, "PUT", path, {"metadata": {f"key{number}": "" for number in range(129)}})
    for method, end in (("GET", "/shape"), ("DELETE", "/shape")):
        demo.refused(404, method, path + end)
    alt.refused(404, "PUT", path, {"metadata": {}})
    public = demo.get("/images?visibility=public", service=IMAGE)["images"][0]["id"]
    demo.refused(403, "POST", f"/images/{public}/metadata", {"metadata": {"colour": "red"}})
    assert stored(demo, image) == {"colour": "blue"}


def test_an_image_is_deleted_unless_it_is_protected(demo: ComputeClient, image: str, alt: ComputeClient) -> None:
    path = f"/images/{image}"
    alt.refused(404, "DELETE", path)
    patch = "application/openstack-images-v2.1-json-patch"
    for protected in (True, False):
        change = [{"op": "replace", "path": "/protected", "value": protected}]
        demo.ok("PATCH", path, change, service=IMAGE, Content_Type=patch)
        if protected:
            demo.refused(403, "DELETE", path)
    demo.at("2.35").ok("DELETE", path, status=204)
    assert demo.status("GET", path, service=IMAGE) == 404
    demo.refused(404, "DELETE", path)
