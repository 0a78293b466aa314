"""The gateway from the ASGI server to the services, which are WSGI applications, and to a few ASGI applications.

Only the event loop waits for clients: it receives the whole request before a thread handles it, and it sends the
thread's response. Operations declared with `stream=True` instead read their body as it arrives, in a separate thread
pool. A body above the size limit is not received in full; the application sees its size and rejects it.
"""

from __future__ import annotations

import io
import re
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from functools import lru_cache, partial
from typing import Any

from kilonova.core.concurrency.host_waits import WaitLimit
from kilonova.core.data_classes import dataclass
from kilonova.http import monitoring_paths
from kilonova.http.delayed_response import DELAY_KEY, ResponseDelay
from kilonova.http.error_format import format_plain_error
from kilonova.http.long_polling import TaskWaits
from kilonova.http.router import Router
from kilonova.http.server import environ as environs
from kilonova.http.server.connections import Connection, Phase
from kilonova.http.server.request_body import BodyIncomplete, Message, Receive, RequestBody
from kilonova.http.server.settings import ServerSettings
from kilonova.http.server.worker_pool import ClientDisconnected, WorkerPool

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]
Send = Callable[[Message], Awaitable[None]]
AsgiApp = Callable[[Message, Receive, Send], Awaitable[None]]

_CLOSE = (b"connection", b"close")
_UPLOAD_BUFFER_SIZE = 256 * 1024  # bytes of an upload
_HEAVY_CPU_SECONDS = 0.01  # seconds of CPU time; requests that need more run in a separate pool
_MAX_HEAVY_KEYS = 1000


@dataclass(frozen=True, slots=True)
class WsgiResponse:
    """The response of a WSGI application.

    body: the first chunk.
    rest: the remaining chunks, if any.
    cpu: the CPU seconds that the request used.
    late: the delay that the application requested before the response is sent.
    """

    status: int
    headers: list[tuple[bytes, bytes]]
    body: bytes
    rest: Iterator[bytes] | None
    cpu: float
    late: ResponseDelay | None = None


class Gateway:
    """The ASGI application that dispatches requests to WSGI worker threads or to mounted ASGI applications.

    streamed: the API operations that read their request body themselves, by full path.
    mounted: ASGI applications by path prefix.
    waits: the registry of long-polling GET requests; None disables long polling.

    waits_for_others: a predicate for the paths whose requests may block on an external service. Such requests run in a
    separate thread pool, so that they do not delay the rest.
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
        self._streamed, self._mounted = (
            streamed,
            tuple((_compile_prefix(prefix), app) for prefix, app in mounted.items()),
        )
        host_waits = WaitLimit(settings.waiting_for_hosts)
        self._workers = WorkerPool("http", settings.workers, settings.most_workers, 0.05, host_waits)
        self._heavy_workers = WorkerPool("http-heavy", settings.workers, settings.most_workers, 0.5, host_waits)
        self._uploads = WorkerPool("upload", settings.uploads, settings.uploads, 0.5)
        self._waiting = WorkerPool("http-waiting", settings.waiting, settings.waiting, 0.5)
        # Otherwise a load balancer drops every process whose threads all wait for a database or for Keystone.
        self._probes = {path: WorkerPool("http-probe", 1, 4, 0.5) for path in monitoring_paths.ALL}
        self._heavy: OrderedDict[int, None] = OrderedDict()
        self.is_stopping: Callable[[], bool] = lambda: False

    def close(self) -> None:
        """Stop the threads of all worker pools."""
        for pool in (self._workers, self._heavy_workers, self._uploads, self._waiting, *self._probes.values()):
            pool.close()

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        connection: Connection = scope["state"]["connection"]
        try:
            for prefix, app in self._mounted:
                if (match := prefix.match(scope["path"])) and scope["path"] not in monitoring_paths.ALL:
                    await self._call_asgi(app, connection, {**scope, "root_path": match[0]}, receive, send)
                    return
            if scope["type"] == "websocket":
                await send({"type": "websocket.close"})
            else:
                await self._call_wsgi(connection, scope, receive, send)
        except (BodyIncomplete, ClientDisconnected):
            return
        finally:
            connection.set_phase(Phase.REQUEST)

    async def _call_wsgi(self, connection: Connection, scope: Message, receive: Receive, send: Send) -> None:
        environ = environs.from_scope(scope)
        request_key = hash((environ["REQUEST_METHOD"], environ["PATH_INFO"]))
        workers = self._heavy_workers if request_key in self._heavy else self._workers
        if self._waits_for_others(environ["PATH_INFO"]):
            workers = self._waiting
        workers = self._probes.get(environ["PATH_INFO"], workers)
        body = RequestBody(connection, receive, environ)
        if body.more and self._streamed.has(environ["REQUEST_METHOD"], environ["PATH_INFO"]):
            workers, environ["wsgi.input"] = self._uploads, io.BufferedReader(body, _UPLOAD_BUFFER_SIZE)
        elif body.more:
            await body.read_all(environ, self._max_body)
        connection.set_phase(Phase.ANSWER)
        response = await self._run_wsgi(workers, connection, environ)
        self._record_cpu_time(request_key, response.cpu)
        if response.late is not None:
            await response.late.wait(lambda: connection.closed or self.is_stopping())
        headers = [*response.headers, _CLOSE] if body.more else response.headers
        await send({"type": "http.response.start", "status": response.status, "headers": headers})
        unfinished = body.more or response.rest is not None
        await send({"type": "http.response.body", "body": response.body, "more_body": unfinished})
        if response.rest is not None:
            await self._send_rest(connection, response.rest, send)
        if body.more:
            await body.discard()
        if unfinished:
            await send({"type": "http.response.body"})

    def _run_wsgi(
        self, workers: WorkerPool, connection: Connection, environ: dict[str, Any]
    ) -> Awaitable[WsgiResponse]:
        """Run the WSGI application on a worker thread. Raises ClientDisconnected if the client has gone."""
        if connection.closed:
            raise ClientDisconnected
        if self._waits is None or environ["REQUEST_METHOD"] != "GET":
            return workers.run(partial(_call, self._app, environ), connection)
        return self._waits.run(lambda extra: workers.run(partial(_call, self._app, environ | extra), connection))

    def _record_cpu_time(self, request_key: int, cpu: float) -> None:
        """Record whether a request was CPU-heavy, such as a large list.

        Later requests with the same `request_key` then run in a separate thread pool.
        """
        if cpu > _HEAVY_CPU_SECONDS:
            self._heavy[request_key] = None
            if len(self._heavy) > _MAX_HEAVY_KEYS:
                self._heavy.popitem(last=False)
        else:
            self._heavy.pop(request_key, None)

    async def _send_rest(self, connection: Connection, chunks: Iterator[bytes], send: Send) -> None:
        """Send the remaining chunks of a body.

        A thread produces each chunk once the client has read the earlier ones.
        """
        try:
            while not connection.closed and (chunk := await self._workers.run(partial(next, chunks, None))) is not None:
                connection.set_phase(Phase.TRANSFER)
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
        finally:
            await self._workers.run(chunks.close)  # type: ignore[attr-defined]  # it is a generator

    async def _call_asgi(
        self, app: AsgiApp, connection: Connection, scope: Message, receive: Receive, send: Send
    ) -> None:
        """Call an ASGI application with the complete request body. It may respond until the client disconnects."""
        if scope["type"] == "http":
            environ = environs.from_scope(scope)
            body = RequestBody(connection, receive, environ)
            if body.more:
                if not await body.read_all(environ, self._max_body):
                    await _reject_body(body, send)
                    return
                receive = _prepend_message({"type": "http.request", "body": environ["wsgi.input"].read()}, receive)
            send = _raise_on_disconnect(send, connection)
        connection.set_phase(Phase.EVENTS)
        await app(scope, receive, send)


def _compile_prefix(prefix: str) -> re.Pattern[str]:
    """Compile a regular expression for the paths below a prefix. A segment in braces matches any segment."""
    segments = ("[^/]+" if segment.startswith("{") else re.escape(segment) for segment in prefix.split("/"))
    return re.compile("/".join(segments) + r"(?=/|\Z)")


def _call(app: WsgiApp, environ: dict[str, Any]) -> WsgiResponse:
    """Call a WSGI application on the current thread, up to its status and the first chunk of its body."""
    cpu_start = time.thread_time()
    started: list[Any] = []
    written: list[bytes] = []

    def start_response(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Callable[[bytes], None]:
        started[:] = status, headers
        return written.append

    result, rest = app(environ, start_response), None
    if isinstance(result, list | tuple):
        written.extend(result)
    else:
        rest = _iter_chunks(result)
        written.append(next(rest, b""))
    status, headers = started
    encoded = [(_encode_header_name(name), value.encode("latin-1")) for name, value in headers]
    return WsgiResponse(
        int(status[:3]), encoded, b"".join(written), rest, time.thread_time() - cpu_start, environ.get(DELAY_KEY)
    )


def _iter_chunks(result: Iterable[bytes]) -> Iterator[bytes]:
    try:
        yield from result
    finally:
        close = getattr(result, "close", None)
        if close is not None:
            close()


class _CasePreservingName(bytes):
    """A header name that preserves its case. uvicorn lowercases names, but scripts look for `X-Subject-Token`."""

    def lower(self) -> bytes:
        return self


@lru_cache(maxsize=256)
def _encode_header_name(name: str) -> bytes:
    """Encode a header name, preserving its case except for the framing headers that uvicorn itself reads."""
    lower = name.lower().encode("latin-1")
    return (
        lower
        if lower in (b"content-length", b"transfer-encoding", b"connection")
        else _CasePreservingName(name, "latin-1")
    )


def _prepend_message(message: Message, receive: Receive) -> Receive:
    waiting = [message]

    async def receive_next() -> Message:
        return waiting.pop() if waiting else await receive()

    return receive_next


def _raise_on_disconnect(send: Send, connection: Connection) -> Send:
    """Wrap `send` to raise ClientDisconnected once the client has gone, which ends an event stream."""

    async def send_next(message: Message) -> None:
        if connection.closed:
            raise ClientDisconnected
        await send(message)

    return send_next


async def _reject_body(body: RequestBody, send: Send) -> None:
    _, _, text = format_plain_error(413, "The body of the request is too large.", {})
    headers = [(b"content-type", b"application/json"), (b"content-length", str(len(text)).encode()), _CLOSE]
    await send({"type": "http.response.start", "status": 413, "headers": headers})
    await send({"type": "http.response.body", "body": text, "more_body": True})
    await body.discard()
    await send({"type": "http.response.body"})
