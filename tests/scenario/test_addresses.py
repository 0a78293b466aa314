"""Floating IP changes at the network service show up in the server's addresses."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.cloud import NO_LEFTOVERS, RunningCloud, cloud_fixture
from tests.support.compute_client import ComputeClient
from tests.support.resources import NETWORK, boot, delete, network
from tests.support.waiting import wait_until

here = cloud_fixture(each_database=True)


@pytest.fixture
def demo(here: RunningCloud) -> ComputeClient:
    return here.demo.at("2.96")


def addresses(client: ComputeClient, server: str) -> dict[str, str]:
    """Addresses of a server to their kind."""
    shown = client.get(f"/servers/{server}")["server"]["addresses"]
    return {row["addr"]: row["OS-EXT-IPS:type"] for rows in shown.values() for row in rows}


def floating(client: ComputeClient, **values: Any) -> dict[str, Any]:
    """A new floating IP."""
    body = {"floatingip": {"floating_network_id": network(client, "public")} | values}
    return client.ok("POST", "/floatingips", body, service=NETWORK, status=201)["floatingip"]


@pytest.mark.also_with_threads
def test_a_floating_ip_shows_with_its_server_as_long_as_it_has_it(here: RunningCloud, demo: ComputeClient) -> None:
    server = boot(demo)["id"]
    (port,) = demo.get(f"/ports?device_id={server}", service=NETWORK)["ports"]
    (fixed,) = [row["ip_address"] for row in port["fixed_ips"]]
    assert addresses(demo, server) == {fixed: "fixed"}
    made = floating(demo)
    body = {"floatingip": {"port_id": port["id"]}}
    bound = demo.ok("PUT", f"/floatingips/{made['id']}", body, service=NETWORK)["floatingip"]
    assert bound["fixed_ip_address"] == fixed
    wait_until(lambda: addresses(demo, server) == {fixed: "fixed", made["floating_ip_address"]: "floating"})
    assert [row["id"] for row in demo.get(f"/servers?ip={fixed}")["servers"]] == [server]
    demo.ok("PUT", f"/floatingips/{made['id']}", {"floatingip": {"port_id": None}}, service=NETWORK)
    wait_until(lambda: addresses(demo, server) == {fixed: "fixed"})
    demo.ok("DELETE", f"/floatingips/{made['id']}", service=NETWORK, status=204)
    delete(demo, server)
    assert here.left() == NO_LEFTOVERS


def test_a_floating_ip_made_for_a_port_is_free_when_the_server_has_gone(demo: ComputeClient) -> None:
    server = boot(demo)["id"]
    (port,) = demo.get(f"/ports?device_id={server}", service=NETWORK)["ports"]
    made = floating(demo, port_id=port["id"])
    wait_until(lambda: made["floating_ip_address"] in addresses(demo, server))
    delete(demo, server)
    freed = demo.get(f"/floatingips/{made['id']}", service=NETWORK)["floatingip"]
    assert (freed["port_id"], freed["status"]) == (None, "DOWN")
    demo.ok("DELETE", f"/floatingips/{made['id']}", service=NETWORK, status=204)


def test_a_server_shows_the_floating_ips_that_its_ports_had_before(demo: ComputeClient) -> None:
    body = {"port": {"network_id": network(demo, "private")}}
    ports = [demo.ok("POST", "/ports", body, service=NETWORK)["port"]["id"] for _ in range(2)]
    first, second = (floating(demo, port_id=port) for port in ports)
    server = boot(demo, networks=[{"port": ports[0]}])["id"]
    assert addresses(demo, server)[first["floating_ip_address"]] == "floating"
    demo.ok("POST", f"/servers/{server}/os-interface", {"interfaceAttachment": {"port_id": ports[1]}})
    wait_until(lambda: addresses(demo, server).get(second["floating_ip_address"]) == "floating")
    delete(demo, server)
    for made in (first, second):
        demo.ok("DELETE", f"/floatingips/{made['id']}", service=NETWORK, status=204)
        demo.ok("DELETE", f"/ports/{made['port_id']}", service=NETWORK, status=204)
