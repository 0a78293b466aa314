"""Test helpers that run a server action and wait for the resulting status."""

from __future__ import annotations

from typing import Any

from tests.http.compute.cloud import ComputeClient
from tests.support.waiting import wait_until

IMAGE = "/image/v2"


def act(client: ComputeClient, server: Any, name: str, body: Any = None, **more: Any) -> Any:
    return client.ok("POST", f"/servers/{server['id']}/action", {name: body}, **more)


def wait_for_status(client: ComputeClient, server: Any, status: str) -> dict[str, Any]:
    """Wait until the server has the given status and no task state, then return it."""

    def found() -> dict[str, Any] | None:
        shown: dict[str, Any] = client.get(f"/servers/{server['id']}")["server"]
        return shown if shown["status"] == status and shown["OS-EXT-STS:task_state"] is None else None

    shown: dict[str, Any] = wait_until(found)
    return shown
