"""The shutdown of uvicorn's server, extended to the connections that clients have opened just before it.

A client cannot know whether a request on a broken connection took effect, but it can repeat a refused connection.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from functools import partial
from typing import Any

from uvicorn.server import Server

from kilonova.http.server.sockets import BACKLOG


class GracefulServer(Server):
    """A server that also serves the connections in its sockets' backlog when it stops. Closing a socket resets them."""

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Close the listening sockets, and wait for the connections that they have established."""
        loop = asyncio.get_running_loop()
        for sock in sockets or ():
            loop.remove_reader(sock)
        await asyncio.sleep(0)  # asyncio drops a connection that it has accepted unless it has created its transport,
        await asyncio.sleep(0)  # and uvicorn knows it one iteration later
        queued = [connection for sock in sockets or () for connection in _accept_backlog(sock)]
        for server in self.servers:
            server.close()
        protocol: Any = self.config.http_protocol_class
        create = partial(protocol, config=self.config, server_state=self.server_state, app_state=self.lifespan.state)
        for connection in queued:
            await loop.connect_accepted_socket(create, connection)
        await super().shutdown(sockets)


def _accept_backlog(sock: socket.socket) -> list[socket.socket]:
    accepted = []
    with suppress(OSError):  # the backlog is empty, or the process has too many open files
        for _ in range(BACKLOG + 1):
            accepted.append(sock.accept()[0])
    return accepted
