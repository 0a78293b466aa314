"""The services of an all-in-one cloud and their operations, as targets of the invalid-input tests."""

from __future__ import annotations

import importlib
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from kilonova.api.compute import versions as compute
from kilonova.api.scheduler import versions as scheduler
from kilonova.embedded.volumes import app as volumes
from kilonova.http.operation import AnyOp
from kilonova.http.versions import Versions, format_version, parse
from kilonova.placement import versions as placement
from tests.support.compute_client import BASE, ComputeClient

UNKNOWN = "00000000-0000-4000-8000-000000000000"
LISTS = {
    "compute": "/servers", "placement": "/resource_providers", "identity": "/v3/projects", "image": "/v2/images",
    "network": "/v2.0/networks", "volume": "/v3/volumes", "scheduler": "/decisions",
    "load-balancer": "/v2/lbaas/loadbalancers",
}  # fmt: skip
"""A path of each service that lists with GET."""


@dataclass(frozen=True)
class Target:
    """A service under test.

    versions: the microversions to test, `None` if the service has none. message: extracts the message from an error
    response.
    """

    name: str
    prefix: str
    rows: str
    versions: tuple[str | None, ...]
    message: Callable[[Any], str]

    def ops(self) -> list[AnyOp]:
        """Return the service's operations, without the duplicates that have a project ID in the path."""
        return [op for op in importlib.import_module(self.rows).OPS if "{_" not in op.path]

    def headers(self, version: str | None) -> dict[str, str]:
        """Return the header that requests a microversion."""
        return {} if version is None else {"OpenStack-API-Version": f"{self.name} {version}"}


def _get_compute_error_message(document: Any) -> str:
    ((_, fault),) = document.items()
    assert isinstance(fault["code"], int)
    return str(fault["message"])


def _get_image_error_message(document: Any) -> str:
    assert document["code"].endswith(document["title"])
    return str(document["message"])


def _get_placement_error_message(document: Any) -> str:
    (error,) = document["errors"]
    assert isinstance(error["status"], int)
    assert error["request_id"]
    return str(error["detail"])


def _get_boundary_versions(versions: Versions) -> tuple[str, ...]:
    """The oldest and the newest version."""
    return tuple(dict.fromkeys((format_version(versions.minimum), format_version(versions.maximum))))


TARGETS = (
    Target(
        "compute", "/compute/v2.1", "kilonova.api.compute.operations", _get_boundary_versions(compute.VERSIONS),
        _get_compute_error_message,
    ),
    Target(
        "placement", "/placement", "kilonova.placement.app", _get_boundary_versions(placement.VERSIONS),
        _get_placement_error_message,
    ),
    Target(
        "scheduler", "/scheduler", "kilonova.api.scheduler.app", _get_boundary_versions(scheduler.VERSIONS),
        _get_compute_error_message,
    ),
    Target("identity", "/identity", "kilonova.embedded.identity.app", (None,), lambda d: str(d["error"]["message"])),
    Target("image", "/image", "kilonova.embedded.images.app", (None,), _get_image_error_message),
    Target(
        "network", "/networking", "kilonova.embedded.network.app", (None,),
        lambda document: str(document["NeutronError"]["message"]),
    ),
    Target(
        "load-balancer", "/load-balancer", "kilonova.embedded.network.load_balancer.app", (None,),
        lambda document: str(document["faultstring"]),
    ),
    Target(
        "volume", "/volume", "kilonova.embedded.volumes.app", _get_boundary_versions(volumes.VERSIONS)[-1:],
        _get_compute_error_message,
    ),
)  # fmt: skip
by_service = pytest.mark.parametrize("target", TARGETS, ids=lambda target: target.name)
BY_NAME = {target.name: target for target in TARGETS}


@dataclass(frozen=True)
class Case:
    """One API operation of a service at one microversion."""

    target: Target
    op: AnyOp
    version: str | None

    def __str__(self) -> str:
        words = (self.target.name, self.version, self.op.method, self.op.path, self.op.action)
        return " ".join(word for word in words if word)

    @property
    def number(self) -> tuple[int, int] | None:
        return parse(self.version) if self.version else None

    def send(self, client: ComputeClient, body: bytes, **headers: str) -> tuple[int, Any]:
        """Send the body to the operation, with unknown resource IDs in the path. Return (status, document)."""
        path, _, rest = self.op.path.partition("{")
        while rest:
            path, _, rest = (path + UNKNOWN + rest.partition("}")[2]).partition("{")
        sent = {"X-Auth-Token": client.token, "Content-Type": "application/json"} | self.target.headers(self.version)
        sent |= {name.replace("_", "-"): value for name, value in headers.items()}
        status, _, data = client.transport.send(self.op.method, BASE + self.target.prefix + path, sent, body)
        return status, json.loads(data) if data else None


def cases() -> Iterator[Case]:
    """Yield every operation that takes a body, for each service at its oldest and newest microversion."""
    for target in TARGETS:
        for version in target.versions:
            for op in target.ops():
                known = version is None or parse(version) in op.range
                if op.body is not None and known and op.method in ("POST", "PUT", "PATCH"):
                    yield Case(target, op, version)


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
