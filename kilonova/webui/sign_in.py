"""Gets a Keystone token for the web UI: by password, by application credential, or by a one-time key.

This process calls the identity service on behalf of the browser, so that Keystone needs no CORS settings and the web UI
connects to one origin only. Neither credentials nor tokens are stored here.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from kilonova.clients.rest import Doc, RemoteUnavailable, Response, Transport, TransportError, parse_error, to_exception
from kilonova.core import json
from kilonova.core.errors import TryAgain, Unauthenticated
from kilonova.webui import one_time_keys

_MAX_CONCURRENT: Final = 2
"""Maximum concurrent requests to the identity service. They are unauthenticated, so they must not take all workers."""
_WRONG_CREDENTIALS: Final = "The credentials are wrong, or they give no access to this project."


class SignInRefused(Unauthenticated):
    code, message = "sign_in_refused", "{reason}"


class KeyRefused(Unauthenticated):
    code, message = "key_refused", "The key in this address has been used, has expired, or is not for this cloud."


@dataclass(frozen=True, slots=True)
class KeySignInSettings:
    """The data needed for sign-in by one-time key: the directory with the keys, and the password of user admin."""

    state_dir: Path
    admin_password: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class WebUiContext:
    """The web UI's settings and its access to the identity service.

    services: the APIs served at the web UI's address.
    consoles: URLs of the console proxies.

    tokens_url: returns the identity service's `/auth/tokens` URL.
    transport: returns an HTTP transport to the identity service, given the browser's address.
    service_user: this process's service user.

    owner: the settings for sign-in by one-time key; None if such keys are not accepted.
    """

    services: tuple[str, ...]
    consoles: tuple[str, ...]
    tokens_url: Callable[[], str]
    transport: Callable[[str], Transport]
    service_user: str = ""
    owner: KeySignInSettings | None = None
    slots: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(_MAX_CONCURRENT))


def by_password(
    page: WebUiContext, client: str, user: str, password: str, project: str, domain: str = "Default"
) -> Doc:
    """Sign a user in to a project with a password, and return the session.

    client: the browser's address. Raises SignInRefused if the credentials are rejected.
    """
    if user.strip().casefold() == page.service_user.casefold():  # wrong passwords from here would lock this process out
        raise SignInRefused(reason=_WRONG_CREDENTIALS)
    within = {"domain": {"name": domain}}
    identity = {"methods": ["password"], "password": {"user": {"name": user, "password": password, **within}}}
    return _create_session(page, client, {"identity": identity, "scope": {"project": {"name": project, **within}}})


def by_credential(page: WebUiContext, client: str, credential: Doc) -> Doc:
    """Sign in with an application credential's id and secret, and return the session.

    Raises SignInRefused if the credential is rejected.
    """
    identity = {"methods": ["application_credential"], "application_credential": credential}
    return _create_session(page, client, {"identity": identity})


def by_key(page: WebUiContext, client: str, host: str, key: str) -> Doc:
    """Sign in to the web UI as administrator with a one-time key, and return the session.

    The session includes a new one-time key, with which the web UI signs in again if its token becomes invalid.

    host: the request's Host header; it must be a loopback name, to prevent DNS rebinding.

    Raises KeyRefused if the key or the host is not accepted.
    """
    owner = page.owner
    if owner is None or not one_time_keys.is_loopback(host) or not one_time_keys.is_valid(owner.state_dir, key):
        raise KeyRefused
    session = by_password(page, client, "admin", owner.admin_password, "admin")  # if this fails, the key stays valid
    if not one_time_keys.consume(owner.state_dir, key):
        raise KeyRefused
    return session | {"next_key": one_time_keys.issue(owner.state_dir)}


def revoke(page: WebUiContext, client: str, token: str) -> None:
    """Revoke a token. An already invalid token is not an error."""
    _call_identity(page, client, "DELETE", {"X-Auth-Token": token, "X-Subject-Token": token})


def _create_session(page: WebUiContext, client: str, auth: Doc) -> Doc:
    response = _call_identity(page, client, "POST", {"Content-Type": "application/json"}, json.dumps({"auth": auth}))
    if 400 <= response.status < 500:
        raise SignInRefused(reason=_WRONG_CREDENTIALS if response.status == 401 else parse_error(response)[1])
    if response.status != 201:
        raise to_exception("identity", response)
    token = response.json()["token"]
    return {
        "token": response.headers["x-subject-token"],
        **{part: {"id": token[part]["id"], "name": token[part]["name"]} for part in ("user", "project")},
        "admin": any(role["name"].lower() == "admin" for role in token["roles"]),
    }


def _call_identity(
    page: WebUiContext, client: str, method: str, headers: dict[str, Any], body: bytes | None = None
) -> Response:
    if not page.slots.acquire(blocking=False):
        raise TryAgain
    all_headers = {"Accept": "application/json", "X-Forwarded-For": client, "X-Kilonova-Page": "1", **headers}
    try:
        return Response(*page.transport(client).send(method, page.tokens_url(), all_headers, body))
    except TransportError as error:
        raise RemoteUnavailable(service="identity", reason="it cannot be reached.") from error
    finally:
        page.slots.release()
