"""Client connections of the HTTP server, with limits on their number and timeouts for slow clients.

At the limit, a new connection evicts one that is waiting for its client, so idle or slow clients cannot exhaust the
connections. The HTTP protocol implementation is uvicorn's.
"""

from __future__ import annotations

import asyncio
import ssl
from collections import Counter, OrderedDict
from collections.abc import Callable
from enum import IntEnum
from itertools import chain
from typing import Any

from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from kilonova.core import clock
from kilonova.http.server.settings import ServerSettings

_MAX_HEAD = 64 * 1024
"""Maximum bytes of a request outside its body: before it, between two chunks, or after it."""
_MAX_DIGITS = 100
"""Maximum digits in Content-Length. The parser allows any number of leading zeros, but `int` does not."""
_MAX_PIPELINED = 16
"""Requests that a client may send before it has received the response to an earlier one."""
_MIN_UPLOAD_PROGRESS = 64 * 1024
"""Minimum bytes that an upload must deliver within `transfer_seconds`."""
_LAST_REQUEST_SECONDS = 1.0
"""How long a stopping server waits for the first request of a connection, or for the rest of a request."""


class Phase(IntEnum):
    """The state of a client connection, which decides whether it may be evicted at the connection limit.

    Connections in the state REQUEST are evicted first, then those in TRANSFER.
    """

    REQUEST = 0
    """Waiting for the client to send a request."""
    TRANSFER = 1
    """Waiting for the client to send or read a large body."""
    ANSWER = 2
    """A thread works on the response."""
    EVENTS = 3
    """An ASGI application is responding, without a time limit."""


class ConnectionTable:
    """The open connections of one event loop, with their total and per-address limits."""

    def __init__(self, limits: ServerSettings) -> None:
        self.limits = limits
        self._phases: tuple[OrderedDict[Connection, None], ...] = tuple(OrderedDict() for _ in Phase)
        self._by_address: Counter[str] = Counter()

    def __len__(self) -> int:
        return sum(map(len, self._phases))

    def admit(self, connection: Connection) -> bool:
        """Add a new connection. Returns False if the limit is reached and no connection can be evicted."""
        address = connection.address
        if self._by_address[address] >= self.limits.connections_per_address:
            admitted = self._evict_waiting(address)
        else:
            admitted = len(self) < self.limits.connections or self._evict_waiting(None) or self._evict_surplus(address)
        if admitted:
            self._by_address[address] += 1
            self._phases[connection.phase][connection] = None
        return admitted

    def remove(self, connection: Connection) -> None:
        """Remove a closed connection from the table. Idempotent."""
        if connection in self._phases[connection.phase]:
            del self._phases[connection.phase][connection]
            self._by_address[connection.address] -= 1
            if not self._by_address[connection.address]:
                del self._by_address[connection.address]

    def move(self, connection: Connection, phase: Phase) -> None:
        """Record a connection's new state."""
        if connection in self._phases[connection.phase]:
            del self._phases[connection.phase][connection]
            self._phases[phase][connection] = None
        connection.phase = phase

    async def close_slow(self) -> None:
        """Close the connections whose clients have exceeded a timeout."""
        now = clock.monotonic()
        for connection in list(chain(*self._phases)):
            if connection.is_too_slow(now):
                connection.abort()

    def _evict_waiting(self, address: str | None) -> bool:
        """Evict the connection that has waited longest for its client, optionally only among those of one address."""
        for connection in chain(*self._phases):
            if address in (None, connection.address) and connection.waits_for_client:
                connection.abort()
                return True
        return False

    def _evict_surplus(self, new_address: str) -> bool:
        """Make room for a new client by closing a connection of the client address that has the most connections.

        The connection with the newest request is closed. Nothing is closed unless that address has at least two more
        connections than `new_address`.
        """
        ((address, number),) = self._by_address.most_common(1)
        if number > self._by_address[new_address] + 1:
            for connection in reversed(self._phases[Phase.ANSWER]):
                if connection.address == address:
                    connection.abort()
                    return True
        return False


class Connection(HttpToolsProtocol):
    """One client connection.

    Applications find it in `scope["state"]["connection"]`. on_lost: called when the connection closes.
    """

    def __init__(self, *, table: ConnectionTable, app_state: dict[str, Any], **kwargs: Any) -> None:
        super().__init__(app_state={**app_state, "connection": self}, **kwargs)
        self._table, self._tls = table, table.limits.tls
        self._socket: asyncio.Transport = None  # type: ignore[assignment]  # until there is a connection
        self._ready = False  # until the TLS handshake is complete
        self._early = b""
        self._in_head, self._head = False, 0
        self._idle, self._since = False, clock.monotonic()
        self._received, self._progress, self._moved = 0, (0, 0), self._since
        self.address, self.phase = "", Phase.REQUEST
        self.on_lost: Callable[[], None] = lambda: None

    # -- called by asyncio ----------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]  # as uvicorn has it
        """Admit a new connection and start TLS if configured, or abort it if the limit is reached."""
        self._socket = transport
        peer = transport.get_extra_info("peername")
        self.address = str(peer[0]) if isinstance(peer, tuple) else ""
        if not self._table.admit(self):
            transport.abort()
        elif self._tls is None:
            self._begin(transport)
        else:
            self.connections.add(self)
            task = self.loop.create_task(self._begin_tls(transport, self._tls))
            self.tasks.add(task)
            task.add_done_callback(self.tasks.discard)

    async def _begin_tls(self, transport: asyncio.Transport, tls: ssl.SSLContext) -> None:
        seconds = self._table.limits.request_seconds
        try:
            secure = await self.loop.start_tls(transport, self, tls, server_side=True, ssl_handshake_timeout=seconds)
        except OSError:  # no TLS, no common version, too slow, or gone
            secure = None
        if secure is None:
            self.connections.discard(self)
            self.abort()
        else:
            self._begin(secure)

    def _begin(self, transport: asyncio.Transport) -> None:
        super().connection_made(transport)
        self._ready = True
        if self._early:
            self.data_received(self._early)

    def data_received(self, data: bytes | memoryview) -> None:
        """Pass received bytes to the parser, and reject the request if its headers are too long."""
        if not self._ready:  # the first request may come together with the end of the TLS handshake
            self._early += data
            return
        if self._idle:
            self._idle, self._since = False, clock.monotonic()
        self._received += len(data)
        self._head += len(data)  # the parser resets this if the request gets any further
        super().data_received(data)
        if self._head > _MAX_HEAD and not self.transport.is_closing():
            self.send_400_response("The headers of the request are too long.")

    def connection_lost(self, exc: Exception | None) -> None:
        """Remove the closed connection from the table and call `on_lost`."""
        self._table.remove(self)
        self.on_lost()
        if self._ready:
            super().connection_lost(exc)

    # -- called by the parser and the server ------------------------------------------------------------------------

    def on_message_begin(self) -> None:
        """Reset the header size counter at the start of a request."""
        self._in_head, self._head = True, 0
        super().on_message_begin()

    def on_header(self, name: bytes, value: bytes) -> None:
        """Accept a parsed header. Trailers of a chunked body are dropped, because no proxy has checked them."""
        if len(value) > _MAX_DIGITS and name.lower() == b"content-length":
            raise ValueError("The length of the body has too many digits.")
        if self._in_head:
            super().on_header(name, value)

    def on_body(self, body: bytes) -> None:
        """Accept a chunk of the body, and reset the header size counter."""
        self._head = 0
        super().on_body(body)

    def on_headers_complete(self) -> None:
        """Validate the complete request headers. An exception raised here becomes a 400 response."""
        self._in_head, self._head = False, 0
        if self.parser.get_http_version() == "1.1" and [name for name, _ in self.headers].count(b"host") != 1:
            raise ValueError("The request has to name one host.")
        if len(self.url) + sum(len(name) + len(value) for name, value in self.headers) > _MAX_HEAD:
            raise ValueError("The headers of the request are too long.")
        if len(self.pipeline) > _MAX_PIPELINED:
            raise ValueError("The client sends requests faster than it takes answers.")
        super().on_headers_complete()

    def shutdown(self) -> None:
        """Handle server shutdown: answer a request that runs or is arriving, and close the connection."""
        if self.phase is Phase.REQUEST and not self._idle:
            self.retire(within=_LAST_REQUEST_SECONDS)
            self.loop.call_later(_LAST_REQUEST_SECONDS, self._close_after_response)
        else:
            self._close_after_response()

    def _close_after_response(self) -> None:
        if not self._ready:
            self.abort()
        elif self.phase in (Phase.REQUEST, Phase.EVENTS):
            self.transport.close()
        else:
            super().shutdown()

    # -- called by applications and the table -------------------------------------------------------------------------

    def set_phase(self, phase: Phase) -> None:
        """Change the connection's state."""
        if phase is not self.phase:
            self._table.move(self, phase)
        if phase is Phase.REQUEST:
            self._idle, self._since = True, clock.monotonic()

    @property
    def closed(self) -> bool:
        """Whether the client has closed the connection."""
        return self._socket.is_closing()

    @property
    def waits_for_client(self) -> bool:
        """Whether the server is waiting for the client to send data or to read a (possibly earlier) response."""
        return self.phase <= Phase.TRANSFER or self._count_unsent() > 0

    def abort(self) -> None:
        """Close the connection at once, and drop unsent data."""
        self._table.remove(self)
        self._socket.abort()

    def _count_unsent(self) -> int:
        """Return the number of response bytes still buffered in this process, excluding the kernel's buffer."""
        encrypted = self._socket.get_write_buffer_size()
        return encrypted + (self.transport.get_write_buffer_size() if self._ready and self._tls else 0)

    def is_too_slow(self, now: float) -> bool:
        """Return whether the client has exceeded the request or transfer timeout. Call about once a second."""
        limits = self._table.limits
        unsent = self._count_unsent()
        if self.closed and not unsent:
            return True  # it became a websocket, whose protocol was notified of the close instead
        progress = unsent, self._received // _MIN_UPLOAD_PROGRESS
        if progress != self._progress or (self.phase > Phase.TRANSFER and not unsent):
            self._progress, self._moved = progress, now
        if self.phase is Phase.REQUEST and not unsent:
            return not self._idle and now - self._since > limits.request_seconds  # uvicorn closes those that are idle
        return now - self._moved > limits.transfer_seconds
