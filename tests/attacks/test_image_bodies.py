"""Size limits on image metadata keep one image from making image requests expensive for everybody."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.core import json
from tests.support.compute_client import BASE, ComputeClient
from tests.support.resources import IMAGE

LIMIT = 114688  # [oslo_middleware]max_request_body_size
PATCH = {"Content_Type": "application/openstack-images-v2.1-json-patch"}
FORMATS = {"disk_format": "raw", "container_format": "bare"}


def pieces(data: bytes) -> Iterator[bytes]:
    """A body of unknown length."""
    for start in range(0, len(data), 10_000):
        yield data[start : start + 10_000]


@pytest.mark.parametrize("chunked", [False, True])
def test_json_about_an_image_has_the_limit_of_all_services(demo: ComputeClient, chunked: bool) -> None:
    image = demo.ok("POST", "/images", {"name": "i"}, service=IMAGE)["id"]
    large = json.dumps({"name": "i", "description": "x" * LIMIT})
    for method, path in (
        ("POST", "/images"),
        ("PATCH", f"/images/{image}"),
        ("POST", f"/images/{image}/members"),
        ("PUT", f"/images/{image}/tags/t"),
    ):
        headers = {"X-Auth-Token": demo.token, "Content-Type": "application/json"}
        body: Any = pieces(large) if chunked else large
        assert demo.transport.send(method, BASE + IMAGE + path, headers, body)[0] == 413, (method, path)


@pytest.mark.parametrize("chunked", [False, True])
def test_the_bytes_of_an_image_may_be_more(demo: ComputeClient, chunked: bool) -> None:
    image = demo.ok("POST", "/images", FORMATS, service=IMAGE)["id"]
    data = b"x" * (LIMIT * 3)
    headers = {"X-Auth-Token": demo.token, "Content-Type": "application/octet-stream"}
    path = f"{BASE}{IMAGE}/images/{image}/file"
    assert demo.transport.send("PUT", path, headers, pieces(data) if chunked else data)[0] == 204
    assert demo.get(f"/images/{image}", service=IMAGE)["size"] == len(data)


def test_many_small_changes_make_no_large_image(demo: ComputeClient) -> None:
    image = demo.ok("POST", "/images", {"name": "i"}, service=IMAGE)["id"]
    path = f"/images/{image}"

    def add(**properties: str) -> int:
        patch = [{"op": "add", "path": f"/{name}", "value": value} for name, value in properties.items()]
        return demo.status("PATCH", path, patch, service=IMAGE, **PATCH)

    assert [add(**{f"p{number}": "x" * 20_000}) for number in range(5)] == [200, 200, 200, 413, 413]
    assert add(**{f"q{number}": "" for number in range(125)}) == 200
    assert add(one_more="") == 413
    assert add(p0="y") == 200  # a property in the place of another
    assert len(demo.get(path, service=IMAGE).keys() & {f"q{number}" for number in range(125)}) == 125


def test_an_image_has_at_most_128_tags_and_members(demo: ComputeClient) -> None:
    image = demo.ok("POST", "/images", {"tags": [f"t{number}" for number in range(128)]}, service=IMAGE)["id"]
    path = f"/images/{image}"
    assert demo.status("POST", "/images", {"tags": [str(number) for number in range(129)]}, service=IMAGE) == 413
    for tag, status in (("t5", 204), ("more", 413), ("x" * 256, 400)):
        assert demo.status("PUT", f"{path}/tags/{tag}", service=IMAGE) == status
    answers = [demo.status("POST", f"{path}/members", {"member": f"p{number}"}, service=IMAGE) for number in range(129)]
    assert answers == [200] * 128 + [413]
    assert len(demo.get(f"{path}/members", service=IMAGE)["members"]) == 128


@pytest.mark.parametrize("body", [{"name": "a\0b"}, {"tags": ["a\0b"]}, {"free": "a\0b"}, {"fr\0ee": "b"}])
def test_no_text_has_a_null_character_which_postgresql_could_not_search(
    demo: ComputeClient, body: dict[str, Any]
) -> None:
    assert demo.status("POST", "/images", body, service=IMAGE) == 400
