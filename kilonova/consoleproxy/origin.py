"""Checks the Origin header of console websockets, to prevent cross-site websocket hijacking."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from urllib.parse import urlsplit

_HTTP_SCHEMES = {"ws": "http", "wss": "https"}


def is_allowed(headers: Mapping[bytes, bytes], proxy_url: str, allowed_hosts: Collection[str]) -> bool:
    """Return whether a websocket's Origin is the proxy's own host or one of `allowed_hosts`.

    The origin must also have the scheme of the proxy's URL. Clients other than browsers send no Origin, and are
    allowed.
    """
    text = headers.get(b"origin")
    if text is None:
        return True
    try:
        origin, host = urlsplit(text.decode("latin-1")), urlsplit(f"//{headers.get(b'host', b'').decode('latin-1')}")
        scheme = urlsplit(proxy_url).scheme
        known = bool(origin.hostname) and origin.hostname in (host.hostname, *allowed_hosts)
    except ValueError:  # no valid address
        return False
    return known and origin.scheme == _HTTP_SCHEMES.get(scheme, scheme)
