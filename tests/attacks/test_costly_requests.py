"""No single request of a member keeps the processor, or the lock of a database, for long."""

from __future__ import annotations

import time
from typing import Any

import pytest

from tests.support.compute_client import ComputeClient

pytestmark = pytest.mark.full

MOST = 0.5
"""Seconds of CPU time for a request of the largest allowed size. Most take a hundredth of it."""


def cost(client: ComputeClient, method: str, path: str, body: Any = None, **more: Any) -> tuple[int, float]:
    """The status of an answer, and the seconds of CPU time that it took."""
    began = time.thread_time()
    status = client.status(method, path, body, **more)
    return status, time.thread_time() - began


def words(pattern: str, count: int) -> str:
    return "".join(pattern.format(number) for number in range(count))


@pytest.mark.parametrize("query", ["tags=" + words("{},", 5000), "sort_key=uuid&" * 4500], ids=["tags", "sort keys"])
def test_a_list_with_thousands_of_filters_or_keys_costs_little(query: str, demo: ComputeClient) -> None:
    found, seconds = cost(demo.at("2.26"), "GET", f"/servers?{query}")
    assert found == 200
    assert seconds < MOST


def test_a_list_of_ports_by_thousands_of_parts_of_addresses_is_refused(demo: ComputeClient) -> None:
    path = "/v2.0/ports?" + words("fixed_ips=ip_address_substr%3D{}&", 1500)
    found, seconds = cost(demo, "GET", path, service="/networking")
    assert found == 400
    assert seconds < MOST


def test_a_body_with_thousands_of_mistakes_is_refused_at_once(demo: ComputeClient, server: dict[str, Any]) -> None:
    found, seconds = cost(demo.at("2.26"), "PUT", f"/servers/{server['id']}/tags", {"tags": [1] * 37_000})
    assert found == 400
    assert seconds < MOST


def test_a_request_for_billions_of_servers_does_not_lock_the_database(
    demo: ComputeClient, admin: ComputeClient
) -> None:
    quotas = f"/os-quota-sets/{demo.project}"
    admin.ok("PUT", quotas, {"quota_set": {"instances": -1, "cores": -1, "ram": -1}})
    image = demo.get("/v2/images?status=active", service="/image")["images"][0]["id"]
    server = {"name": "s", "flavorRef": "42", "imageRef": image, "networks": "none", "max_count": 2**31 - 1}
    assert "1000 servers at most" in demo.at("2.37").refused(400, "POST", "/servers", {"server": server})
    admin.ok("DELETE", quotas, status=202)


def test_no_key_pair_is_generated_for_a_name_that_is_taken(demo: ComputeClient) -> None:
    body = {"keypair": {"name": "taken"}}
    demo.ok("POST", "/os-keypairs", body)
    answers = [cost(demo, "POST", "/os-keypairs", body) for _ in range(20)]
    demo.ok("DELETE", "/os-keypairs/taken")
    assert {status for status, _ in answers} == {409}
    assert sum(seconds for _, seconds in answers) < MOST
