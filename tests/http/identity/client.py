"""A client of the identity service in this process."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from tests.support.api_client import ApiClient, Response, call_wsgi

BASE = "http://cloud:8774"
PASSWORD, SERVICE_PASSWORD = "opensesame", "service-secret"


@dataclass(frozen=True)
class IdentityClient(ApiClient):
    """An identity API client with an optional token and a fixed source IP address."""

    app: Any
    token: str | None = None
    address: str = "192.0.2.1"

    def request(self, method: str, path: str, body: Any = None, **headers: str) -> Response:
        """Send a request. `X_Subject_Token=…` is a header."""
        environ = {"SCRIPT_NAME": "/identity", "HTTP_HOST": "cloud:8774", "SERVER_NAME": "cloud"}
        environ |= {"REMOTE_ADDR": self.address} | {f"HTTP_{name.upper()}": value for name, value in headers.items()}
        if self.token:
            environ["HTTP_X_AUTH_TOKEN"] = self.token
        return call_wsgi(self.app, method, path, body, environ)

    def make(self, noun: str, **values: Any) -> dict[str, Any]:
        """Create a resource of the given type and return it."""
        answer = self.request("POST", f"/v3/{noun}s", {noun: values})
        assert answer.status == 201, answer.body
        return answer.body[noun]

    def with_token(self, token: str) -> IdentityClient:
        return replace(self, token=token)

    def at(self, address: str) -> IdentityClient:
        """The same client at another address."""
        return replace(self, address=address)


def password_login(user: str, password: str = PASSWORD, scope: Any = None) -> dict[str, Any]:
    """The body of a login of a user of the default domain; `scope` a project's name or a scope object."""
    identity = {
        "methods": ["password"],
        "password": {"user": {"name": user, "domain": {"id": "default"}, "password": password}},
    }
    auth: dict[str, Any] = {"identity": identity}
    if isinstance(scope, str) and scope != "unscoped":
        scope = {"project": {"name": scope, "domain": {"id": "default"}}}
    if scope is not None:
        auth["scope"] = scope
    return {"auth": auth}


def login(client: IdentityClient, user: str, password: str = PASSWORD, scope: Any = None) -> IdentityClient:
    """Return a client logged in as the given user."""
    answer = client.request("POST", "/v3/auth/tokens", password_login(user, password, scope))
    assert answer.status == 201, answer.body
    return client.with_token(answer.headers["X-Subject-Token"])


def id_of(client: IdentityClient, plural: str, name: str) -> str:
    """Return the ID of the identity resource with the given name."""
    found = client.get(f"/v3/{plural}?name={name}")[plural]
    assert len(found) == 1
    return str(found[0]["id"])
