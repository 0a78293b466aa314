"""HTTP client transports: call a service's WSGI application in this process, or connect over a socket.

Clients see only their protocol, `clients.rest.Transport`; `kilonova.wiring` chooses the transport.
"""

from __future__ import annotations

import io
import logging
import queue
import re
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache, cached_property, lru_cache
from typing import Any
from urllib.parse import unquote_to_bytes, urlsplit

from kilonova.clients.rest import Body, Transport, TransportError
from kilonova.core import lazy_imports, tcp
from kilonova.core.context import preserved
from kilonova.http.client_address import IN_PROCESS
from kilonova.http.server.environ import ErrorLogStream
from kilonova.http.spans import traced
from kilonova.sql import deadlocks
from kilonova.sql.open_transaction import in_transaction

with lazy_imports.postpone():
    import urllib3

LOG = logging.getLogger(__name__)

WsgiApp = Any  # (environ, start_response) -> Iterable[bytes]
RawResponse = tuple[int, dict[str, str], bytes]
StreamedResponse = tuple[int, dict[str, str], Iterator[bytes]]

_MAX_SPOOL_MEMORY = 1 << 20  # bytes of an upload kept in memory, as an HTTP server would
_NO_INPUT = b""
_MAX_ORIGINS = 16  # for which a transport keeps connections
_PEER_TIMEOUT = 20  # seconds without an acknowledgement; a download should survive a shorter gap
_ORIGIN = re.compile(r"(?:\w+://)?[^/?#]*")


def _before_call(method: str) -> None:
    if in_transaction():
        raise RuntimeError("A remote call inside a database transaction would hold its locks for the call's time.")
    if method not in ("GET", "HEAD"):
        deadlocks.note_effect()


class WsgiTransport:
    """A transport that calls a WSGI application in this process, like a request from 127.0.0.1.

    The caller's request context is restored afterwards. An exception in the application becomes a TransportError, like
    a broken connection. The URL's host does not select the application, but is passed to it in the Host header.
    """

    def __init__(self, app: WsgiApp) -> None:
        self.app = app

    def send(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> RawResponse:
        status, response_headers, chunks = self.open(method, url, headers, body)
        return status, response_headers, b"".join(chunks)

    @traced
    def open(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> StreamedResponse:
        _before_call(method)
        environ = _build_environ(method, url, headers, body)
        started: list[Any] = []
        written: list[bytes] = []

        def start_response(status: str, fields: list[tuple[str, str]], exc_info: Any = None) -> Any:
            started[:] = (status, fields)
            return written.append

        with preserved():
            try:
                result = self.app(environ, start_response)
                chunks = _iter_body(result, written, started)
            except Exception as error:
                LOG.exception("The application broke on %s %s", method, url)
                raise TransportError(f"{type(error).__name__} in the application") from error
        status, fields = started
        return int(status[:3]), _normalize_headers(fields), chunks


def _iter_body(result: Iterable[bytes], written: list[bytes], started: list[Any]) -> Iterator[bytes]:
    """Return an iterator over the chunks of a WSGI response body.

    A list or tuple is used as it is. Any other iterable is advanced once so that the response starts, and is closed
    after it has been read.
    """
    if started and isinstance(result, (list, tuple)):
        return iter([*written, *result])
    iterator = iter(result)
    first = next(iterator, b"")
    if not started:
        raise RuntimeError("The application did not start a response.")
    return _iter_and_close(result, iterator, [*written, first])


def _iter_and_close(result: Any, iterator: Iterator[bytes], before: list[bytes]) -> Iterator[bytes]:
    try:
        yield from before
        yield from iterator
    finally:
        close = getattr(result, "close", None)
        if close is not None:
            close()


def _normalize_headers(fields: Iterable[tuple[str, str]]) -> dict[str, str]:
    headers: dict[str, str] = {}
    for name, value in fields:
        key = name.lower()
        headers[key] = f"{headers[key]}, {value}" if key in headers else value
    return headers


def _build_environ(method: str, url: str, headers: Mapping[str, str], body: Body) -> dict[str, Any]:
    parts = urlsplit(url)
    path = parts.path or "/"
    scheme = parts.scheme or "http"
    environ: dict[str, Any] = {
        "REQUEST_METHOD": method,
        "SCRIPT_NAME": "",
        "PATH_INFO": unquote_to_bytes(path).decode("latin-1") if "%" in path else path,
        "QUERY_STRING": parts.query,
        "REQUEST_URI": f"{path}?{parts.query}" if parts.query else path,
        "SERVER_NAME": parts.hostname or "localhost",
        "SERVER_PORT": str(parts.port or (443 if scheme == "https" else 80)),
        "SERVER_PROTOCOL": "HTTP/1.1",
        "REMOTE_ADDR": "127.0.0.1",
        IN_PROCESS: True,
        "HTTP_HOST": parts.netloc,
        "wsgi.version": (1, 0),
        "wsgi.url_scheme": scheme,
        "wsgi.errors": ErrorLogStream(),
        "wsgi.multithread": True,
        "wsgi.multiprocess": False,
        "wsgi.run_once": False,
        "wsgi.input_terminated": True,
    }
    for name, value in headers.items():
        environ["HTTP_" + name.upper().replace("-", "_")] = value
    content_type = environ.pop("HTTP_CONTENT_TYPE", None)
    environ.pop("HTTP_CONTENT_LENGTH", None)
    environ.pop("HTTP_TRANSFER_ENCODING", None)
    if content_type is not None:
        environ["CONTENT_TYPE"] = content_type
    length, environ["wsgi.input"] = _build_input(body)
    if length is not None:
        environ["CONTENT_LENGTH"] = str(length)
    return environ


def _build_input(body: Body) -> tuple[int | None, Any]:
    if body is None:
        return None, io.BytesIO(_NO_INPUT)
    if isinstance(body, (bytes, bytearray)):
        return len(body), io.BytesIO(body)
    spool = tempfile.SpooledTemporaryFile(max_size=_MAX_SPOOL_MEMORY)  # noqa: SIM115  the application reads it after this frame
    length = 0
    for chunk in body:
        length += len(chunk)
        spool.write(chunk)
    spool.seek(0)
    return length, spool


@cache
def _get_retry_class() -> Any:
    class Retry(urllib3.Retry):
        """Closes a pool's idle connections when one of them fails, because they lead to the same peer."""

        def increment(self, *arguments: Any, **options: Any) -> Any:
            if options.get("error") is not None:
                _close_idle(options["_pool"].pool)
            return super().increment(*arguments, **options)

    return Retry


def _close_idle(idle: queue.LifoQueue[Any] | None) -> None:
    """Close the connections in a pool's queue. They connect again at their next use."""
    if idle is not None:
        with idle.mutex:
            for connection in filter(None, idle.queue):
                with suppress(OSError):
                    connection.close()


class SocketTransport:
    """A transport that sends HTTP over pooled urllib3 connections. It does not follow redirects.

    Failed connection attempts are retried. A GET is retried once if its connection breaks, which can happen to pooled
    connections at any time. Other methods are not retried, because they may already have taken effect.

    timeout: seconds for each read.
    connect_timeout: seconds for connecting; by default `timeout`, but at most 10.
    cafile, certfile, keyfile, insecure: like the options of the same name in every client's configuration group.
    also_system: trust the system's CAs as well as those of `cafile`.
    """

    def __init__(
        self,
        *,
        timeout: float = 60.0,
        connect_timeout: float | None = None,
        connect_retries: int = 2,
        pool_size: int = 16,
        cafile: str | None = None,
        certfile: str | None = None,
        keyfile: str | None = None,
        insecure: bool = False,
        also_system: bool = False,
    ) -> None:
        self._timeout, self._connect_timeout = timeout, connect_timeout or min(timeout, 10.0)
        self._connect_retries, self._pool_size = connect_retries, pool_size
        self._tls: dict[str, Any] = {
            "cert_reqs": "CERT_NONE" if insecure else "CERT_REQUIRED",
            "ca_certs": cafile,
            "cert_file": certfile,
            "key_file": keyfile,
        }
        if also_system and not insecure:
            self._tls["ssl_context"] = context = urllib3.util.create_urllib3_context()
            context.load_default_certs()

    @property
    def _failures(self) -> tuple[type[Exception], ...]:
        return urllib3.exceptions.HTTPError, OSError

    @cached_property
    def _get_pool(self) -> Callable[[str], Any]:
        """The function that returns the pool of an origin. An all-in-one process may never need one."""
        pools = urllib3.PoolManager(
            num_pools=_MAX_ORIGINS,
            maxsize=self._pool_size,
            timeout=urllib3.Timeout(connect=self._connect_timeout, read=self._timeout),
            socket_options=[
                *urllib3.connection.HTTPConnection.default_socket_options,
                *tcp.list_keepalive_options(_PEER_TIMEOUT),
            ],
            retries=_get_retry_class()(
                total=None,
                connect=self._connect_retries,
                read=1,
                redirect=0,
                status=0,
                other=0,
                backoff_factor=0.2,
                allowed_methods=("GET", "HEAD"),
                raise_on_redirect=False,
                raise_on_status=False,
            ),
            **self._tls,
        )
        return lru_cache(maxsize=_MAX_ORIGINS)(pools.connection_from_url)

    def _request(self, method: str, url: str, headers: Mapping[str, str], body: Body, *, preload: bool) -> Any:
        """Send a request through the pool of its origin. The pool manager would parse the URL several times."""
        target = _ORIGIN.sub("", url, count=1)
        return self._get_pool(url.removesuffix(target)).urlopen(
            method,
            target if target.startswith("/") else f"/{target}",
            body,
            headers,
            redirect=False,
            assert_same_host=False,
            preload_content=preload,
        )

    @traced
    def send(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> RawResponse:
        _before_call(method)
        try:
            response = self._request(method, url, headers, body, preload=True)
            return response.status, _normalize_headers(response.headers.iteritems()), response.data
        except self._failures as error:
            raise TransportError(str(error)) from error

    @traced
    def open(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> StreamedResponse:
        _before_call(method)
        try:
            response = self._request(method, url, headers, body, preload=False)
        except self._failures as error:
            raise TransportError(str(error)) from error
        return response.status, _normalize_headers(response.headers.iteritems()), self._read(response)

    def _read(self, response: Any) -> Iterator[bytes]:
        try:
            yield from response.stream(1 << 16)
        except self._failures as error:
            raise TransportError(str(error)) from error
        finally:
            response.close()  # if the body was not read to its end, the connection cannot carry another request
            response.release_conn()


def create_socket_transport(options: Any, other_cafile: str | None = None) -> SocketTransport:
    """Create a socket transport from the timeout and TLS options of a client group, such as `conf.neutron`.

    other_cafile: CAs to trust beside the system's, unless the group sets `cafile`.
    """
    falls_back = options.cafile is None and bool(other_cafile)
    return SocketTransport(
        timeout=options.timeout or 60.0,
        cafile=other_cafile if falls_back else options.cafile,
        also_system=falls_back,
        certfile=options.certfile,
        keyfile=options.keyfile,
        insecure=options.insecure,
    )


class RoutedTransport:
    """A transport that handles URLs with a local prefix in this process, and sends the others over a socket."""

    def __init__(self, local: Mapping[str, Transport], remote: Transport | None) -> None:
        self._local = tuple(sorted(((key.rstrip("/"), value) for key, value in local.items()), key=_sort_longest_first))
        self._remote = remote

    def _choose(self, url: str) -> Transport:
        for prefix, transport in self._local:
            if url.startswith(prefix) and url[len(prefix) : len(prefix) + 1] in ("", "/", "?"):
                return transport
        if self._remote is None:
            raise TransportError("the address is not one of this process, and it is set up to call no other")
        return self._remote

    def send(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> RawResponse:
        return self._choose(url).send(method, url, headers, body)

    def open(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> StreamedResponse:
        return self._choose(url).open(method, url, headers, body)


def _sort_longest_first(row: tuple[str, Transport]) -> tuple[int, str]:
    return (-len(row[0]), row[0])
