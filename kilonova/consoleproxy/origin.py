"""Which web pages may open consoles. Without this check, any page could use the token of a user who visits it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from urllib.parse import urlsplit

_PAGES_OF = {"ws": "http", "wss": "https"}


def is_allowed(headers: Mapping[bytes, bytes], proxy_url: str, others: Collection[str]) -> bool:
    """Return whether a websocket comes from a page of the proxy itself or of the hosts `others`.

    The page must have the scheme of the proxy's address. Programs that are no browsers send no Origin, and are allowed.
    """
    text = headers.get(b"origin")
    if text is None:
        return True
    try:
        origin, host = urlsplit(text.decode("latin-1")), urlsplit(f"//{headers.get(b'host', b'').decode('latin-1')}")
        scheme = urlsplit(proxy_url).scheme
        known = bool(origin.hostname) and origin.hostname in (host.hostname, *others)
    except ValueError:  # no valid address
        return False
    return known and origin.scheme == _PAGES_OF.get(scheme, scheme)
