"""Refuses connections that leave this machine, in each Python that has this folder in its PYTHONPATH.

Outside suites and clients connect to whatever addresses a cloud hands out. NETGUARD_ALLOW names further ranges, with
commas between them, for programs that run inside a cloud's own networks.
"""

from __future__ import annotations

import os
import re
import sys
from ipaddress import ip_address, ip_network
from typing import Any

_LOOPBACK = re.compile(r"127(\.\d+){3}|::1|localhost")
_ALLOWED = [ip_network(text) for text in os.environ.get("NETGUARD_ALLOW", "").split(",") if text]


def _is_allowed(host: str) -> bool:
    try:
        return bool(_LOOPBACK.fullmatch(host)) or any(ip_address(host) in network for network in _ALLOWED)
    except ValueError:  # a name
        return False


def _refuse(event: str, arguments: tuple[Any, ...]) -> None:
    if event in ("socket.connect", "socket.sendto") and isinstance(arguments[1], tuple):
        host = arguments[1][0]
        if not _is_allowed(str(host)):
            raise ConnectionRefusedError(f"Tests connect to loopback addresses only, and not to {host}.")


sys.addaudithook(_refuse)
