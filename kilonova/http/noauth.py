"""The `noauth2` authentication strategy, which does not validate tokens. For client tests and benchmarks.

The token is `user` or `user:project`. The user `admin` has the admin role, and clients can set roles, project and scope
in the identity headers. Every client can thus do anything, so requests from other machines are rejected.
"""

from __future__ import annotations

import ipaddress
from typing import Any, Final

from kilonova.core.errors import Invalid
from kilonova.http.auth import AuthErrorResponse

NOAUTH: Final = "noauth2"

_ADMIN: Final = "admin"
_WHY: Final = "believes whatever a client says of itself, so it serves loopback addresses only"


class NoAuthAddressInvalid(Invalid):
    """The `noauth2` strategy is configured for a listen address that other machines can reach."""

    code, message = "noauth_elsewhere", f"[api] auth_strategy = {NOAUTH} {_WHY}, not {{address}}."


class NoAuth:
    """An authenticator that trusts any token; it replaces `http.auth.Auth` under `auth_strategy = noauth2`."""

    def authenticate(self, environ: dict[str, Any]) -> AuthErrorResponse | None:
        """Set the identity headers from the token's text. Returns a 403 response for a client on another machine."""
        if not _is_local(environ):
            return _build_forbidden_response()
        token = environ.get("HTTP_X_AUTH_TOKEN", "")
        environ["HTTP_X_IDENTITY_STATUS"] = "Confirmed" if token else "Invalid"
        if token:
            user, _, project = token.partition(":")
            environ["HTTP_X_USER_ID"] = user
            environ.setdefault("HTTP_X_PROJECT_ID", project or user)
            environ.setdefault("HTTP_X_ROLES", _ADMIN if user == _ADMIN else "")
        return None


def is_loopback(address: str) -> bool:
    """Return whether an address to listen on is a loopback address."""
    if address == "localhost":
        return True
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False


def _is_local(environ: dict[str, Any]) -> bool:
    """Return whether the client is on this machine. A Unix socket is local; a request through a proxy is not."""
    address = environ.get("REMOTE_ADDR", "")
    return (not address or is_loopback(address)) and not any(
        name in environ for name in ("HTTP_X_FORWARDED_FOR", "HTTP_FORWARDED")
    )


def _build_forbidden_response() -> AuthErrorResponse:
    text = f"The authentication strategy {NOAUTH} {_WHY}.".encode()
    headers = [("Content-Type", "text/plain; charset=UTF-8"), ("Content-Length", str(len(text)))]
    return AuthErrorResponse("403 Forbidden", headers, [text])
