"""Paths and actions that the Compute API does not have."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.compute_client import ComputeClient


@pytest.fixture(scope="module")
def server(demo: ComputeClient) -> str:
    """The id of a server. It need not be active."""
    flavor, image = "42", demo.get("/images")["images"][0]["id"]
    body = {"name": "stays", "flavorRef": flavor, "imageRef": image, "networks": "none"}
    return str(demo.at("2.37").ok("POST", "/servers", {"server": body})["server"]["id"])


def test_a_token_is_asked_for_first(demo: ComputeClient, server: str) -> None:
    answer = replace(demo, token="").request("POST", f"/servers/{server}/action", {"resize": None})
    assert answer.status == 401


def test_what_never_existed_is_refused(demo: ComputeClient, server: str) -> None:
    for path in (f"/servers/{server}/action", f"/os-volumes_boot/{server}/action"):
        assert "enlarge" in demo.refused(400, "POST", path, {"enlarge": None})
    assert demo.status("GET", "/os-nothing") == 404
    assert demo.status("GET", f"/servers/{server}/nothing") == 404
