"""Test helpers that attach, list and detach the network interfaces of a server, and give them bandwidth."""

from __future__ import annotations

from typing import Any

from tests.support.compute_client import ComputeClient
from tests.support.waiting import wait_until

NET, PLACEMENT = "/networking/v2.0", "/placement"


def attach(client: ComputeClient, server: dict[str, Any], status: int = 200, **wanted: Any) -> Any:
    path = f"/servers/{server['id']}/os-interface"
    if status >= 400:
        return client.refused(status, "POST", path, {"interfaceAttachment": wanted})
    return client.ok("POST", path, {"interfaceAttachment": wanted}, status=status)["interfaceAttachment"]


def listed(client: ComputeClient, server: dict[str, Any]) -> list[str]:
    found = client.get(f"/servers/{server['id']}/os-interface")["interfaceAttachments"]
    return [interface["port_id"] for interface in found]


def detach(client: ComputeClient, server: dict[str, Any], port: str) -> None:
    client.ok("DELETE", f"/servers/{server['id']}/os-interface/{port}", status=202)
    wait_until(lambda: port not in listed(client, server))


def create_bandwidth_policy(admin: ComputeClient, rate: int) -> str:
    """Create a shared QoS policy that guarantees `rate` kbit/s and return its ID."""
    made = admin.ok("POST", "/qos/policies", {"policy": {"name": "q", "shared": True}}, service=NET)["policy"]["id"]
    rule = {"minimum_bandwidth_rule": {"min_kbps": rate}}
    admin.ok("POST", f"/qos/policies/{made}/minimum_bandwidth_rules", rule, service=NET)
    offered = "/resource_providers?name=sim-0004:Open%20vSwitch%20agent:data"  # of the last host that no test removes
    wait_until(lambda: admin.get(offered, service=PLACEMENT)["resource_providers"])
    return str(made)
