"""A process's HTTP server: uvicorn's event loop in its own thread, and worker threads for the applications.

The services are WSGI applications and do not depend on uvicorn; gunicorn and uWSGI can serve them too.
"""

from __future__ import annotations

import logging
import socket
import sys
import threading
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from kilonova.core.concurrency import threads
from kilonova.http.long_polling import TaskWaits
from kilonova.http.router import Router
from kilonova.http.server.settings import ServerSettings
from kilonova.http.server.sockets import BACKLOG, listen, take_systemd_sockets

if TYPE_CHECKING:
    from uvicorn.server import Server

    from kilonova.http.server.asgi_gateway import Gateway

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]
AsgiApp = Callable[[Any, Any, Any], Awaitable[None]]

_DEFAULTS = ServerSettings()
_SHUTDOWN_TIMEOUT = 5  # seconds for running requests to finish when the server stops
_SWITCH_INTERVAL = 0.0005
"""The interpreter's thread switch interval in seconds, for the whole process. A response passes through three
threads; with Python's default of 5 ms they wait too long while another request builds a large list."""


class HttpServer:
    """An HTTP server for a WSGI application. `start` binds the address; `stop` shuts down gracefully.

    sockets: already listening sockets to use instead of host and port.
    streamed: the API operations that read their request body themselves, by full path.
    mounted: ASGI applications by path prefix.

    waits: the registry of long-polling GET requests; None disables long polling.
    waits_for_others: a predicate for the paths whose requests may block on an external service (see `Gateway`).
    """

    def __init__(
        self,
        app: WsgiApp,
        host: str,
        port: int,
        settings: ServerSettings = _DEFAULTS,
        *,
        sockets: Sequence[socket.socket] = (),
        streamed: Router | None = None,
        mounted: Mapping[str, AsgiApp] | None = None,
        waits: TaskWaits | None = None,
        waits_for_others: Callable[[str], bool] = lambda path: False,
    ) -> None:
        self.app, self._host, self._port, self._settings = app, host, port, settings
        self._sockets, self._streamed, self.mounted = list(sockets), streamed or Router(()), dict(mounted or {})
        self._waits, self._waits_for_others = waits, waits_for_others
        self._server: Server | None = None
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Bind the address and start serving. Raises OSError if the address is in use or not local."""
        from kilonova.http.server.asgi_gateway import (
            Gateway,  # imported here, because processes without a port do not need it
        )

        sockets = self._sockets or take_systemd_sockets() or listen(self._host, self._port)
        for sock in sockets:
            if sock.family != socket.AF_UNIX:  # connections inherit this; a response is sent in two parts
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        gateway = Gateway(self.app, self._settings, self._streamed, self.mounted, self._waits, self._waits_for_others)
        self._server = _create_uvicorn_server(gateway, self._settings, websockets=bool(self.mounted))
        self._thread = threads.start("http", partial(_run, self._server, sockets, gateway))

    def stop(self) -> None:
        """Stop accepting connections, answer the requests that run or are arriving, and close idle connections."""
        if self._server is not None and self._thread is not None:
            self._server.should_exit = True
            self._thread.join(_SHUTDOWN_TIMEOUT + 2)
        self._server = self._thread = None


def _run(server: Server, sockets: list[socket.socket], gateway: Gateway) -> None:
    sys.setswitchinterval(_SWITCH_INTERVAL)
    gateway.is_stopping = lambda: server.should_exit
    try:
        server.run(sockets)
    except Exception as error:
        raise threads.ProcessMustEnd(reason=f"its HTTP server has failed, {type(error).__name__}: {error}") from error
    finally:
        gateway.close()


def _create_websocket_protocol(**kwargs: Any) -> Any:
    """Create the protocol object of a websocket connection, importing its module on first use."""
    from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

    return WebSocketsSansIOProtocol(**kwargs)


def _create_uvicorn_server(gateway: Gateway, settings: ServerSettings, *, websockets: bool) -> Server:
    from uvicorn.config import Config

    from kilonova.http.server.connections import Connection, ConnectionTable
    from kilonova.http.server.shutdown import GracefulServer

    logging.getLogger("uvicorn.error").setLevel(logging.ERROR)  # uvicorn warns of each malformed request
    table = ConnectionTable(settings)
    connection: Any = partial(Connection, table=table)
    websocket: Any = _create_websocket_protocol if websockets else "none"
    return GracefulServer(
        Config(
            gateway,
            loop="asyncio",
            http=connection,
            ws=websocket,
            interface="asgi3",
            lifespan="off",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            server_header=False,
            backlog=BACKLOG,
            timeout_keep_alive=settings.idle_seconds,
            timeout_graceful_shutdown=_SHUTDOWN_TIMEOUT,
            callback_notify=table.close_slow,
            timeout_notify=0,
            ws_max_size=settings.max_body,
            ws_per_message_deflate=False,
        )
    )
