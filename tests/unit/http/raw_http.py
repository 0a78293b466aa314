"""Helpers that run an HTTP server and talk to it over raw sockets."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import ServerSettings


@contextmanager
def listening(app: Any, settings: ServerSettings | None = None, **more: Any) -> Iterator[int]:
    """Serve an application during the block, and yield its port."""
    given = socket.create_server(("127.0.0.1", 0))
    server = HttpServer(app, "127.0.0.1", 0, settings or ServerSettings(), sockets=[given], **more)
    port = int(given.getsockname()[1])
    server.start()
    try:
        yield port
    finally:
        server.stop()


def client(port: int, data: bytes = b"", source: str = "127.0.0.1") -> socket.socket:
    """Open a connection, send `data`, and return the socket."""
    made = socket.create_connection(("127.0.0.1", port), timeout=60, source_address=(source, 0))
    made.sendall(data)
    return made


def until_closed(connection: socket.socket) -> bytes:
    """Everything that comes before the server closes the connection."""
    received = []
    with connection:
        while piece := connection.recv(65536):
            received.append(piece)
    return b"".join(received)


def ask(port: int, data: bytes) -> bytes:
    """Send a raw request, which must ask for `Connection: close`, and return the raw response."""
    return until_closed(client(port, data))
