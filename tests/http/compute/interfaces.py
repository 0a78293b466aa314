"""Test helpers that attach, list and detach the network interfaces of a server."""

from __future__ import annotations

from typing import Any

from tests.support.compute_client import ComputeClient
from tests.support.waiting import wait_until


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
