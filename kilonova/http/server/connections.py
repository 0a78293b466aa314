"""Client connections of the HTTP server, with limits on their number and on slow clients.

When the limit is reached, a new connection replaces one that waits for its client. So silent or slow clients cannot
use up the connections. The protocol itself is uvicorn's.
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
"""Bytes of a request before its body, between two chunks of it, or after it."""
_MAX_DIGITS = 100
"""Of a length. The parser allows any number of leading zeros, but `int` does not."""
_MAX_PIPELINED = 16
"""Requests that a client may send before it has the answer to an earlier one."""
_ENOUGH = 64 * 1024
"""Bytes that an upload must bring within `transfer_seconds`."""


class Phase(IntEnum):
    """The state of a connection. In the first two states it can be closed for a new one, in the first sooner."""

    REQUEST = 0
    """The client has to send a request."""
    TRANSFER = 1
    """The client has to send, or to take, a long body."""
    ANSWER = 2
    """A thread works on the response."""
    EVENTS = 3
    """An ASGI application answers, for as long as it likes."""


class ConnectionTable:
    """The connections that are open. It belongs to one event loop."""

    def __init__(self, limits: ServerSettings) -> None:
        self.limits = limits
        self._phases: tuple[OrderedDict[Connection, None], ...] = tuple(OrderedDict() for _ in Phase)
        self._by_address: Counter[str] = Counter()

    def __len__(self) -> int:
        return sum(map(len, self._phases))

    def admit(self, connection: Connection) -> bool:
        """Add a new connection. False if the limit is reached and no connection gives way."""
        address = connection.address
        if self._by_address[address] >= self.limits.connections_per_address:
            room = self._close_one(address)
        else:
            room = len(self) < self.limits.connections or self._close_one(None) or self._close_surplus(address)
        if room:
            self._by_address[address] += 1
            self._phases[connection.phase][connection] = None
        return room

    def remove(self, connection: Connection) -> None:
        """Forget a connection that is closed, if it is there."""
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
        """Close the connections whose clients have kept the server waiting for too long."""
        now = clock.monotonic()
        for connection in list(chain(*self._phases)):
            if connection.too_slow(now):
                connection.abort()

    def _close_one(self, address: str | None) -> bool:
        """Close the connection that has waited longest for its client: any, or one of an address."""
        for connection in chain(*self._phases):
            if address in (None, connection.address) and connection.waits_for_client:
                connection.abort()
                return True
        return False

    def _close_surplus(self, newcomer: str) -> bool:
        """Close the latest request of the address with the most connections, if it has more than the newcomer's."""
        ((address, number),) = self._by_address.most_common(1)
        if number > self._by_address[newcomer] + 1:
            for connection in reversed(self._phases[Phase.ANSWER]):
                if connection.address == address:
                    connection.abort()
                    return True
        return False


class Connection(HttpToolsProtocol):
    """One connection. Applications find it in `scope["state"]["connection"]`. on_lost: called at its end."""

    def __init__(self, *, table: ConnectionTable, app_state: dict[str, Any], **more: Any) -> None:
        super().__init__(app_state={**app_state, "connection": self}, **more)
        self._table, self._tls = table, table.limits.tls
        self._socket: asyncio.Transport = None  # type: ignore[assignment]  # until there is a connection
        self._ready = False  # until TLS is agreed on
        self._early = b""
        self._in_head, self._head = False, 0
        self._idle, self._since = False, clock.monotonic()
        self._received, self._progress, self._moved = 0, (0, 0), self._since
        self.address, self.phase = "", Phase.REQUEST
        self.on_lost: Callable[[], None] = lambda: None

    # -- called by asyncio ----------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]  # as uvicorn has it
        """A client has connected."""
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

    def data_received(self, data: bytes) -> None:
        """Some bytes have come from the client."""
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
        """The connection is closed."""
        self._table.remove(self)
        self.on_lost()
        if self._ready:
            super().connection_lost(exc)

    # -- called by the parser and the server ------------------------------------------------------------------------

    def on_message_begin(self) -> None:
        """A request begins."""
        self._in_head, self._head = True, 0
        super().on_message_begin()

    def on_header(self, name: bytes, value: bytes) -> None:
        """A header is there. Trailers, which follow a body in chunks, are dropped: no proxy has checked them."""
        if len(value) > _MAX_DIGITS and name.lower() == b"content-length":
            raise ValueError("The length of the body has too many digits.")
        if self._in_head:
            super().on_header(name, value)

    def on_body(self, body: bytes) -> None:
        """A piece of the body is there."""
        self._head = 0
        super().on_body(body)

    def on_headers_complete(self) -> None:
        """All headers of a request are there. An exception becomes a response with status 400."""
        self._in_head, self._head = False, 0
        if self.parser.get_http_version() == "1.1" and [name for name, _ in self.headers].count(b"host") != 1:
            raise ValueError("The request has to name one host.")
        if len(self.url) + sum(len(name) + len(value) for name, value in self.headers) > _MAX_HEAD:
            raise ValueError("The headers of the request are too long.")
        if len(self.pipeline) > _MAX_PIPELINED:
            raise ValueError("The client sends requests faster than it takes answers.")
        super().on_headers_complete()

    def shutdown(self) -> None:
        """The server stops: a running request is completed, an idle connection is closed."""
        if not self._ready:
            self.abort()
        elif self.phase in (Phase.REQUEST, Phase.EVENTS):
            self.transport.close()
        else:
            super().shutdown()

    # -- called by applications and the table -------------------------------------------------------------------------

    def now(self, phase: Phase) -> None:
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
        """Whether the client has to send something, or to take a response, which may be that to an earlier request."""
        return self.phase <= Phase.TRANSFER or self._unsent() > 0

    def abort(self) -> None:
        """Close the connection at once, and drop unsent data."""
        self._table.remove(self)
        self._socket.abort()

    def _unsent(self) -> int:
        """Bytes that the client has not taken yet, besides those that the system keeps for it."""
        encrypted = self._socket.get_write_buffer_size()
        return encrypted + (self.transport.get_write_buffer_size() if self._ready and self._tls else 0)

    def too_slow(self, now: float) -> bool:
        """Return whether the client has kept the server waiting for too long. To be asked every second or so."""
        limits = self._table.limits
        unsent = self._unsent()
        if self.closed and not unsent:
            return True  # it became a websocket, whose protocol was told of the end
        progress = unsent, self._received // _ENOUGH
        if progress != self._progress or (self.phase > Phase.TRANSFER and not unsent):
            self._progress, self._moved = progress, now
        if self.phase is Phase.REQUEST and not unsent:
            return not self._idle and now - self._since > limits.request_seconds  # uvicorn closes those that are idle
        return now - self._moved > limits.transfer_seconds
