"""The cookie that holds a browser's session, encrypted with a key that only the web UI's origin has.

Browsers send cookies to every port of a host, so the cookie alone must be worthless. Its key is in the origin's local
storage, and comes in a header. Scripts cannot read the cookie, so neither part reveals the token. The server stores
nothing, and so any API process can serve any session.

Clients choose the key that they send, and can therefore forge the contents. Nothing in the cookie may grant access
unless the identity service or the state directory confirms it.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from contextlib import suppress
from typing import Annotated, Any, Final

import msgspec

from kilonova.core import ids, lazy_imports
from kilonova.core.errors import Forbidden, Unauthenticated

with lazy_imports.postpone():
    from cryptography import fernet

_NAME: Final = "kilonova-session"
_Token = Annotated[str, msgspec.Meta(pattern=r"\A[!-~]+\Z")]  # it is sent in headers


class SessionEnded(Unauthenticated):
    code, message = "session_ended", "Your session has ended. Sign in again to go on where you were."


class ForeignRequest(Forbidden):
    code, message = "foreign_request", "Only the web UI at this address can use its sessions."


class Session(msgspec.Struct, frozen=True, omit_defaults=True):
    """The contents of the session cookie.

    earlier_tokens: tokens for the projects that were selected before, to be revoked at sign-out.
    renewal_key: after a sign-in by one-time key, the key with which an invalid token is replaced.
    """

    token: _Token
    project_id: str
    project_name: str
    project_domain: str
    earlier_tokens: Annotated[tuple[_Token, ...], msgspec.Meta(max_length=3)] = ()
    renewal_key: str = ""

    def __repr__(self) -> str:
        return f"Session(project_id={self.project_id!r})"


def create_key() -> str:
    """Return a new key for the cookie of a session."""
    return base64.urlsafe_b64encode(ids.secret_bytes(32)).decode()


def get_key(environ: Mapping[str, Any]) -> str:
    """Return the cookie's key from the request's header; empty if there is none."""
    return str(environ.get("HTTP_X_KILONOVA_SESSION", ""))


def require_own_origin(environ: Mapping[str, Any]) -> None:
    """Raise ForeignRequest if a request may come from a page of another origin, such as another port of this host.

    Forms and links cannot send the web UI's header. Browsers send `Sec-Fetch-Site` only to HTTPS and loopback.
    """
    if "HTTP_X_KILONOVA_PAGE" not in environ or environ.get("HTTP_SEC_FETCH_SITE", "same-origin") != "same-origin":
        raise ForeignRequest


def read(environ: Mapping[str, Any]) -> Session:
    """Return the session of a request. Raises ForeignRequest, or SessionEnded unless the key decrypts a cookie."""
    require_own_origin(environ)
    for pair in environ.get("HTTP_COOKIE", "").split(";"):
        name, _, value = pair.strip().partition("=")
        if name == _NAME:  # a server on another port can add cookies of this name, so each is tried
            with suppress(ValueError, fernet.InvalidToken, msgspec.DecodeError):
                return msgspec.json.decode(fernet.Fernet(get_key(environ)).decrypt(value), type=Session)
    raise SessionEnded


def read_token(environ: Mapping[str, Any]) -> str:
    """Return the token for an API call. Raises the errors of `read`.

    The tab names the project that it shows. If another tab has switched the project, SessionEnded is raised too.
    """
    session = read(environ)
    if environ.get("HTTP_X_KILONOVA_PROJECT") != session.project_id:
        raise SessionEnded
    return session.token


def build_header(environ: Mapping[str, Any], session: Session | None, key: str) -> tuple[str, str]:
    """Return the header that sets the cookie, or deletes it if `session` is None.

    It names no path, so browsers use the directory of the request's URL, which includes the prefix of any proxy.
    """
    value = fernet.Fernet(key).encrypt(msgspec.json.encode(session)).decode() if session else "; Max-Age=0"
    tls = environ.get("wsgi.url_scheme") == "https" or environ.get("HTTP_ORIGIN", "").startswith("https://")
    return "Set-Cookie", f"{_NAME}={value}; HttpOnly; SameSite=Strict{'; Secure' if tls else ''}"
