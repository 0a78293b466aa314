"""Actions that give fixed and floating IP addresses to servers, read back at the network service."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any
from unittest.mock import Mock

import pytest

from kilonova.conductor.reconcilers import network_cache
from tests.support.compute_client import ComputeClient
from tests.support.resources import NETWORK, boot_bare, delete, network

pytestmark = pytest.mark.slow(sample=2)


@pytest.fixture(scope="module")
def old(demo: ComputeClient) -> ComputeClient:
    """The member, at the last version that has these actions."""
    return demo.at("2.43")


@pytest.fixture
def servers(demo: ComputeClient) -> Iterator[list[str]]:
    """Two servers on the network `private`."""
    made = [boot_bare(demo, networks=[{"uuid": network(demo)}])["id"] for _ in range(2)]
    yield made
    for server in made:
        delete(demo, server)


@pytest.fixture
def floating(demo: ComputeClient) -> Iterator[dict[str, Any]]:
    """A free floating IP, as the Compute API shows it."""
    made: dict[str, Any] = demo.ok("POST", "/os-floating-ips")["floating_ip"]
    yield made
    demo.ok("DELETE", f"/os-floating-ips/{made['id']}")


def addresses(client: ComputeClient, server: str, kind: str) -> list[str]:
    """The server's addresses of a kind, `fixed` or `floating`, in order."""
    found = client.get(f"/servers/{server}")["server"]["addresses"]["private"]
    return [one["addr"] for one in found if one["OS-EXT-IPS:type"] == kind]


def act(client: ComputeClient, server: str, action: str, **body: Any) -> None:
    client.ok("POST", f"/servers/{server}/action", {action: body}, status=202)


def test_a_floating_ip_leads_to_one_server_after_the_other(
    old: ComputeClient, demo: ComputeClient, servers: list[str], floating: dict[str, Any]
) -> None:
    address = floating["ip"]
    for server, other in (servers, servers[::-1]):
        act(old, server, "addFloatingIp", address=address)
        shown = demo.get(f"/os-floating-ips/{floating['id']}")["floating_ip"]
        assert shown == floating | {"instance_id": server, "fixed_ip": addresses(old, server, "fixed")[0]}
        assert (addresses(old, server, "floating"), addresses(old, other, "floating")) == ([address], [])
        body = {"removeFloatingIp": {"address": address}}
        assert "is not associated with" in old.refused(409, "POST", f"/servers/{other}/action", body)
    act(old, servers[1], "removeFloatingIp", address=address)
    assert demo.get(f"/floatingips/{floating['id']}", service=NETWORK)["floatingip"]["port_id"] is None
    assert addresses(old, servers[1], "floating") == []


def test_a_floating_ip_that_cannot_be_used_is_refused(
    old: ComputeClient,
    demo: ComputeClient,
    alt: ComputeClient,
    servers: list[str],
    floating: dict[str, Any],
    server: dict[str, Any],
) -> None:
    path, address = f"/servers/{servers[0]}/action", floating["ip"]
    for action in ("addFloatingIp", "removeFloatingIp"):
        old.refused(404, "POST", path, {action: {"address": "127.200.0.222"}})
        old.refused(400, "POST", path, {action: {"address": "nothing"}})
    wrong = {"address": address, "fixed_address": "127.100.255.1"}
    assert "no fixed IPv4 address 127.100.255.1" in old.refused(400, "POST", path, {"addFloatingIp": wrong})
    body = {"addFloatingIp": {"address": address}}
    assert "no fixed IPv4 address" in old.refused(400, "POST", f"/servers/{server['id']}/action", body)
    second = demo.ok("POST", "/os-floating-ips")["floating_ip"]
    act(old, servers[0], "addFloatingIp", address=second["ip"], fixed_address=addresses(old, servers[0], "fixed")[0])
    assert "has a floating IP already" in old.refused(400, "POST", path, body)
    demo.ok("DELETE", f"/os-floating-ips/{second['id']}")
    alt.refused(404, "POST", path, body)


def test_a_fixed_address_is_added_and_removed(old: ComputeClient, servers: list[str]) -> None:
    server = servers[0]
    (first,) = addresses(old, server, "fixed")
    act(old, server, "addFixedIp", networkId=network(old))
    both = addresses(old, server, "fixed")
    (port,) = old.get(f"/ports?device_id={server}", service=NETWORK)["ports"]
    assert sorted(fixed["ip_address"] for fixed in port["fixed_ips"]) == sorted(both)
    (second,) = set(both) - {first}
    act(old, server, "removeFixedIp", address=second)
    assert addresses(old, server, "fixed") == [first]
    path = f"/servers/{server}/action"
    assert f"{second} not found" in old.refused(400, "POST", path, {"removeFixedIp": {"address": second}})
    for wrong in ("7", 7, "public"):
        assert "has no interface on" in old.refused(400, "POST", path, {"addFixedIp": {"networkId": wrong}})


def test_a_fixed_address_with_a_floating_ip_is_not_removed(old, servers, floating):
    (fixed,) = addresses(old, servers[0], "fixed")
    act(old, servers[0], "addFloatingIp", address=floating["ip"])
    body = {"removeFixedIp": {"address": fixed}}
    assert "cannot be removed" in old.refused(400, "POST", f"/servers/{servers[0]}/action", body)


def test_a_locked_server_keeps_its_fixed_addresses(old: ComputeClient, servers: list[str]) -> None:
    path = f"/servers/{servers[1]}/action"
    old.ok("POST", path, {"lock": None})
    for body in {"addFixedIp": {"networkId": network(old)}}, {"removeFixedIp": {"address": "127.100.0.1"}}:
        assert "is locked" in old.refused(400, "POST", path, body)
    old.ok("POST", path, {"unlock": None})


def test_an_administrator_can_refresh_the_interfaces(
    admin: ComputeClient, old: ComputeClient, servers: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    server, path = servers[0], f"/servers/{servers[0]}/action"
    before = addresses(old, server, "fixed")
    (port,) = old.get(f"/ports?device_id={server}", service=NETWORK)["ports"]
    monkeypatch.setattr(network_cache, "network_info", Mock())  # events about the change are lost
    wanted = {"port": {"fixed_ips": [*port["fixed_ips"], {"subnet_id": port["fixed_ips"][0]["subnet_id"]}]}}
    changed = admin.ok("PUT", f"/ports/{port['id']}", wanted, service=NETWORK)["port"]["fixed_ips"]
    assert addresses(old, server, "fixed") == before
    old.refused(403, "POST", path, {"injectNetworkInfo": None})
    admin.ok("POST", path, {"injectNetworkInfo": None}, status=202)
    assert addresses(old, server, "fixed") == [fixed["ip_address"] for fixed in changed]


def test_the_actions_end_with_2_43(demo: ComputeClient, servers: list[str]) -> None:
    for action in ("addFixedIp", "removeFixedIp", "addFloatingIp", "removeFloatingIp"):
        demo.at("2.44").refused(404, "POST", f"/servers/{servers[0]}/action", {action: {}})
