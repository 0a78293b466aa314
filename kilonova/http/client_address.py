"""The client address of a request, for per-client limits.

Behind a trusted proxy (`[oslo_middleware] enable_proxy_headers_parsing`), the middleware has already put the forwarded
address into REMOTE_ADDR.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any, Final

IN_PROCESS: Final = "kilonova.in_process"
"""WSGI environ key that marks a request of this process to itself. No HTTP header can set this key."""

_IPV6_PREFIX_BITS: Final = 64  # the prefix of one IPv6 customer, who can choose the remaining bits
_MAX_LENGTH: Final = 64  # a value that is not an IP address is truncated to this length


def get_client_address(environ: Mapping[str, Any]) -> str | None:
    """Return the client's IPv4 address or IPv6 /64 network, or None for an in-process request.

    If a chain of proxies produced a list of addresses, the last one is used: the nearest proxy added it, whereas a
    client can forge the earlier ones.
    """
    if environ.get(IN_PROCESS):
        return None
    text = str(environ.get("REMOTE_ADDR", "")).rpartition(",")[2].strip().strip('"')
    try:
        address = ipaddress.ip_address(_strip_port(text))
    except ValueError:
        return text[:_MAX_LENGTH]
    if isinstance(address, ipaddress.IPv4Address):
        return str(address)
    return str(address.ipv4_mapped or ipaddress.ip_network((int(address), _IPV6_PREFIX_BITS), strict=False))


def _strip_port(text: str) -> str:
    """Return an address without its port and brackets: `[2001:db8::1]:80` becomes `2001:db8::1`."""
    if text.startswith("["):
        return text[1:].partition("]")[0]
    return text.partition(":")[0] if text.count(":") == 1 else text
