"""A round-robin TCP load balancer that can also simulate network partitions and connection resets."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any


class Balancer:
    """A TCP proxy to the local ports in `backends`. It runs in its own thread from `start` to `stop`."""

    def __init__(self, port: int, backends: list[int]) -> None:
        self.port, self._backends, self._turn = port, backends, 0
        self._loop = asyncio.new_event_loop()
        self._flows = asyncio.Event()
        self._flows.set()
        self._ends: set[asyncio.StreamWriter] = set()
        self._drained: set[int] = set()
        self._unanswered: dict[asyncio.StreamWriter, int] = {}  # the backend of each new connection
        self._thread = threading.Thread(target=self._loop.run_forever, name="balancer", daemon=True)

    def start(self, listener: socket.socket | None = None) -> None:
        """Begin to listen: at its port, or with a socket of another network namespace."""
        self._thread.start()
        self._do(self._listen(listener or socket.create_server(("127.0.0.1", self.port))))

    def stop(self) -> None:
        """Close everything."""
        self._do(self._end())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(60)

    def cut(self) -> None:
        """Stall all traffic without closing connections."""
        self._loop.call_soon_threadsafe(self._flows.clear)

    def mend(self, *, forget: bool) -> None:
        """Resume traffic. forget: reset the existing connections."""
        self._do(self._mend(forget))

    @contextmanager
    def draining(self, port: int) -> Iterator[None]:
        """Send a backend no new connections during the block, which begins once it has responded on all others."""
        self._do(self._drain(port))
        try:
            yield
        finally:
            self._drained.remove(port)

    async def _drain(self, port: int) -> None:
        self._drained.add(port)
        while port in self._unanswered.values():
            await asyncio.sleep(0.01)

    async def _mend(self, forget: bool) -> None:
        for end in list(self._ends) if forget else ():
            end.transport.abort()
        self._flows.set()

    def _do(self, what: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(what, self._loop).result(60)

    async def _listen(self, listener: socket.socket) -> None:
        self._server = await asyncio.start_server(self._serve, sock=listener, backlog=512)

    async def _end(self) -> None:
        self._server.close()
        rest = [task for task in asyncio.all_tasks() if task is not asyncio.current_task()]
        for task in rest:
            task.cancel()
        await asyncio.gather(*rest, return_exceptions=True)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.CancelledError):
            await self._forward(reader, writer)

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._turn = (self._turn + 1) % len(self._backends)
        for port in (*self._backends[self._turn :], *self._backends[: self._turn]):
            if port in self._drained:
                continue
            self._unanswered[writer] = port
            answered = partial(self._unanswered.pop, writer, None)
            try:
                there, back = await asyncio.open_connection("127.0.0.1", port)
            except OSError:
                answered()
                continue
            self._ends |= {back, writer}
            await asyncio.gather(self._pour(reader, back), self._pour(there, writer, answered))
            answered()
            self._ends -= {back, writer}
            return
        writer.close()

    async def _pour(
        self, source: asyncio.StreamReader, target: asyncio.StreamWriter, on_data: Callable[[], object] = lambda: None
    ) -> None:
        try:
            while data := await source.read(1 << 16):
                on_data()
                await self._flows.wait()
                target.write(data)
                await target.drain()
        except OSError:
            pass
        finally:
            await self._flows.wait()
            target.close()
