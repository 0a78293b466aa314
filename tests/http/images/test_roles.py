"""Roles for images that other projects see, and for tokens without any. `tests/contract/roles` has the other cases."""

from __future__ import annotations

from typing import Any

import pytest

from tests.http.images.client import BYTES, V21, ImageClient

IMAGE = "/v2/images/{id}"
CHANGES: dict[str, Any] = {
    f"PATCH {IMAGE}": [{"op": "add", "path": "/colour", "value": "red"}], f"DELETE {IMAGE}": None,
    f"PUT {IMAGE}/tags/new": None, f"DELETE {IMAGE}/tags/t": None, f"PUT {IMAGE}/file": b"bytes",
    f"POST {IMAGE}/members": {"member": "pnew"}, f"DELETE {IMAGE}/members/pother": None,
}  # fmt: skip
LOOKS = {f"GET {IMAGE}": None, f"GET {IMAGE}/tasks": None, f"GET {IMAGE}/file": None, f"GET {IMAGE}/members": None}


def ask(client: ImageClient, operation: str, image: str, body: Any) -> int:
    method, path = operation.format(id=image).split()
    kind = BYTES if isinstance(body, bytes) else V21 if method == "PATCH" else "application/json"
    return client.request(method, path, body, kind=kind).status


@pytest.fixture
def image(demo: ImageClient) -> str:
    """A queued image that demo shares with the project pother."""
    made = str(demo.create(tags=["t"])["id"])
    assert demo.request("POST", f"/v2/images/{made}/members", {"member": "pother"}).status == 200
    return made


def test_a_visible_image_of_another_project_is_read_only(other: ImageClient, image: str) -> None:
    assert {operation: ask(other, operation, image, body) for operation, body in CHANGES.items()} == dict.fromkeys(
        CHANGES, 403
    )
    assert {ask(other, operation, image, None) for operation in LOOKS} <= {200, 204}
    assert ask(other, f"PUT {IMAGE}/members/pother", image, {"status": "accepted"}) == 200


def test_only_the_member_takes_an_image_that_is_shared_with_it(demo: ImageClient, image: str) -> None:
    assert ask(demo, f"PUT {IMAGE}/members/pother", image, {"status": "accepted"}) == 403


def test_a_token_without_a_role_sees_no_image(app: Any, image: str) -> None:
    nobody = ImageClient(app, "pdemo", ())
    assert {ask(nobody, operation, image, body) for operation, body in (LOOKS | CHANGES).items()} == {404}
    assert nobody.request("GET", "/v2/images").status == nobody.request("POST", "/v2/images", {}).status == 403
