"""The client address of a request, for limits by client.

Behind a proxy that is trusted (`[oslo_middleware] enable_proxy_headers_parsing`) the middleware has put the address
that the proxy names into REMOTE_ADDR.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any, Final

IN_PROCESS: Final = "kilonova.in_process"
"""Marks, in the environment, a request that this process sends to itself. No HTTP header can set this key."""

_NETWORK: Final = 64  # bits of an IPv6 address that a provider gives to one customer; the others are theirs to choose
_LONGEST: Final = 64  # characters kept of a text that is not an address


def client_address(environ: Mapping[str, Any]) -> str | None:
    """Return the IPv4 address or the IPv6 network of the client; None for a request of this process to itself.

    Of a list, as chains of proxies make it, the last address counts: the nearest proxy added it, and a client can
    invent those before it.
    """
    if environ.get(IN_PROCESS):
        return None
    text = str(environ.get("REMOTE_ADDR", "")).rpartition(",")[2].strip().strip('"')
    try:
        address = ipaddress.ip_address(_without_port(text))
    except ValueError:
        return text[:_LONGEST]
    if isinstance(address, ipaddress.IPv4Address):
        return str(address)
    return str(address.ipv4_mapped or ipaddress.ip_network((int(address), _NETWORK), strict=False))


def _without_port(text: str) -> str:
    """`192.0.2.1` of `192.0.2.1:80`, `2001:db8::1` of `[2001:db8::1]:80` or of itself."""
    if text.startswith("["):
        return text[1:].partition("]")[0]
    return text.partition(":")[0] if text.count(":") == 1 else text
