"""Gets a token for a browser: by password, by application credential, or by a one-time key.

This process asks the identity service in the browser's place, so that Keystone needs no CORS settings and the page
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
from kilonova.webui import keys

_AT_ONCE: Final = 2
"""Requests that may wait for the identity service. Anybody can send them, so they must not take all workers."""
_WRONG: Final = "The credentials are wrong, or they give no access to this project."


class SignInRefused(Unauthenticated):
    code, message = "sign_in_refused", "{reason}"


class KeyRefused(Unauthenticated):
    code, message = "key_refused", "The key in this address has been used, has expired, or is not for this cloud."


@dataclass(frozen=True, slots=True)
class Owner:
    """What one-time keys need: the directory that holds them, and the password of the user admin."""

    state_dir: Path
    admin_password: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class PageContext:
    """What the page knows about its cloud.

    services: the APIs at the page's address. consoles: URLs of the console proxies. tokens_url: finds the identity
    service's `/auth/tokens`. transport: reaches it for a client's address. service_user: the user of this process.
    owner: None where one-time keys are not accepted.
    """

    services: tuple[str, ...]
    consoles: tuple[str, ...]
    tokens_url: Callable[[], str]
    transport: Callable[[str], Transport]
    service_user: str = ""
    owner: Owner | None = None
    slots: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(_AT_ONCE))


def by_password(page: PageContext, client: str, user: str, password: str, project: str, domain: str = "Default") -> Doc:
    """Return the session of a user in a project. client: the browser's address. Raises SignInRefused."""
    if user.strip().casefold() == page.service_user.casefold():  # wrong passwords from here would lock this process out
        raise SignInRefused(reason=_WRONG)
    within = {"domain": {"name": domain}}
    identity = {"methods": ["password"], "password": {"user": {"name": user, "password": password, **within}}}
    return _session(page, client, {"identity": identity, "scope": {"project": {"name": project, **within}}})


def by_credential(page: PageContext, client: str, credential: Doc) -> Doc:
    """Return the session of an application credential, given by its id and secret. Raises SignInRefused."""
    identity = {"methods": ["application_credential"], "application_credential": credential}
    return _session(page, client, {"identity": identity})


def by_key(page: PageContext, client: str, host: str, key: str) -> Doc:
    """The administrator's session, with the next key, by which the page replaces a token that has become invalid.

    host: the name by which the browser knows this server; after DNS rebinding it is a foreign one. Raises KeyRefused.
    """
    owner = page.owner
    if owner is None or not keys.is_loopback(host) or not keys.is_valid(owner.state_dir, key):
        raise KeyRefused
    session = by_password(page, client, "admin", owner.admin_password, "admin")  # if this fails, the key stays valid
    if not keys.use_up(owner.state_dir, key):
        raise KeyRefused
    return session | {"next_key": keys.issue(owner.state_dir)}


def revoke(page: PageContext, client: str, token: str) -> None:
    """Revoke a token. One that is invalid already is no error."""
    _ask(page, client, "DELETE", {"X-Auth-Token": token, "X-Subject-Token": token})


def _session(page: PageContext, client: str, auth: Doc) -> Doc:
    response = _ask(page, client, "POST", {"Content-Type": "application/json"}, json.dumps({"auth": auth}))
    if 400 <= response.status < 500:
        raise SignInRefused(reason=_WRONG if response.status == 401 else parse_error(response)[1])
    if response.status != 201:
        raise to_exception("identity", response)
    token = response.json()["token"]
    return {
        "token": response.headers["x-subject-token"],
        **{part: {"id": token[part]["id"], "name": token[part]["name"]} for part in ("user", "project")},
        "admin": any(role["name"].lower() == "admin" for role in token["roles"]),
    }


def _ask(page: PageContext, client: str, method: str, headers: dict[str, Any], body: bytes | None = None) -> Response:
    if not page.slots.acquire(blocking=False):
        raise TryAgain
    sent = {"Accept": "application/json", "X-Forwarded-For": client, "X-Kilonova-Page": "1", **headers}
    try:
        return Response(*page.transport(client).send(method, page.tokens_url(), sent, body))
    except TransportError as error:
        raise RemoteUnavailable(service="identity", reason="it cannot be reached.") from error
    finally:
        page.slots.release()
