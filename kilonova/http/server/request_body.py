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
"""Bytes and seconds of a refused body that are still read, since some clients read no response before they sent it."""


class BodyCutOff(Invalid):
    """The client closed the connection in the middle of a body, or was too slow."""

    code, message = "body_cut_off", "The request ended before its body was complete."


class RequestBody(io.RawIOBase):
    """A request's body: the event loop reads it whole (`take`), or a thread reads it as a file while it arrives.

    more: whether a part has not been received yet. received: the number of bytes so far.
    """

    def __init__(self, connection: Connection, receive: Receive, environ: dict[str, Any]) -> None:
        self._connection, self._receive = connection, receive
        self._loop = asyncio.get_running_loop()
        self._piece = memoryview(b"")
        self.received = 0
        self._announced = "HTTP_EXPECT" in environ  # the client waits for `100 Continue`
        self.more = environ.get("CONTENT_LENGTH", "0") != "0" or "HTTP_TRANSFER_ENCODING" in environ

    async def take(self, environ: dict[str, Any], most: int) -> bool:
        """Read the body into the environment, and return whether it has at most `most` bytes. Raises BodyCutOff.

        A body whose Content-Length is larger is not read, and one without a length only up to the limit. Then the
        environment tells the application enough to refuse it.
        """
        if int(environ.get("CONTENT_LENGTH", 0)) > most:
            return False
        taken = bytearray()
        while self.more and len(taken) <= most:
            taken += await self._next()
        environ["wsgi.input"] = io.BytesIO(taken)
        if not self.more:
            environ["CONTENT_LENGTH"] = str(len(taken))
            environ.pop("HTTP_TRANSFER_ENCODING", None)
        return len(taken) <= most

    async def discard(self) -> None:
        """Read and drop a part of a refused body."""
        left = 0 if self._announced else _DISCARDED
        with suppress(TimeoutError, BodyCutOff):
            async with asyncio.timeout(_DISCARDED_WITHIN):
                while self.more and left > 0:
                    left -= len(await self._next())

    def readable(self) -> bool:
        """True: the body is a readable file."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Called on a thread: wait for bytes of the body, and return their number; 0 at its end. Raises BodyCutOff."""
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
        piece = await self._next()
        self._connection.now(Phase.ANSWER)
        return piece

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
