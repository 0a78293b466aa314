"""Text that URLs, headers or databases cannot carry as it is. `bad_input/test_extreme_values.py` covers all fields."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import quote

import pytest

from tests.http.bad_input.services import BY_NAME, send_request
from tests.support.compute_client import ComputeClient


def test_the_location_of_a_tag_is_percent_encoded(demo: ComputeClient, server: dict[str, Any]) -> None:
    for tag in ("тест", "😀", "a\r\n\x1b", "a?b#c%"):
        path = f"/servers/{server['id']}/tags/{quote(tag)}"
        response = demo.at("2.26").request("PUT", path)
        assert (response.status, response.headers["location"].endswith(path)) == (201, True)
        assert tag in demo.at("2.26").get(f"/servers/{server['id']}/tags")["tags"]


def test_the_links_of_a_flavor_are_percent_encoded(admin: ComputeClient) -> None:
    flavor = admin.ok("POST", "/flavors", {"flavor": {"name": "f", "id": "a b", "ram": 1, "vcpus": 1, "disk": 1}})
    assert {link["href"].rpartition("/")[2] for link in flavor["flavor"]["links"]} == {"a%20b"}


def test_a_null_character_in_a_body_is_refused(demo: ComputeClient, server: dict[str, Any]) -> None:
    client, path = demo.at("2.73"), f"/servers/{server['id']}"
    assert "locked_reason" in client.refused(400, "POST", f"{path}/action", {"lock": {"locked_reason": "a\0"}})
    assert "null character" in client.refused(400, "PUT", f"{path}/tags", {"tags": ["a\0"]})
    assert client.ok("PUT", f"{path}/tags", {"tags": [r"a\u0000"]}) == {"tags": [r"a\u0000"]}


def test_a_text_that_mariadb_cannot_store_is_refused(admin: ComputeClient) -> None:
    flavor = {"name": "long", "ram": 1, "vcpus": 1, "disk": 1, "description": "😀" * 16_384}
    body = json.dumps({"flavor": flavor}, ensure_ascii=False).encode()
    status, document, _ = send_request(admin, BY_NAME["compute"], "POST", "/flavors", body)
    assert (status, "65535 bytes" in document["badRequest"]["message"]) == (400, True)


@pytest.mark.parametrize("path", ["/servers?name=%5E(?!x)a", "/flavors?name=%5E(?!x)a"])
def test_a_filter_with_look_around_is_refused_with_the_reason(demo: ComputeClient, path: str) -> None:
    assert "look-around is not supported" in demo.at("2.102").refused(400, "GET", path)


def test_there_is_no_audit_period_before_the_year_1(admin: ComputeClient) -> None:
    admin.refused(400, "GET", "/os-instance_usage_audit_log/0001-01-01%2000:00:00")
