"""The list endpoint of each service, and a helper that sends a raw request to any service."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.http.bad_input.services import TARGETS, Target
from tests.support.compute_client import BASE, ComputeClient

LISTS = {
    "compute": "/servers", "placement": "/resource_providers", "identity": "/v3/projects", "image": "/v2/images",
    "network": "/v2.0/networks", "volume": "/v3/volumes", "scheduler": "/decisions",
    "load-balancer": "/v2/lbaas/loadbalancers",
}  # fmt: skip
"""A path of each service that lists with GET."""
by_service = pytest.mark.parametrize("target", TARGETS, ids=lambda target: target.name)


def send_request(
    client: ComputeClient,
    target: Target,
    method: str,
    path: str,
    body: bytes | None = None,
    token: str | None = None,
    version: str | None = None,
    **headers: str,
) -> tuple[int, Any, dict[str, str]]:
    """Send a request and return (status, JSON document or text, headers). An empty token sends no token."""
    sent = target.headers(version or target.versions[-1])
    sent |= {} if token == "" else {"X-Auth-Token": token or client.token}
    sent |= {} if body is None else {"Content-Type": "application/json"}
    sent |= {name.replace("_", "-"): value for name, value in headers.items()}
    status, answered, data = client.transport.send(method, BASE + target.prefix + path, sent, body)
    document = json.loads(data) if data and "json" in answered.get("content-type", "") else data.decode()
    return status, document, answered
