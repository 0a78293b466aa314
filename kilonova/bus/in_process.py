"""The in-process RPC bus: calls run in the caller's thread, casts in a small thread pool.

Every message is encoded and decoded as it would be for a broker, so no code can rely on sharing an object. The bus
knows services and handlers only by name. A call is rejected while the thread has an open write transaction, because
over a broker it would hold locks for as long as the remote side takes.
"""

from __future__ import annotations

import itertools
import threading
from collections.abc import Callable, Iterable, Mapping
from typing import Any, cast

from kilonova.bus import codec
from kilonova.bus.dispatcher import check_handlers, handle_message
from kilonova.bus.interface import Handler, NoConsumer
from kilonova.bus.rpc_method import Call, Rep, Req
from kilonova.core.concurrency import runtime
from kilonova.core.concurrency.pool import Executor
from kilonova.core.context import Context, current
from kilonova.core.data_classes import dataclass
from kilonova.sql.open_transaction import in_transaction


@dataclass(frozen=True, slots=True, eq=False)
class _Server:
    topic: str
    address: str
    handlers: Mapping[str, Handler]


class LocalBus:
    """The in-process `Bus` implementation. Unaddressed messages go round-robin to a topic's RPC servers.

    inline: casts whose handlers only pass work to another pool, and so may run in the sender's thread.
    """

    def __init__(self, pool: Executor | None = None, inline: Iterable[Call[Any, Any]] = ()) -> None:
        self._pool: Executor = pool or runtime.get().create_pool("bus")
        self._inline = {row.name for row in inline}
        self._lock = threading.Lock()
        self._servers: tuple[_Server, ...] = ()
        self._round_robin = itertools.count()

    def connect(self) -> None:
        """Do nothing: an in-process bus has no connections."""

    def call(self, row: Call[Req, Rep], request: Req, *, to: str = "", ctx: Context | None = None) -> Rep:
        """Run the RPC handler in the calling thread and return its reply.

        row: the RPC method's declaration. Raises the handler's domain error, NoConsumer, or RuntimeError inside a write
        transaction.
        """
        if row.kind != "call":
            raise TypeError(f"{row.name} is cast, not called")
        if in_transaction():
            raise RuntimeError(f"call {row.name} inside a write transaction")
        data = codec.encode_request(row, request, ctx or current())
        return cast(Rep, codec.decode_reply(row, handle_message(row.topic, self._find_handlers(row, to), data)))

    def cast(self, row: Call[Req, Rep], request: Req, *, to: str = "", ctx: Context | None = None) -> None:
        """Queue the handler of the RPC method `row` in the thread pool. Raises NoConsumer if there is no handler."""
        if row.kind != "cast":
            raise TypeError(f"{row.name} is called, not cast")
        data = codec.encode_request(row, request, ctx or current())
        if row.name in self._inline and not in_transaction():
            handle_message(row.topic, self._find_handlers(row, to), data)
        else:
            self._pool.submit(handle_message, row.topic, self._find_handlers(row, to), data)

    def serve(self, topic: str, handlers: Mapping[str, Handler], *, address: str = "") -> Callable[[], None]:
        """Register handlers for a topic's RPC methods. Returns a function that unregisters them.

        Raises ValueError for an unknown method name or an address that is already in use.
        """
        server = _Server(topic, address, check_handlers(topic, handlers))
        with self._lock:
            if address and any(s.topic == topic and s.address == address for s in self._servers):
                raise ValueError(f"somebody serves {topic} at {address} already")
            self._servers = (*self._servers, server)
        return lambda: self._unregister(server)

    def close(self) -> None:
        """Wait for running and queued casts to finish, then unregister all RPC handlers."""
        self._pool.close()
        with self._lock:
            self._servers = ()

    def _unregister(self, server: _Server) -> None:
        with self._lock:
            self._servers = tuple(other for other in self._servers if other is not server)

    def _find_handlers(self, row: Call[Any, Any], to: str) -> Mapping[str, Handler]:
        candidates = [
            server.handlers
            for server in self._servers
            if server.topic == row.topic and row.name in server.handlers and (not to or server.address == to)
        ]
        if not candidates:
            raise NoConsumer(topic=row.topic, address=to or "its topic")
        return candidates[next(self._round_robin) % len(candidates)]
