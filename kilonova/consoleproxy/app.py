"""The console proxy, an ASGI application: serves the browser clients and relays websockets to guests' consoles.

A websocket may use any path, and carries its token in the query. An open connection needs no thread and little memory:
each side is read only as fast as the other side accepts the data.
"""

from __future__ import annotations

import asyncio
import logging
from asyncio import StreamReader, StreamWriter
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC
from functools import partial
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

from kilonova.compute.servers.remote_consoles import FoundConsole
from kilonova.consoleproxy import static_files, vnc_security
from kilonova.consoleproxy.guest_connection import connect
from kilonova.consoleproxy.settings import ProxySettings
from kilonova.core import clock
from kilonova.core.errors import Forbidden, KilonovaError
from kilonova.db.queries.console_tokens import ConsoleToken
from kilonova.http.server.worker_pool import WorkerPool

LOG = logging.getLogger(__name__)

Message = dict[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
ConsoleLookup = Callable[[str], FoundConsole]
"""Looks up the console for a token. Raises a KilonovaError if the token gives no access to one."""

_CHUNK_SIZE: Final = 65536  # bytes
_GREETING_SECONDS: Final = 30.0
_SUBPROTOCOL: Final = "binary"
_HTTP_SCHEMES = {"ws": "http", "wss": "https"}


class TooManyConsoles(Forbidden):
    code, message = "too_many_consoles", "Too many consoles are open."


class InvalidOrigin(Forbidden):
    code, message = "strange_origin", "The page {origin} may not open consoles."


class ConsoleProxy:
    """The ASGI application of the console proxy. find: looks up a token's console; runs in a worker thread."""

    def __init__(self, find: ConsoleLookup, settings: ProxySettings) -> None:
        self._find, self._settings = find, settings
        self._connections: Counter[str] = Counter()
        self._workers = WorkerPool("console", 2, 16, 0.5)

    def close(self) -> None:
        """Stop the worker threads."""
        self._workers.close()

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        """Serve a static file for an HTTP request, or relay a websocket until either side closes it."""
        if scope["type"] == "http":
            await _send_file(scope, send)
        else:
            await receive()  # the websocket.connect event
            await self._serve(scope, receive, send)

    async def _serve(self, scope: Message, receive: Receive, send: Send) -> None:
        limits = self._settings
        token = parse_qs(scope["query_string"].decode("latin-1")).get("token", [""])[-1]
        client = (scope.get("client") or ("",))[0]
        try:
            with (
                self._count_connection("all", limits.connections),
                self._count_connection(f"token {token}", limits.connections_per_token),
            ):
                console = await self._workers.run(partial(self._find, token))
                with self._count_connection(f"project {console.project_id}", limits.connections_per_project):
                    await self._open(console, client, scope, receive, send)
        except KilonovaError as error:
            LOG.info("Rejected console connection from %s: %s", client, error.text)
            await send({"type": "websocket.close"})  # before it is accepted, this is a response with status 403

    async def _open(self, console: FoundConsole, client: str, scope: Message, receive: Receive, send: Send) -> None:
        """Connect the websocket to the guest's console, and relay data until either side closes.

        Raises InvalidOrigin if the page's origin is not allowed, and ConsoleUnreachable if the connection fails.
        """
        token, headers = console.token, dict(scope["headers"])
        if not _is_origin_allowed(headers, token.access_url_base, self._settings.origins):
            raise InvalidOrigin(origin=headers[b"origin"].decode("latin-1"))
        security = self._settings.vnc_security if token.console_type == "novnc" else None
        reader, writer = await connect(console.address, security)
        LOG.info("%s opens the %s console of server %s", client, token.console_type, token.instance_uuid)
        try:
            subprotocol = _SUBPROTOCOL if _SUBPROTOCOL in scope["subprotocols"] else None
            await send({"type": "websocket.accept", "subprotocol": subprotocol})
            if security is None or await _greet_vnc_client(receive, send, writer):
                await _relay(receive, send, reader, writer, self._get_session_timeout(token))
            with suppress(OSError, RuntimeError):  # the user has closed it
                await send({"type": "websocket.close"})
        finally:
            writer.close()

    @contextmanager
    def _count_connection(self, key: str, limit: int) -> Iterator[None]:
        """Count a connection under `key` during the block. Raises TooManyConsoles if `limit` is reached."""
        if self._connections[key] >= limit:
            raise TooManyConsoles
        self._connections[key] += 1
        try:
            yield
        finally:
            self._connections[key] -= 1
            if not self._connections[key]:
                del self._connections[key]

    def _get_session_timeout(self, token: ConsoleToken) -> float | None:
        """Return the seconds for which a connection with this token may stay open; None for no limit."""
        if not self._settings.ends_with_token:
            return None
        return max(0.0, token.expires - clock.utcnow().replace(tzinfo=UTC).timestamp())


async def _relay(
    receive: Receive, send: Send, reader: StreamReader, writer: StreamWriter, seconds: float | None
) -> None:
    """Relay data between websocket and console until either side closes or `seconds` have passed."""
    directions = [
        asyncio.ensure_future(_forward_to_guest(receive, writer)),
        asyncio.ensure_future(_forward_to_user(reader, send)),
    ]
    try:
        await asyncio.wait(directions, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in directions:
            task.cancel()
        await asyncio.gather(*directions, return_exceptions=True)


async def _greet_vnc_client(receive: Receive, send: Send, writer: StreamWriter) -> bool:
    """Answer the client's handshake in place of the guest, and return whether it has succeeded."""

    async def read() -> bytes:
        if (message := await receive())["type"] != "websocket.receive":
            raise ConnectionResetError("the client has left")
        return _get_payload(message)

    try:
        async with asyncio.timeout(_GREETING_SECONDS):
            rest = await vnc_security.greet_client(read, lambda data: send({"type": "websocket.send", "bytes": data}))
    except OSError as error:
        LOG.info("The handshake with a VNC client failed: %s", str(error) or type(error).__name__)
        return False
    writer.write(rest)
    return True


def _get_payload(message: Message) -> bytes:
    return bytes(message.get("bytes") or (message.get("text") or "").encode())


async def _forward_to_guest(receive: Receive, writer: StreamWriter) -> None:
    while (message := await receive())["type"] == "websocket.receive":
        writer.write(_get_payload(message))
        await writer.drain()


async def _forward_to_user(reader: StreamReader, send: Send) -> None:
    while data := await reader.read(_CHUNK_SIZE):
        await send({"type": "websocket.send", "bytes": data})


async def _send_file(scope: Message, send: Send) -> None:
    path = scope["path"].removeprefix(scope.get("root_path", ""))
    file = static_files.read(path) if scope["method"] in ("GET", "HEAD") else None
    status, content = (200, file) if file else (404, static_files.File("text/plain", b"There is nothing here.\n"))
    headers = [
        (b"content-type", content.content_type.encode()),
        (b"content-length", str(len(content.body)).encode()),
        *static_files.HEADERS,
    ]
    await send({"type": "http.response.start", "status": status, "headers": headers})
    await send({"type": "http.response.body", "body": b"" if scope["method"] == "HEAD" else content.body})


def _is_origin_allowed(headers: Mapping[bytes, bytes], proxy_url: str, allowed_hosts: Collection[str]) -> bool:
    """Return whether a websocket's Origin is the proxy's own host or one of `allowed_hosts`.

    The origin must also have the scheme of the proxy's URL. Clients other than browsers send no Origin, and are
    allowed.
    """
    text = headers.get(b"origin")
    if text is None:
        return True
    try:
        origin, host = urlsplit(text.decode("latin-1")), urlsplit(f"//{headers.get(b'host', b'').decode('latin-1')}")
        scheme = urlsplit(proxy_url).scheme
        known = bool(origin.hostname) and origin.hostname in (host.hostname, *allowed_hosts)
    except ValueError:  # no valid address
        return False
    return known and origin.scheme == _HTTP_SCHEMES.get(scheme, scheme)
