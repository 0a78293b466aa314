"""OSSN-0075: the id of a deleted image cannot be reused to serve other data to those who boot from it."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Any

import pytest

from kilonova.embedded.images.app import make_app, make_context
from kilonova.embedded.images.tables import metadata
from tests.databases import KINDS, DatabasePool
from tests.http.images.client import ImageClient


@pytest.fixture(params=KINDS)
def app(request: pytest.FixtureRequest, shared: DatabasePool, tmp_path: Path) -> Any:
    return make_app(make_context(shared.empty(request.param, "images", metadata), tmp_path / "bytes"))


def test_nobody_takes_the_id_of_a_deleted_image(app: Any) -> None:
    admin, stranger = ImageClient(app, "padmin", ("admin", "member", "reader")), ImageClient(app, "pother")
    golden = admin.create(visibility="public", name="golden")["id"]
    assert stranger.request("POST", "/v2/images", {"id": golden}).status == 409
    assert admin.request("DELETE", f"/v2/images/{golden}").status == 204
    for caller in (stranger, admin):
        answer = caller.request("POST", "/v2/images", {"id": golden.upper(), "visibility": "community"})
        assert answer.status == 409
        assert golden in answer.body["message"]
    assert stranger.request("GET", f"/v2/images/{golden}").status == 404


@pytest.mark.integration
def test_nobody_takes_the_id_of_an_image_while_it_is_deleted(app: Any) -> None:
    owner, stranger = ImageClient(app, "pdemo"), ImageClient(app, "pother")
    for _ in range(20):
        image = owner.create()["id"]
        together, answers = threading.Barrier(2), list[int]()

        def take(image: str = image, together: Any = together, answers: list[int] = answers) -> None:
            together.wait()
            answers.extend(stranger.request("POST", "/v2/images", {"id": image}).status for _ in range(3))

        thread = threading.Thread(target=take)
        thread.start()
        together.wait()
        assert owner.request("DELETE", f"/v2/images/{image}").status == 204
        thread.join()
        assert answers == [409, 409, 409]
