"""Kernel settings that end a TCP connection whose peer has vanished, and the kernel's view of a socket's traffic."""

from __future__ import annotations

import select
import socket
import struct
from contextlib import suppress
from typing import Final

PEER_TIMEOUT: Final = 10
"""Seconds after which the kernel gives up a connection whose peer acknowledges nothing."""
_IDLE_TIMES: Final = struct.Struct("=44xI4xI")  # tcpi_last_data_sent and tcpi_last_data_recv of Linux's tcp_info, in ms

SocketOption = tuple[int, int, int]


def list_keepalive_options(seconds: float = PEER_TIMEOUT) -> list[SocketOption]:
    """Return the arguments of `setsockopt` that end a connection after `seconds` without an acknowledgement.

    Keepalive probes cover an idle connection. TCP_USER_TIMEOUT covers unacknowledged data, but also ends a connection
    whose peer lets its receive buffer stay full for that long.
    """
    values = {
        "TCP_KEEPIDLE": max(1, int(seconds * 0.4)),
        "TCP_KEEPINTVL": max(1, int(seconds * 0.2)),
        "TCP_KEEPCNT": 3,
        "TCP_USER_TIMEOUT": int(seconds * 1000),
    }
    known = [(socket.IPPROTO_TCP, getattr(socket, name), n) for name, n in values.items() if hasattr(socket, name)]
    return [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1), *known]


def enable_keepalive(connection: socket.socket, seconds: float = PEER_TIMEOUT) -> None:
    """Apply `list_keepalive_options` to a socket. A Unix socket needs none."""
    if connection.family in (socket.AF_INET, socket.AF_INET6):
        for option in list_keepalive_options(seconds):
            connection.setsockopt(*option)


def is_quiet(connection: socket.socket, seconds: float) -> bool:
    """Return whether a socket has nothing to read and, if the kernel tells, has moved no data for `seconds`."""
    poller = select.poll()
    poller.register(connection, select.POLLIN)
    if poller.poll(0):
        return False
    with suppress(AttributeError, OSError):
        info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _IDLE_TIMES.size)
        return bool(min(_IDLE_TIMES.unpack(info)) >= seconds * 1000)
    return True
