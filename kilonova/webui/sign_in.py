"""Gets a Keystone token for the web UI: by password, by application credential, or by a one-time key.

This process calls the identity service on behalf of the browser, so that Keystone needs no CORS settings and the web UI
connects to one origin only. Neither credentials nor tokens are stored here.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import field, replace
from pathlib import Path
from typing import Any, Final

from kilonova.clients.rest import (
    Doc,
    RemoteUnavailable,
    Response,
    RestClient,
    Transport,
    TransportError,
    parse_error,
    to_exception,
)
from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import TryAgain, Unauthenticated
from kilonova.webui import one_time_keys

_MAX_CONCURRENT: Final = 2
"""Maximum concurrent requests to the identity service. They are unauthenticated, so they must not take all workers."""
_MAX_CONCURRENT_READS: Final = 8
"""The same for `service_reads`, whose tokens only the other service checks."""
_WRONG_CREDENTIALS: Final = "The credentials are wrong, or they give no access to this project."


class SignInRefused(Unauthenticated):
    code, message = "sign_in_refused", "{reason}"


class KeyRefused(Unauthenticated):
    code, message = "key_refused", "The key in this address has been used, has expired, or is not for this cloud."


@dataclass(frozen=True, slots=True)
class KeySignInSettings:
    """The data needed for sign-in by one-time key: the directory with the keys, and admin's password and project."""

    state_dir: Path
    admin_password: str = field(repr=False)
    project: str = "admin"


@dataclass(frozen=True, slots=True)
class WebUiContext:
    """The web UI's settings and its access to the identity service.

    services: the APIs served at the web UI's address.
    consoles: URLs of the console proxies.

    tokens_url: returns the identity service's `/auth/tokens` URL.
    transport: returns an HTTP transport to the identity service, given the browser's address.
    connect: returns the REST client for an option group such as `neutron`.
    service_user: this process's service user.

    owner: the settings for sign-in by one-time key; None if such keys are not accepted.
    simulated: all guests are known to be simulated.
    """

    services: tuple[str, ...]
    consoles: tuple[str, ...]
    tokens_url: Callable[[], str]
    transport: Callable[[str], Transport]
    connect: Callable[[str], RestClient]
    service_user: str = ""
    owner: KeySignInSettings | None = None
    simulated: bool = False
    slots: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(_MAX_CONCURRENT))
    read_slots: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(_MAX_CONCURRENT_READS))


@dataclass(frozen=True, slots=True)
class Login:
    """A token with the identity service's description of it.

    next_key: after a sign-in by one-time key, a new key with which to replace the token if it becomes invalid.
    """

    token: str = field(repr=False)
    details: Doc
    next_key: str = field(default="", repr=False)

    def describe(self) -> Doc:
        """Return the token's user and project, and whether it has the admin role."""
        details = self.details
        return {
            **{part: {"id": details[part]["id"], "name": details[part]["name"]} for part in ("user", "project")},
            "admin": any(role["name"].lower() == "admin" for role in details["roles"]),
        }


def by_password(
    page: WebUiContext,
    client: str,
    user: str,
    password: str,
    project: str,
    domain: str = "Default",
    project_domain: str = "",
) -> Login:
    """Sign a user in to a project with a password.

    client: the browser's address. project_domain: by default the user's domain.

    Raises SignInRefused if the credentials are rejected.
    """
    if user.strip().casefold() == page.service_user.casefold():  # wrong passwords from here would lock this process out
        raise SignInRefused(reason=_WRONG_CREDENTIALS)
    account = {"name": user, "password": password, "domain": {"name": domain}}
    scope = {"project": {"name": project, "domain": {"name": project_domain or domain}}}
    return _log_in(page, client, {"identity": {"methods": ["password"], "password": {"user": account}}, "scope": scope})


def by_credential(page: WebUiContext, client: str, credential: Doc) -> Login:
    """Sign in with an application credential's id and secret. Raises SignInRefused if it is rejected."""
    identity = {"methods": ["application_credential"], "application_credential": credential}
    return _log_in(page, client, {"identity": identity})


def by_token(page: WebUiContext, client: str, token: str, project_id: str) -> Login:
    """Get a token for another project, which expires when `token` does. Raises SignInRefused."""
    identity = {"methods": ["token"], "token": {"id": token}}
    return _log_in(page, client, {"identity": identity, "scope": {"project": {"id": project_id}}})


def by_key(page: WebUiContext, client: str, host: str, key: str) -> Login:
    """Sign in as administrator with a one-time key. Raises KeyRefused if the key or the host is not accepted."""
    owner = find_key_owner(page, host, key)
    if owner is None:
        raise KeyRefused
    try:  # if this fails, the key stays valid
        login = by_password(page, client, "admin", owner.admin_password, owner.project)
    except SignInRefused:  # the project is gone, or admin has no role in it any more
        login = None
    if login is None or not login.describe()["admin"]:
        login = by_password(page, client, "admin", owner.admin_password, "admin")
    if not one_time_keys.consume(owner.state_dir, key):
        raise KeyRefused
    return replace(login, next_key=one_time_keys.issue(owner.state_dir))


def find_key_owner(page: WebUiContext, host: str, key: str) -> KeySignInSettings | None:
    """Return the settings for sign-in by key if the key is valid, and otherwise None.

    host: the request's Host header; it must be a loopback name, to prevent DNS rebinding.
    """
    owner = page.owner
    return owner if owner and one_time_keys.is_loopback(host) and one_time_keys.is_valid(owner.state_dir, key) else None


def validate(page: WebUiContext, client: str, token: str) -> Login | None:
    """Return the description of a token; None if it is invalid or has no project."""
    response = _call_identity(page, client, "GET", {"X-Auth-Token": token, "X-Subject-Token": token})
    if response.status in (401, 404):
        return None
    if response.status != 200:
        raise to_exception("identity", response)
    details = response.json()["token"]
    return Login(token, details) if "project" in details else None


def revoke(page: WebUiContext, client: str, token: str) -> None:
    """Revoke a token, but not those obtained from it by a switch of projects. An invalid token is not an error."""
    _call_identity(page, client, "DELETE", {"X-Auth-Token": token, "X-Subject-Token": token}, query="?cascade=false")


def build_headers(client: str) -> dict[str, str]:
    """Return the headers of a request that is sent on behalf of the browser at the address `client`."""
    return {"Accept": "application/json", "X-Forwarded-For": client, "X-Kilonova-Page": "1"}


def _log_in(page: WebUiContext, client: str, auth: Doc) -> Login:
    response = _call_identity(page, client, "POST", {"Content-Type": "application/json"}, json.dumps({"auth": auth}))
    if 400 <= response.status < 500:
        raise SignInRefused(reason=_WRONG_CREDENTIALS if response.status == 401 else parse_error(response)[1])
    if response.status != 201:
        raise to_exception("identity", response)
    return Login(response.headers["x-subject-token"], response.json()["token"])


def _call_identity(
    page: WebUiContext, client: str, method: str, headers: dict[str, Any], body: bytes | None = None, query: str = ""
) -> Response:
    if not page.slots.acquire(blocking=False):
        raise TryAgain
    all_headers = build_headers(client) | headers
    try:
        return Response(*page.transport(client).send(method, page.tokens_url() + query, all_headers, body))
    except TransportError as error:
        raise RemoteUnavailable(service="identity", reason="it cannot be reached.") from error
    finally:
        page.slots.release()
