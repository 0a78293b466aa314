"""Listening sockets: opened for an address, or passed on by systemd (socket activation)."""

from __future__ import annotations

import os
import socket
from contextlib import suppress

BACKLOG = 256
_FIRST_FD = 3  # file descriptor, sd_listen_fds(3)


def listen(host: str, port: int, *, shared: bool = False) -> list[socket.socket]:
    """Open a listening socket for each address of a host name. Raises OSError.

    shared: other processes of this user may listen on the same port, and each connection reaches one of them.
    """
    opened: list[socket.socket] = []
    try:
        for family, _, _, _, address in socket.getaddrinfo(host, port, 0, socket.SOCK_STREAM, 0, socket.AI_PASSIVE):
            opened.append(socket.create_server(address[:2], family=family, backlog=BACKLOG, reuse_port=shared))
    except BaseException:
        for sock in opened:
            sock.close()
        raise
    return opened


def take_systemd_sockets() -> list[socket.socket]:
    """Return the sockets that systemd passed to this process (LISTEN_FDS). Only the first call returns them."""
    number = _count_systemd_sockets()
    for name in ("LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"):
        os.environ.pop(name, None)
    sockets = [socket.socket(fileno=_FIRST_FD + index) for index in range(number)]
    for sock in sockets:
        sock.set_inheritable(False)
    return sockets


def get_systemd_port() -> int | None:
    """Return the port of the first socket passed by systemd, or None if there is none or it is a Unix socket."""
    with suppress(OSError):
        if _count_systemd_sockets():
            with socket.socket(fileno=os.dup(_FIRST_FD)) as first:
                if first.family != socket.AF_UNIX:
                    return int(first.getsockname()[1])
    return None


def _count_systemd_sockets() -> int:
    ours = os.environ.get("LISTEN_PID") == str(os.getpid())
    return int(os.environ.get("LISTEN_FDS") or 0) if ours else 0
