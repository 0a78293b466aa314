"""A server that listens, and clients that speak HTTP by hand."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import ServerSettings


@contextmanager
def listening(app: Any, settings: ServerSettings | None = None, **more: Any) -> Iterator[int]:
    """Serve an application for a while; the port."""
    given = socket.create_server(("127.0.0.1", 0))
    server = HttpServer(app, "127.0.0.1", 0, settings or ServerSettings(), sockets=[given], **more)
    port = int(given.getsockname()[1])
    server.start()
    try:
        yield port
    finally:
        server.stop()


def client(port: int, data: bytes = b"", source: str = "127.0.0.1") -> socket.socket:
    """A connection on which this much was sent."""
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
    """What the server answers before it closes the connection; the request has to ask for that."""
    return until_closed(client(port, data))
