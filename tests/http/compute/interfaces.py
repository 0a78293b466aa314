"""Interfaces, for several test modules."""

from __future__ import annotations

from typing import Any

from tests.http.compute.cloud import Client
from tests.support.waiting import until


def attach(client: Client, server: dict[str, Any], status: int = 200, **wanted: Any) -> Any:
    path = f"/servers/{server['id']}/os-interface"
    if status >= 400:
        return client.refused(status, "POST", path, {"interfaceAttachment": wanted})
    return client.ok("POST", path, {"interfaceAttachment": wanted}, status=status)["interfaceAttachment"]


def listed(client: Client, server: dict[str, Any]) -> list[str]:
    found = client.get(f"/servers/{server['id']}/os-interface")["interfaceAttachments"]
    return [interface["port_id"] for interface in found]


def detach(client: Client, server: dict[str, Any], port: str) -> None:
    client.ok("DELETE", f"/servers/{server['id']}/os-interface/{port}", status=202)
    until(lambda: port not in listed(client, server))
