"""A proxy that forwards guests' requests for 169.254.169.254 to the metadata service, like Neutron's.

A guest is identified by the network whose socket it reached and by its source address, which the bridge has verified.
Only the request's method, path and body are forwarded; all headers are ignored.
"""

from __future__ import annotations

import io
import socket
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

import httptools

from kilonova.core import clock
from kilonova.core.concurrency import run_token
from kilonova.embedded.network.dataplane import device_names
from kilonova.embedded.network.dataplane.model import Network, Port
from kilonova.embedded.network.dataplane.network_namespace import list_service_addresses
from kilonova.embedded.network.dataplane.reconciler import ReconcileResult
from kilonova.embedded.network.dataplane.tcp_server import Listeners
from kilonova.http.server.environ import from_scope
from kilonova.rootless.client import RootlessNamespace

_MAX_CONNECTIONS: Final = 8  # of one port
_MAX_REQUEST_BYTES: Final = 16 * 1024  # of a request
_TIMEOUT: Final = 15.0  # timeout for reading a request, and for sending its response
_BAD_REQUEST: Final = b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"


class _Listener(NamedTuple):
    """Identifies the metadata proxy's listening socket for one network.

    cable: the interface index of the veth to the network's namespace, which changes when the namespace is recreated.
    """

    network: str
    cable: int
    address: str


class _Request:
    """An HTTP request, filled in by the callbacks of the httptools parser."""

    def __init__(self) -> None:
        self.method, self.url, self.body, self.complete = "", b"", b"", False

    def on_url(self, part: bytes) -> None:
        self.url += b"" if self.complete else part

    def on_body(self, part: bytes) -> None:
        self.body += b"" if self.complete else part

    def on_message_complete(self) -> None:
        self.complete = True


class MetadataProxy:
    """The metadata proxy for all networks.

    app: the metadata service's WSGI application.
    sign: returns the signature of a server id for that service.
    """

    def __init__(
        self, rootless: RootlessNamespace, app: Callable[..., Iterable[bytes]], sign: Callable[[str], str]
    ) -> None:
        self._rootless, self._app, self._sign = rootless, app, sign
        self._ports: dict[tuple[str, str], Port] = {}
        self.listeners = Listeners("metadata-proxy", self._serve, self._find_port_id, _MAX_CONNECTIONS)

    def forget_former_owners(self, networks: Sequence[Network]) -> None:
        """Drop the address-to-port mappings that are no longer valid.

        Call this before the bridges change, so that an address never resolves to its previous port.
        """
        current = _map_addresses_to_ports(networks)
        self._ports = {key: port for key, port in self._ports.items() if key in current and current[key].id == port.id}

    def update(self, networks: Sequence[Network], result: ReconcileResult) -> None:
        """Open and close listeners to match the networks' namespaces, recording failures in `result`."""
        self._ports |= _map_addresses_to_ports(network for network in networks if network.id not in result.failures)
        desired = {
            _Listener(network.id, result.cables[network.id], "::" if own.version == 6 else str(own.ip))
            for network in networks
            if network.id in result.cables
            for own in list_service_addresses(network)
        }
        for listener in self.listeners.sockets.keys() - desired:
            if listener.network not in result.failures:
                self.listeners.remove(listener)
        for listener in desired - self.listeners.sockets.keys():
            with result.attempt(listener.network):
                self.listeners.add(
                    listener,
                    self._rootless.listen(
                        (listener.address, 80), netns=device_names.format_network_namespace(listener.network)
                    ),
                )

    def _find_port_id(self, listener: _Listener, peer: str) -> str | None:
        port = self._ports.get((listener.network, peer))
        return port.id if port else None

    def _serve(self, listener: _Listener, connection: socket.socket, peer: str) -> None:
        port = self._ports.get((listener.network, peer))  # before the wait, in which the address may go to another port
        request = _read(connection)
        connection.settimeout(_TIMEOUT)
        connection.sendall(self._forward(request, port, peer) if request and port else _BAD_REQUEST)

    def _forward(self, request: _Request, port: Port, peer: str) -> bytes:
        scope = {
            "method": request.method,
            "raw_path": request.url.partition(b"?")[0],
            "query_string": b"",
            "scheme": "http",
            "http_version": "1.1",
            "headers": (),
            "client": (peer, 0),
            "server": (str(device_names.SERVICE_IPV4), 80),
        }
        environ = from_scope(scope) | {
            "HTTP_X_INSTANCE_ID": port.server,
            "HTTP_X_INSTANCE_ID_SIGNATURE": self._sign(port.server),
            "HTTP_X_TENANT_ID": port.project,
            "CONTENT_LENGTH": str(len(request.body)),
            "wsgi.input": io.BytesIO(request.body),
        }
        head: list[str] = []

        def start_response(status: str, headers: list[tuple[str, str]], _error: Any = None) -> None:
            head[:] = f"HTTP/1.1 {status}", *(f"{name}: {value}" for name, value in headers), "Connection: close"

        with run_token.hold():
            body = b"".join(self._app(environ, start_response))
        return "\r\n".join((*head, "", "")).encode("latin-1") + body


def _map_addresses_to_ports(networks: Iterable[Network]) -> dict[tuple[str, str], Port]:
    return {
        (network.id, str(address)): port
        for network in networks
        for port in network.ports
        for address in (*port.addresses, port.link_local)
    }


def _read(connection: socket.socket) -> _Request | None:
    """Return the first request of a connection; None if it is malformed or too long. Raises TimeoutError."""
    request, remaining, deadline = _Request(), _MAX_REQUEST_BYTES, clock.monotonic() + _TIMEOUT
    parser = httptools.HttpRequestParser(request)
    while not request.complete:
        connection.settimeout(max(deadline - clock.monotonic(), 0.001))
        if not (data := connection.recv(remaining)):
            return None
        remaining -= len(data)
        try:
            parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            break
    request.method = parser.get_method().decode()
    return request if request.complete else None
