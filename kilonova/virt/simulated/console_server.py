"""Serves the consoles of all simulated guests of a process on one port, from an event loop thread.

The port and thread are created when the first console is opened. A connection begins with an HTTP `CONNECT` request for
a console's path. Paths contain a secret, because other users of the machine can reach the port too.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import threading
from asyncio import StreamReader, StreamWriter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final

from kilonova.bus.consoles import ConsoleKind
from kilonova.core import ids
from kilonova.core.concurrency import threads
from kilonova.core.errors import KilonovaError
from kilonova.virt.simulated import vnc
from kilonova.virt.simulated.shell import Shell

LOG = logging.getLogger(__name__)

ShellFactory = Callable[[str, str], Shell | None]
"""Callback `open(host, server)` that returns a new shell session, or None if the guest is not running."""

_HANDSHAKE_TIMEOUT: Final = 10.0
_POLL_INTERVAL: Final = 3.0  # seconds between checks whether the guest still runs
_MAX_CONNECTIONS: Final = 500


async def _serve_serial(reader: StreamReader, writer: StreamWriter, shell: Shell) -> None:
    writer.write(shell.format_banner().encode())
    while data := await reader.read(4096):
        writer.write(shell.handle_input(data.decode(errors="replace")).encode())
        await writer.drain()


_SERVERS: Final[Mapping[ConsoleKind, Callable[[StreamReader, StreamWriter, Shell], Awaitable[None]]]] = {
    "serial": _serve_serial,
    "vnc": vnc.serve,
}
KINDS: Final = frozenset(_SERVERS)
"""The kinds of consoles that simulated guests have."""


class ConsoleServer:
    """A TCP server for the serial and VNC consoles of simulated guests.

    address: the address to listen on.
    open_shell: returns a new session for a running guest, else None.
    """

    def __init__(self, address: str, open_shell: ShellFactory) -> None:
        self._address, self._open_shell = address, open_shell
        self._secret = ids.new_secret_uuid()
        self._lock = threading.Lock()
        self._socket: socket.socket | None = None
        self._thread: threading.Thread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closed = False
        self._connections = 0

    def get_path(self, host: str, server: str, kind: ConsoleKind) -> str:
        """Return the path that a client must send in its CONNECT request to open a console."""
        return f"/{self._secret}/{kind}/{host}/{server}"

    def get_port(self) -> int:
        """Return the port on which the consoles listen; the first call opens it. Raises OSError."""
        with self._lock:
            if self._socket is None:
                family = socket.AF_INET6 if ":" in self._address else socket.AF_INET
                self._socket = socket.create_server((self._address, 0), family=family)
                self._thread = threads.start("simulated-consoles", self._run)
            return int(self._socket.getsockname()[1])

    def close(self) -> None:
        """Close the port and all connections."""
        with self._lock:
            self._closed = True
            loop, thread = self._loop, self._thread
        if loop is not None:
            with suppress(RuntimeError):  # it has ended meanwhile
                loop.call_soon_threadsafe(_cancel_all)
        if thread is not None:
            thread.join(5)

    def _run(self) -> None:
        listening = self._socket
        if listening is None:  # the loop has failed, and the next call of `port` opens another port
            return
        try:
            with suppress(asyncio.CancelledError):
                asyncio.run(self._serve(listening))
        finally:
            with self._lock:
                self._socket = self._loop = None
            listening.close()

    async def _serve(self, listening: socket.socket) -> None:
        with self._lock:
            if self._closed:
                return
            self._loop = asyncio.get_running_loop()
        async with await asyncio.start_server(self._on_connect, sock=listening) as server:
            await server.serve_forever()

    async def _on_connect(self, reader: StreamReader, writer: StreamWriter) -> None:
        self._connections += 1
        try:
            if self._connections <= _MAX_CONNECTIONS:
                await self._run_session(reader, writer)
        except (OSError, EOFError, ValueError, asyncio.LimitOverrunError, KilonovaError) as error:
            LOG.debug("Console connection of a simulated guest closed: %s", error)
        finally:
            self._connections -= 1
            writer.close()

    async def _run_session(self, reader: StreamReader, writer: StreamWriter) -> None:
        async with asyncio.timeout(_HANDSHAKE_TIMEOUT):
            head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
        method, path, *_ = [*head.split(" ", 2), ""]
        _, secret, kind, host, server, *_ = [*path.split("/"), "", "", "", "", ""]
        known = method == "CONNECT" and secret == self._secret
        serve = next((serve for name, serve in _SERVERS.items() if name == kind), None) if known else None
        shell = self._open_shell(host, server) if serve is not None else None
        if serve is None or shell is None:
            writer.write(b"HTTP/1.1 404 Not Found\r\n\r\n")
            return
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        session = asyncio.ensure_future(serve(reader, writer, shell))
        try:
            while not (await asyncio.wait((session,), timeout=_POLL_INTERVAL))[0]:
                now = self._open_shell(host, server)
                if now is None or now.guest.boots != shell.guest.boots:
                    return
            session.result()
        finally:
            session.cancel()


def _cancel_all() -> None:
    for task in asyncio.all_tasks():
        task.cancel()
