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

_DISCARDED, _DISCARDED_WITHIN = 1024 * 1024, 2.0
"""Limits (bytes, seconds) for draining a rejected body: some clients read the response only after sending it all."""


class BodyCutOff(Invalid):
    """The client disconnected or timed out before it had sent the whole request body."""

    code, message = "body_cut_off", "The request ended before its body was complete."


class RequestBody(io.RawIOBase):
    """A request body, either read in full by the event loop (`read_all`) or streamed by a thread as a file.

    more: whether part of the body is still to be received. received: the number of bytes received so far.
    """

    def __init__(self, connection: Connection, receive: Receive, environ: dict[str, Any]) -> None:
        self._connection, self._receive = connection, receive
        self._loop = asyncio.get_running_loop()
        self._piece = memoryview(b"")
        self.received = 0
        self._announced = "HTTP_EXPECT" in environ  # the client waits for `100 Continue`
        self.more = environ.get("CONTENT_LENGTH", "0") != "0" or "HTTP_TRANSFER_ENCODING" in environ

    async def take(self, environ: dict[str, Any], max_size: int) -> bool:
        """Read the body into the WSGI environ, and return whether its size is at most `max_size` bytes.

        A body with a larger Content-Length is not read, and a body without a length is read only up to the limit. The
        environ then has enough information for the application to reject it. Raises BodyIncomplete if the client
        disconnects.
        """
        if int(environ.get("CONTENT_LENGTH", 0)) > max_size:
            return False
        data = bytearray()
        while self.more and len(data) <= max_size:
            data += await self._next()
        environ["wsgi.input"] = io.BytesIO(data)
        if not self.more:
            environ["CONTENT_LENGTH"] = str(len(data))
            environ.pop("HTTP_TRANSFER_ENCODING", None)
        return len(data) <= max_size

    async def discard(self) -> None:
        """Read and drop a limited amount of a rejected body, so that the client gets to read the response."""
        remaining = 0 if self._announced else _DISCARDED
        with suppress(TimeoutError, BodyCutOff):
            async with asyncio.timeout(_DISCARDED_WITHIN):
                while self.more and remaining > 0:
                    remaining -= len(await self._next())

    def readable(self) -> bool:
        """Return True: the body is a readable file."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Block the calling worker thread until body bytes arrive, and return their count; 0 at the end.

        Raises BodyIncomplete if the client disconnects or the server stops.
        """
        while self.more and not self._piece:
            try:
                self._piece = memoryview(asyncio.run_coroutine_threadsafe(self._wait(), self._loop).result())
            except CancelledError:  # the server stops
                raise BodyCutOff from None
        size = min(len(buffer), len(self._piece))
        buffer[:size] = self._piece[:size]
        self._piece = self._piece[size:]
        return size

    async def _wait(self) -> bytes:
        self._connection.now(Phase.TRANSFER)
        chunk = await self._next()
        self._connection.now(Phase.ANSWER)
        return chunk

    async def _next(self) -> bytes:
        self._announced = False
        message = await self._receive()
        self.more = message.get("more_body", False)
        if message["type"] != "http.request":
            raise BodyCutOff
        self.received += len(message["body"])
        return bytes(message["body"])


def bytes_received(environ: dict[str, Any]) -> int:
    """Return the bytes of a request's body that have arrived, whether it was streamed or read whole."""
    stream = environ["wsgi.input"]
    if isinstance(stream, io.BufferedReader) and isinstance(stream.raw, RequestBody):
        return stream.raw.received
    return len(stream.getvalue()) if isinstance(stream, io.BytesIO) else 0
