"""A port of another project whose `device_id` names a server does not affect that server."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete, network

NETWORK = "/networking"


@pytest.fixture
def victim(demo: ComputeClient) -> Iterator[dict[str, Any]]:
    """A server on the shared network, whose id another project has come to know."""
    made = boot_bare(demo.at("2.42"), networks=[{"uuid": network(demo)}])
    yield made
    if demo.status("GET", f"/servers/{made['id']}") == 200:
        delete(demo, made["id"])


@pytest.fixture
def foreign(alt: ComputeClient, victim: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """A port of that other project, in a security group of its own, which names the server as its device."""
    group = alt.ok("POST", "/v2.0/security-groups", {"security_group": {"name": "foreign"}}, service=NETWORK)
    group_id = group["security_group"]["id"]
    body = {"network_id": network(alt), "device_id": victim["id"], "security_groups": [group_id]}
    port: dict[str, Any] = alt.ok("POST", "/v2.0/ports", {"port": body}, service=NETWORK)["port"]
    yield port
    alt.ok("DELETE", f"/v2.0/ports/{port['id']}", service=NETWORK)
    alt.ok("DELETE", f"/v2.0/security-groups/{group_id}", service=NETWORK)


def test_security_groups_of_a_foreign_port_do_not_show(
    demo: ComputeClient, victim: dict[str, Any], foreign: dict[str, Any]
) -> None:
    shown = demo.get(f"/servers/{victim['id']}")["server"]
    assert shown["security_groups"] == [{"name": "default"}]
    listed = demo.get("/servers/detail")["servers"]
    assert [row["security_groups"] for row in listed if row["id"] == victim["id"]] == [[{"name": "default"}]]


def test_a_foreign_port_outlives_the_server_that_it_names(
    alt: ComputeClient, demo: ComputeClient, victim: dict[str, Any], foreign: dict[str, Any]
) -> None:
    delete(demo, victim["id"])
    left = alt.get(f"/v2.0/ports/{foreign['id']}", service=NETWORK)["port"]
    assert left["device_id"] == victim["id"]


def test_a_port_that_was_made_for_a_server_goes_with_it_whatever_device_it_names_by_now(
    demo: ComputeClient, alt: ComputeClient, victim: dict[str, Any]
) -> None:
    own = boot_bare(alt.at("2.42"), networks=[{"uuid": network(alt)}])["id"]
    (port,) = alt.get(f"/v2.0/ports?device_id={own}", service=NETWORK)["ports"]
    alt.ok("PUT", f"/v2.0/ports/{port['id']}", {"port": {"device_id": victim["id"]}}, service=NETWORK)
    delete(alt, own)
    assert alt.status("GET", f"/v2.0/ports/{port['id']}", service=NETWORK) == 404
    assert demo.get(f"/servers/{victim['id']}")["server"]["addresses"]["private"]
