"""The body of a request: the event loop receives it, and a WSGI application reads it on a thread."""

from __future__ import annotations

import asyncio
import io
from collections.abc import Awaitable, Callable, MutableMapping
from concurrent.futures import CancelledError
from contextlib import suppress
from typing import Any

from kilonova.core.errors import Invalid
from kilonova.http.server.connections import Connection, Phase

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]

_DRAIN_BYTES, _DRAIN_SECONDS = 1024 * 1024, 2.0
"""Limits (bytes, seconds) for draining a rejected body: some clients read the response only after sending it all."""


class BodyIncomplete(Invalid):
    """The client disconnected or timed out before it had sent the whole request body."""

    code, message = "body_cut_off", "The request ended before its body was complete."


class RequestBody(io.RawIOBase):
    """An HTTP request body. The event loop reads it whole (`read_all`), or a thread streams it like a file.

    more: whether part of the body is still to be received.
    received: the number of bytes received so far.
    """

    def __init__(self, connection: Connection, receive: Receive, environ: dict[str, Any]) -> None:
        self._connection, self._receive = connection, receive
        self._loop = asyncio.get_running_loop()
        self._chunk = memoryview(b"")
        self.received = 0
        self._expects_continue = "HTTP_EXPECT" in environ  # the client waits for `100 Continue`
        self.more = environ.get("CONTENT_LENGTH", "0") != "0" or "HTTP_TRANSFER_ENCODING" in environ

    async def read_all(self, environ: dict[str, Any], max_size: int) -> bool:
        """Read the body into the WSGI environ, and return whether its size is at most `max_size` bytes.

        A body with a larger Content-Length is not read, and a body without a length is read only up to the limit. The
        environ then has enough information for the application to reject it. Raises BodyIncomplete if the client
        disconnects.
        """
        if int(environ.get("CONTENT_LENGTH", 0)) > max_size:
            return False
        data = bytearray()
        while self.more and len(data) <= max_size:
            data += await self._receive_chunk()
        environ["wsgi.input"] = io.BytesIO(data)
        if not self.more:
            environ["CONTENT_LENGTH"] = str(len(data))
            environ.pop("HTTP_TRANSFER_ENCODING", None)
        return len(data) <= max_size

    async def discard(self) -> None:
        """Read and drop a limited amount of a rejected body, so that the client gets to read the response."""
        remaining = 0 if self._expects_continue else _DRAIN_BYTES
        with suppress(TimeoutError, BodyIncomplete):
            async with asyncio.timeout(_DRAIN_SECONDS):
                while self.more and remaining > 0:
                    remaining -= len(await self._receive_chunk())

    def readable(self) -> bool:
        """Return True: the body is a readable file."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Block the calling worker thread until body bytes arrive, and return their count; 0 at the end.

        Raises BodyIncomplete if the client disconnects or the server stops.
        """
        while self.more and not self._chunk:
            try:
                self._chunk = memoryview(asyncio.run_coroutine_threadsafe(self._wait_for_chunk(), self._loop).result())
            except CancelledError:  # the server stops
                raise BodyIncomplete from None
        size = min(len(buffer), len(self._chunk))
        buffer[:size] = self._chunk[:size]
        self._chunk = self._chunk[size:]
        return size

    async def _wait_for_chunk(self) -> bytes:
        self._connection.set_phase(Phase.TRANSFER)
        chunk = await self._receive_chunk()
        self._connection.set_phase(Phase.ANSWER)
        return chunk

    async def _receive_chunk(self) -> bytes:
        self._expects_continue = False
        message = await self._receive()
        self.more = message.get("more_body", False)
        if message["type"] != "http.request":
            raise BodyIncomplete
        self.received += len(message["body"])
        return bytes(message["body"])


def count_received_bytes(environ: dict[str, Any]) -> int:
    """Return the bytes of a request's body that have arrived, whether it was streamed or read whole."""
    stream = environ["wsgi.input"]
    if isinstance(stream, io.BufferedReader) and isinstance(stream.raw, RequestBody):
        return stream.raw.received
    return len(stream.getvalue()) if isinstance(stream, io.BytesIO) else 0
