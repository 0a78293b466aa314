"""A TCP server for a changing set of listening sockets, with a thread per connection and client limits."""

from __future__ import annotations

import logging
import selectors
import socket
import threading
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from typing import Final, Generic, TypeVar

from kilonova.core import clock
from kilonova.core.concurrency import threads

LOG = logging.getLogger(__name__)
K = TypeVar("K", bound=Hashable)

_PAUSE: Final = 0.1  # seconds after a connection could not be accepted


class Listeners(Generic[K]):
    """A set of listening sockets, identified by key and served by one accept thread.

    serve: handles a connection, given the key, the socket and the peer's address.
    client: identifies the client at a peer address; None rejects the connection.
    most: maximum concurrent connections per client.
    """

    def __init__(
        self,
        name: str,
        serve: Callable[[K, socket.socket, str], None],
        client: Callable[[K, str], Hashable | None],
        most: int,
    ) -> None:
        self._name, self._serve, self._client, self._max_per_client = name, serve, client, most
        self._lock = threading.Lock()
        self.sockets: dict[K, socket.socket] = {}
        self._connections: dict[socket.socket, tuple[K, Hashable]] = {}

    def start(self) -> None:
        """Start the thread that accepts connections."""
        self._selector = selectors.DefaultSelector()
        self._stopper, self._stopped = socket.socketpair()
        self._selector.register(self._stopped, selectors.EVENT_READ)
        self._thread = threads.start(self._name, self._run)

    def stop(self) -> None:
        """Close all sockets and connections."""
        self._stopper.close()
        self._thread.join()
        for key in list(self.sockets):
            self.remove(key)
        self._selector.close()
        self._stopped.close()

    def add(self, key: K, listener: socket.socket) -> None:
        """Start accepting connections on a listening socket, and take ownership of it."""
        listener.setblocking(False)
        with self._lock:
            self.sockets[key] = listener
            self._selector.register(listener, selectors.EVENT_READ, key)

    def remove(self, key: K) -> None:
        """Close the listening socket for `key` and shut down its connections."""
        with self._lock, self.sockets.pop(key) as listener:
            self._selector.unregister(listener)
            for connection, (owner, _) in self._connections.items():
                if owner == key:
                    shut_down(connection)

    def _run(self) -> None:
        while True:
            for ready, _ in self._selector.select():
                if ready.fileobj is self._stopped:
                    return
                try:
                    with self._lock, suppress(BlockingIOError, ConnectionError):
                        if ready.data in self.sockets:
                            self._accept(ready.data)
                except (OSError, RuntimeError) as error:  # no descriptor or no thread is free
                    LOG.debug("%s cannot accept a connection: %s", self._name, error)
                    clock.sleep(_PAUSE)

    def _accept(self, key: K) -> None:
        connection, (peer, *_) = self.sockets[key].accept()
        client = self._client(key, peer)
        if client is None or sum(other == client for _, other in self._connections.values()) >= self._max_per_client:
            connection.close()
            return
        threads.start(f"{self._name}-connection", partial(self._handle, key, connection, peer))
        self._connections[connection] = key, client

    def _handle(self, key: K, connection: socket.socket, peer: str) -> None:
        try:
            self._serve(key, connection, peer)
        except OSError as error:
            LOG.debug("A connection of %s from %s has ended: %s", self._name, peer, error)
        except Exception:  # the supervisor would run this function again
            LOG.exception("A connection of %s from %s has failed", self._name, peer)
        with self._lock, connection:
            del self._connections[connection]


def shut_down(connection: socket.socket) -> None:
    """Shut down a connection in both directions, waking any threads blocked on it."""
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
