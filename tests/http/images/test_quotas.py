"""No project gets more images or bytes than its limits allow, however many requests it sends at once."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.embedded.images.app import make_app, make_context
from kilonova.embedded.images.tables import metadata
from tests.databases import KINDS, DatabasePool
from tests.http.images.client import ChunkedBody, ImageClient
from tests.support.api_client import Response
from tests.support.concurrency import run_threads

MIB = 1024 * 1024


@pytest.fixture
def limits() -> dict[str, int]:
    """The limits that the identity service returns for every project; tests modify them."""
    return {}


@pytest.fixture(params=KINDS)
def app(request: pytest.FixtureRequest, shared: DatabasePool, directory: Path, limits: dict[str, int]) -> Any:
    return make_app(make_context(shared.empty(request.param, "images", metadata), directory, lambda project: limits))


def send_concurrently(*calls: Callable[[], Response]) -> list[int]:
    """The statuses of requests that are sent at the same moment, in order."""
    start, found = threading.Barrier(len(calls)), []

    def run(call: Callable[[], Response]) -> None:
        start.wait()
        found.append(call().status)

    run_threads([threading.Thread(target=run, args=(call,)) for call in calls])
    return sorted(found)


def used(client: ImageClient) -> dict[str, int]:
    return {name: row["usage"] for name, row in client.get("/v2/info/usage")["usage"].items()}


@pytest.mark.integration
def test_parallel_creates_make_no_more_images_than_the_limit(
    demo: ImageClient, other: ImageClient, limits: dict[str, int]
) -> None:
    limits["image_count_total"] = 3
    assert send_concurrently(*[lambda: demo.request("POST", "/v2/images", {})] * 8) == [201] * 3 + [413] * 5
    assert used(demo)["image_count_total"] == 3
    assert other.request("POST", "/v2/images", {}).status == 201
    refusal = demo.request("POST", "/v2/images", {}).body["message"]
    assert refusal.startswith("Project pdemo may have 3 images and has 3.")
    image = demo.get("/v2/images")["images"][0]["id"]
    assert demo.request("DELETE", f"/v2/images/{image}").status == 204
    assert demo.request("POST", "/v2/images", {}).status == 201


@pytest.mark.integration
@pytest.mark.parametrize("chunked", [False, True])
def test_parallel_uploads_store_no_more_bytes_than_the_limit(
    demo: ImageClient, limits: dict[str, int], directory: Path, chunked: bool
) -> None:
    limits["image_size_total"] = 10
    images = [demo.create()["id"] for _ in range(6)]

    def upload(image: str) -> Response:
        return demo.upload(image, ChunkedBody([b"x" * MIB] * 3) if chunked else b"x" * MIB * 3)

    statuses = send_concurrently(*[lambda image=image: upload(image) for image in images])
    assert statuses.count(204) + statuses.count(413) == 6
    assert statuses.count(204) in ((1, 2, 3) if chunked else (3,))
    stored = sum(path.stat().st_size for path in directory.iterdir())
    assert stored == statuses.count(204) * 3 * MIB
    assert used(demo)["image_size_total"] * MIB == stored
    rest = [image for image in demo.get("/v2/images")["images"] if image["status"] == "queued"]
    assert [image["size"] for image in rest] == [None] * statuses.count(413)
    for image in rest[: 3 - statuses.count(204)]:  # one after the other all find room that do
        assert upload(image["id"]).status == 204
    assert upload(rest[-1]["id"]).status == 413


def test_an_upload_may_fill_the_limit_to_the_last_byte_and_is_stopped_at_the_next(
    demo: ImageClient, limits: dict[str, int], directory: Path
) -> None:
    limits["image_size_total"] = 6
    read = []

    def pieces(count: int) -> Iterator[bytes]:
        for number in range(count):
            read.append(number)
            yield b"x" * MIB

    image = demo.create()["id"]
    assert demo.upload(image, ChunkedBody(pieces(1000))).status == 413
    assert len(read) == 7
    assert list(directory.iterdir()) == []
    assert demo.get(f"/v2/images/{image}")["status"] == "queued"
    assert demo.upload(image, ChunkedBody(pieces(6))).status == 204
    assert used(demo)["image_size_total"] == 6


def test_an_upload_that_says_it_is_too_large_is_refused_unread(demo: ImageClient, limits: dict[str, int]) -> None:
    limits["image_size_total"] = 1
    image, body = demo.create()["id"], ChunkedBody([b"x"])
    assert demo.upload(image, body, length=MIB + 1).status == 413
    assert body.largest == 0
    assert demo.upload(image, b"x" * MIB).status == 204


def test_only_so_many_images_are_filled_at_once(demo: ImageClient, limits: dict[str, int]) -> None:
    limits["image_count_uploading"] = 1
    first, second = (demo.create()["id"] for _ in range(2))

    def pieces() -> Iterator[bytes]:
        yield b"a"
        assert used(demo)["image_count_uploading"] == 1
        assert demo.upload(second, b"b").status == 413
        yield b"a"

    assert demo.upload(first, ChunkedBody(pieces())).status == 204
    assert demo.upload(second, b"b").status == 204


def test_a_limit_of_minus_one_is_unlimited(demo: ImageClient, limits: dict[str, int]) -> None:
    limits |= dict.fromkeys(("image_count_total", "image_size_total", "image_count_uploading"), -1)
    assert demo.upload(demo.create()["id"], ChunkedBody([b"x" * MIB] * 5)).status == 204
    assert demo.get("/v2/info/usage")["usage"]["image_size_total"] == {"limit": -1, "usage": 5}
    assert demo.upload(demo.create()["id"], b"x", length=10**30).status == 413


def test_an_image_counts_for_its_owner_but_the_callers_limits_apply(
    demo: ImageClient, admin: ImageClient, limits: dict[str, int]
) -> None:
    limits["image_count_total"] = 1
    assert admin.request("POST", "/v2/images", {"owner": "pdemo"}).status == 201
    assert admin.request("POST", "/v2/images", {"owner": "pdemo"}).status == 201
    assert demo.request("POST", "/v2/images", {}).status == 413
    assert admin.request("POST", "/v2/images", {"owner": None}).status == 201
    assert admin.request("POST", "/v2/images", {}).status == 201
    assert admin.request("POST", "/v2/images", {"owner": "pdemo"}).status == 413


def test_a_deleted_image_stops_its_upload_soon(demo: ImageClient, directory: Path) -> None:
    image, read = demo.create()["id"], []

    def pieces() -> Iterator[bytes]:
        for number in range(100):
            read.append(number)
            if number == 1:
                assert demo.request("DELETE", f"/v2/images/{image}").status == 204
            yield b"x" * MIB

    assert demo.upload(image, ChunkedBody(pieces())).status == 410
    assert len(read) < 10
    assert list(directory.iterdir()) == []
