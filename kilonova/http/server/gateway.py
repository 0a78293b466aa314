"""The gateway between the ASGI server and the services, which are WSGI applications, and a few ASGI applications.

The event loop waits for clients: it receives a request whole before a thread works on it, and sends the thread's
response. Only operations declared with `stream=True` read their body themselves, as it arrives, on threads of another
pool. A larger body than applications allow is not received whole; they see its size and refuse it.
"""

from __future__ import annotations

import io
import re
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Any

from kilonova.http.delayed_response import LATE, Late
from kilonova.http.router import Router
from kilonova.http.server import environ as environs
from kilonova.http.server.connections import Connection, Phase
from kilonova.http.server.request_body import BodyCutOff, Message, Receive, RequestBody
from kilonova.http.server.settings import ServerSettings
from kilonova.http.server.worker_pool import ClientLeft, WorkerPool
from kilonova.http.task_waits import TaskWaits

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]
Send = Callable[[Message], Awaitable[None]]
AsgiApp = Callable[[Message, Receive, Send], Awaitable[None]]

_CLOSE = (b"connection", b"close")
_READ_AT_ONCE = 256 * 1024  # bytes of an upload
_HEAVY = 0.01  # seconds of CPU time; requests that need more run apart from the others
_REMEMBERED = 1000


@dataclass(frozen=True, slots=True)
class Answer:
    """The response of a WSGI application.

    body: the first piece. rest: the other pieces, if the body is not complete. cpu: seconds of CPU time that it took.
    late: the delay that the application wants before it is sent.
    """

    status: int
    headers: list[tuple[bytes, bytes]]
    body: bytes
    rest: Iterator[bytes] | None
    cpu: float
    late: Late | None = None


class Gateway:
    """The ASGI application that the server calls.

    streamed: the operations that read their body themselves, by full path. mounted: ASGI applications by path prefix.
    waits_for_others: whether a request for a path may wait for a service that nobody here controls. Such requests have
    threads of their own, so that the others do not wait with them.
    waits: the GET requests that wait for the end of a task; None if none may.
    """

    def __init__(
        self,
        app: WsgiApp,
        settings: ServerSettings,
        streamed: Router,
        mounted: Mapping[str, AsgiApp],
        waits: TaskWaits | None = None,
        waits_for_others: Callable[[str], bool] = lambda path: False,
    ) -> None:
        self._app, self._max_body, self._waits = app, settings.max_body, waits
        self._waits_for_others = waits_for_others
        self._streamed, self._mounted = streamed, tuple((_pattern(prefix), app) for prefix, app in mounted.items())
        self._workers = WorkerPool("http", settings.workers, settings.most_workers, 0.05)
        self._heavy_workers = WorkerPool("http-heavy", settings.workers, settings.most_workers, 0.5)
        self._uploads = WorkerPool("upload", settings.uploads, settings.uploads, 0.5)
        self._waiting = WorkerPool("http-waiting", settings.waiting, settings.waiting, 0.5)
        self._heavy: OrderedDict[int, None] = OrderedDict()
        self.is_stopping: Callable[[], bool] = lambda: False

    def close(self) -> None:
        """End the threads."""
        for pool in (self._workers, self._heavy_workers, self._uploads, self._waiting):
            pool.close()

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        connection: Connection = scope["state"]["connection"]
        try:
            for prefix, app in self._mounted:
                if found := prefix.match(scope["path"]):
                    await self._call_asgi(app, connection, {**scope, "root_path": found[0]}, receive, send)
                    return
            if scope["type"] == "websocket":
                await send({"type": "websocket.close"})
            else:
                await self._call_wsgi(connection, scope, receive, send)
        except (BodyCutOff, ClientLeft):
            return
        finally:
            connection.now(Phase.REQUEST)

    async def _call_wsgi(self, connection: Connection, scope: Message, receive: Receive, send: Send) -> None:
        environ = environs.of_scope(scope)
        asked = hash((environ["REQUEST_METHOD"], environ["PATH_INFO"]))
        workers = self._heavy_workers if asked in self._heavy else self._workers
        if self._waits_for_others(environ["PATH_INFO"]):
            workers = self._waiting
        body = RequestBody(connection, receive, environ)
        if body.more and self._streamed.has(environ["REQUEST_METHOD"], environ["PATH_INFO"]):
            workers, environ["wsgi.input"] = self._uploads, io.BufferedReader(body, _READ_AT_ONCE)
        elif body.more:
            await body.take(environ, self._max_body)
        connection.now(Phase.ANSWER)
        answer = await self._answered(workers, connection, environ)
        self._note(asked, answer.cpu)
        if answer.late is not None:
            await answer.late.wait(lambda: connection.closed or self.is_stopping())
        headers = [*answer.headers, _CLOSE] if body.more else answer.headers
        await send({"type": "http.response.start", "status": answer.status, "headers": headers})
        unfinished = body.more or answer.rest is not None
        await send({"type": "http.response.body", "body": answer.body, "more_body": unfinished})
        if answer.rest is not None:
            await self._send_rest(connection, answer.rest, send)
        if body.more:
            await body.discard()
        if unfinished:
            await send({"type": "http.response.body"})

    def _answered(self, workers: WorkerPool, connection: Connection, environ: dict[str, Any]) -> Awaitable[Answer]:
        """Return the response of the WSGI application, which a thread makes. Raises ClientLeft."""
        if connection.closed:
            raise ClientLeft
        if self._waits is None or environ["REQUEST_METHOD"] != "GET":
            return workers.run(partial(_call, self._app, environ), connection)
        return self._waits.run(lambda more: workers.run(partial(_call, self._app, environ | more), connection))

    def _note(self, asked: int, cpu: float) -> None:
        """Record requests that need much CPU time, such as large lists. Next time they run apart from the others."""
        if cpu > _HEAVY:
            self._heavy[asked] = None
            if len(self._heavy) > _REMEMBERED:
                self._heavy.popitem(last=False)
        else:
            self._heavy.pop(asked, None)

    async def _send_rest(self, connection: Connection, pieces: Iterator[bytes], send: Send) -> None:
        """Send the pieces of a body. A thread makes the next one when the client has received those before it."""
        try:
            while not connection.closed and (piece := await self._workers.run(partial(next, pieces, None))) is not None:
                connection.now(Phase.TRANSFER)
                await send({"type": "http.response.body", "body": piece, "more_body": True})
        finally:
            await self._workers.run(pieces.close)  # type: ignore[attr-defined]  # it is a generator

    async def _call_asgi(
        self, app: AsgiApp, connection: Connection, scope: Message, receive: Receive, send: Send
    ) -> None:
        """Call an ASGI application. It gets the body at once, and may respond for as long as the client stays."""
        if scope["type"] == "http":
            environ = environs.of_scope(scope)
            body = RequestBody(connection, receive, environ)
            if body.more:
                if not await body.take(environ, self._max_body):
                    await _refuse_body(body, send)
                    return
                receive = _preceded({"type": "http.request", "body": environ["wsgi.input"].read()}, receive)
            send = _ending(send, connection)
        connection.now(Phase.EVENTS)
        await app(scope, receive, send)


def _pattern(prefix: str) -> re.Pattern[str]:
    """Matches the beginning of the paths below a prefix. A segment in braces stands for any segment."""
    segments = ("[^/]+" if segment.startswith("{") else re.escape(segment) for segment in prefix.split("/"))
    return re.compile("/".join(segments) + r"(?=/|\Z)")


def _call(app: WsgiApp, environ: dict[str, Any]) -> Answer:
    """Call a WSGI application on a thread, until it has returned its status and the first piece of the body."""
    began = time.thread_time()
    started: list[Any] = []
    written: list[bytes] = []

    def start_response(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Callable[[bytes], None]:
        started[:] = status, headers
        return written.append

    result, rest = app(environ, start_response), None
    if isinstance(result, list | tuple):
        written.extend(result)
    else:
        rest = _pieces(result)
        written.append(next(rest, b""))
    status, headers = started
    encoded = [(_header(name), value.encode("latin-1")) for name, value in headers]
    return Answer(int(status[:3]), encoded, b"".join(written), rest, time.thread_time() - began, environ.get(LATE))


def _pieces(result: Iterable[bytes]) -> Iterator[bytes]:
    try:
        yield from result
    finally:
        close = getattr(result, "close", None)
        if close is not None:
            close()


class _Header(bytes):
    """A header name that keeps its case. uvicorn lowers names, but scripts look for `X-Subject-Token`."""

    def lower(self) -> bytes:
        return self


@lru_cache(maxsize=256)
def _header(name: str) -> bytes:
    """Return the name as bytes. uvicorn itself needs the headers with the body's length, so these stay lower-case."""
    lower = name.lower().encode("latin-1")
    return lower if lower in (b"content-length", b"transfer-encoding", b"connection") else _Header(name, "latin-1")


def _preceded(message: Message, receive: Receive) -> Receive:
    waiting = [message]

    async def receive_next() -> Message:
        return waiting.pop() if waiting else await receive()

    return receive_next


def _ending(send: Send, connection: Connection) -> Send:
    """Wrap `send` so that it raises ClientLeft after the client has gone. That ends a stream of events."""

    async def send_next(message: Message) -> None:
        if connection.closed:
            raise ClientLeft
        await send(message)

    return send_next


async def _refuse_body(body: RequestBody, send: Send) -> None:
    text = b"The body of the request is too large.\n"
    headers = [(b"content-type", b"text/plain"), (b"content-length", str(len(text)).encode()), _CLOSE]
    await send({"type": "http.response.start", "status": 413, "headers": headers})
    await send({"type": "http.response.body", "body": text, "more_body": True})
    await body.discard()
    await send({"type": "http.response.body"})
