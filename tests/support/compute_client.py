"""A test client for the Compute API and the other services of an in-process all-in-one cloud."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from kilonova.clients.rest import Transport
from tests.support import response_validation
from tests.support.api_client import ApiClient, Response, send

BASE = "http://127.0.0.1:8774"

PASSWORD = "opensesame"
COMPUTE = "/compute/v2.1"


@dataclass(frozen=True)
class ComputeClient(ApiClient):
    """A client logged in to one account. Paths are relative to `/compute/v2.1`, or to the `service=` prefix."""

    transport: Transport
    token: str
    project: str
    user: str
    version: str = "2.1"

    def at(self, version: str) -> ComputeClient:
        """Return a client for the same account at another microversion, which may be `latest`."""
        return replace(self, version=version)

    def request(self, method: str, path: str, body: Any = None, *, service: str = COMPUTE, **headers: str) -> Response:
        """Send a request, and check a successful one of Compute against its declaration. `X_Name=…` is a header."""
        sent = {"X-Auth-Token": self.token} if self.token else {}
        sent |= {"OpenStack-API-Version": f"compute {self.version}"} if service == COMPUTE else {}
        sent |= {name.replace("_", "-"): value for name, value in headers.items()}
        response = send(self.transport, method, BASE + service + path, body, sent)
        if service == COMPUTE and response.status < 300:
            version = response.headers["openstack-api-version"].split()[-1]
            response_validation.check(method, path.partition("?")[0], version, body, response.body)
        return response

    def refused(self, status: int, method: str, path: str, body: Any = None, **more: Any) -> str:
        """Assert that the request fails with this status in the Compute API's error format; return the message."""
        answer = self.request(method, path, body, **more)
        assert answer.status == status, (method, path, answer.status, answer.body)
        (fault,) = answer.body.values()
        assert fault["code"] == status
        return str(fault["message"])


def login(transport: Transport, user: str, project: str, password: str = PASSWORD) -> ComputeClient:
    """Log in with a password and return a client with a new token."""
    domain = {"id": "default"}
    body = {
        "auth": {
            "identity": {
                "methods": ["password"],
                "password": {"user": {"name": user, "domain": domain, "password": password}},
            },
            "scope": {"project": {"name": project, "domain": domain}},
        }
    }
    nobody = ComputeClient(transport, "", "", "")
    answer = nobody.request("POST", "/v3/auth/tokens", body, service="/identity")
    assert answer.status == 201, answer.body
    token = answer.body["token"]
    return ComputeClient(transport, answer.headers["x-subject-token"], token["project"]["id"], token["user"]["id"])
