"""In-process token issuing and validation, without HTTP, for services that share identity's process.

keystoneauth1 and keystonemiddleware, which do this between processes, take longer to initialize than the whole cloud.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping, Sequence
from typing import Any

from kilonova.clients.rest import EndpointNotFound, RemoteUnavailable
from kilonova.core import clock
from kilonova.embedded.identity import tokens
from kilonova.embedded.identity.access_rules import is_request_allowed
from kilonova.embedded.identity.bootstrap import DOMAIN
from kilonova.embedded.identity.model import Identity, Scope, Token
from kilonova.embedded.identity.tables import DEFAULT_ENDPOINTS, ENDPOINTS, PROJECTS, SERVICES, USERS
from kilonova.http.auth import IDENTITY_HEADERS, SERVICE_KEY
from kilonova.sql.transient_errors import to_try_again


class DirectAuth:
    """An in-process replacement for keystonemiddleware; implements `http.auth.Authenticator`."""

    def __init__(self, identity: Identity) -> None:
        self._identity = identity

    def authenticate(self, environ: dict[str, Any]) -> None:
        """Set a request's identity headers from its tokens, or remove the headers if a token is invalid.

        A service token needs the role `service`. With a valid service token, the user's token may have expired,
        and its access rules do not apply: the service that received the user's request has checked them.
        """
        for name in IDENTITY_HEADERS:
            environ.pop(name, None)
        secret = environ.get("HTTP_X_AUTH_TOKEN") or environ.get("HTTP_X_STORAGE_TOKEN")
        if not secret:
            return
        service_headers: dict[str, str] = {}
        if service_secret := environ.get("HTTP_X_SERVICE_TOKEN"):
            service = tokens.find(self._identity, service_secret.strip())
            if service is None or not service.has_role("service"):
                return
            service_headers = _build_identity_headers(service, "HTTP_X_SERVICE")
        token = tokens.find(self._identity, secret.strip(), allow_expired=bool(service_headers))
        if token is not None and (service_headers or is_request_allowed(token, environ.get(SERVICE_KEY, ""), environ)):
            environ.update(_build_identity_headers(token, "HTTP_X"), **service_headers)
            if token.system:
                environ["HTTP_OPENSTACK_SYSTEM_SCOPE"] = "all"


def _build_identity_headers(token: Token, prefix: str) -> dict[str, str]:
    headers = {
        f"{prefix}_IDENTITY_STATUS": "Confirmed",
        f"{prefix}_ROLES": ",".join([role["name"] for role in token.roles]),
    }
    for name, row in (
        ("USER", token.user),
        ("USER_DOMAIN", token.user_domain),
        ("PROJECT", token.project),
        ("PROJECT_DOMAIN", token.project_domain),
        ("DOMAIN", token.domain),
    ):
        if row is not None:
            headers[f"{prefix}_{name}_ID"], headers[f"{prefix}_{name}_NAME"] = row["id"], row["name"]
    return headers


class DirectTokens:
    """An in-process token source for a service user; implements `clients.auth.ServiceAccount`.

    A token is renewed after half of its lifetime.
    """

    def __init__(self, identity: Identity, username: str) -> None:
        self._identity, self._username = identity, username
        self._lock = threading.Lock()
        self._headers: Mapping[str, str] = {}
        self._until = float("-inf")

    def headers(self) -> Mapping[str, str]:
        """Return the `X-Auth-Token` header with a valid token. Raises RemoteUnavailable if identity issues none."""
        if clock.monotonic() >= self._until:
            self.renew(self._headers)
        return self._headers

    def renew(self, stale: Mapping[str, str]) -> bool:
        """Replace the `stale` token unless another thread already has. Always returns True: retry the request."""
        with self._lock:
            if stale.get("X-Auth-Token") == self._headers.get("X-Auth-Token"):
                try:
                    self._headers = {"X-Auth-Token": self._issue()}
                except Exception as error:
                    known = error if isinstance(error, tokens.BadCredentials) else to_try_again(error)
                    if known is None:
                        raise
                    raise RemoteUnavailable(service="identity", reason=known.text) from error
                self._until = clock.monotonic() + self._identity.settings.token_expiration / 2
        return True

    def endpoint(self, types: Sequence[str], interfaces: Sequence[str], region: str | None, name: str | None) -> str:
        """Return the URL of a service. Earlier types and interfaces are preferred. Raises EndpointNotFound.

        The deployment's own services keep their configured URLs, whatever administrators do to the catalogue.
        """
        in_region = {"region_id": region} if region else {}
        with self._identity.database.read() as connection:
            for kind in types:
                rows = [] if name else DEFAULT_ENDPOINTS.find(connection, {"type": kind} | in_region)
                if not rows:
                    services = SERVICES.find(
                        connection, {"type": kind, "enabled": True} | ({"name": name} if name else {})
                    )
                    where = {"service_id": [service["id"] for service in services], "enabled": True}
                    rows = ENDPOINTS.find(connection, where | in_region)
                urls = {row["interface"]: str(row["url"]) for row in rows}
                for interface in interfaces:
                    if url := urls.get(interface.removesuffix("URL")):
                        return url
        raise EndpointNotFound(service=types[0])

    def _issue(self) -> str:
        with self._identity.database.read() as connection:
            users = USERS.find(connection, {"name": self._username, "domain_id": DOMAIN})
            projects = PROJECTS.find(connection, {"name": "service", "domain_id": DOMAIN})
        if not users or not projects:
            raise tokens.BadCredentials
        return tokens.issue(self._identity, users[0]["id"], Scope(projects[0]["id"]), ("password",))[0]
