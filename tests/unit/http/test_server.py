"""The HTTP server's lifecycle: binding, inherited sockets and graceful shutdown."""

from __future__ import annotations

import asyncio
import http.client
import socket
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from uvicorn.server import Server

from kilonova.core import clock
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import ServerSettings
from tests.ports import free_port
from tests.support.waiting import wait_until
from tests.unit.http.raw_http import client, until_closed

pytestmark = pytest.mark.integration
REQUEST = b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbody"


class App:
    """Answers `/` at once, and `/slow` when it is told to."""

    def __init__(self) -> None:
        self.begun, self.go_on = threading.Event(), threading.Event()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if environ["PATH_INFO"] == "/slow":
            self.begun.set()
            assert self.go_on.wait(60)
        start_response("200 OK", [("Content-Length", "4")])
        return [b"done"]


@pytest.fixture
def port() -> int:
    return free_port()


@pytest.fixture
def app() -> App:
    return App()


@pytest.fixture
def server(app: App, port: int) -> Iterator[HttpServer]:
    made = HttpServer(app, "127.0.0.1", port)
    made.start()
    yield made
    made.stop()


@pytest.fixture
def connection(server: HttpServer, port: int) -> Iterator[http.client.HTTPConnection]:
    made = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    yield made
    made.close()


@pytest.mark.usefixtures("stop_waits_forever")
def test_a_connection_that_a_client_keeps_open_does_not_hold_up_the_end(
    server: HttpServer, connection: http.client.HTTPConnection
) -> None:
    connection.request("GET", "/")
    assert connection.getresponse().read() == b"done"
    server.stop()
    assert connection.sock.recv(1) == b""


@pytest.mark.usefixtures("stop_waits_forever")
def test_a_silent_client_or_half_a_request_does_not_hold_up_the_end(server: HttpServer, port: int) -> None:
    with client(port), client(port, b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n"):
        clock.sleep(0.1)
        server.stop()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))


def test_a_request_that_runs_gets_its_answer_before_the_end(
    server: HttpServer, app: App, connection: http.client.HTTPConnection
) -> None:
    connection.request("GET", "/slow")
    assert app.begun.wait(60)
    with stopping(server, connection.port):
        app.go_on.set()
        assert connection.getresponse().read() == b"done"


def is_refused(port):
    try:
        client(port).close()
    except ConnectionError:
        return True
    return False


@contextmanager
def stopping(server, port):
    """Stop a server, and run the block once it has closed its port."""
    thread = threading.Thread(target=server.stop)
    thread.start()
    wait_until(lambda: is_refused(port))
    yield
    thread.join(60)
    assert not thread.is_alive()


def assert_last_response(response):
    assert response.startswith(b"HTTP/1.1 200 ")
    assert response.endswith(b"connection: close\r\n\r\ndone")


@pytest.fixture
def patient(monkeypatch, stop_waits_forever):
    monkeypatch.setattr("kilonova.http.server.connections._LAST_REQUEST_SECONDS", 60)


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("sent", [0, 20, len(REQUEST) - 2], ids=["nothing", "headers", "body"])
def test_a_request_that_arrives_during_the_end_gets_its_answer(server, port, sent):
    connection = client(port, REQUEST[:sent])
    with stopping(server, port):
        connection.sendall(REQUEST[sent:])
        assert_last_response(until_closed(connection))


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("iterations", range(4))
def test_connections_that_a_busy_server_has_not_accepted_get_their_answers(app, port, monkeypatch, iterations):
    connections, main_loop = [], Server.main_loop

    async def connect_before_shutdown(self):
        await main_loop(self)
        connections.extend(client(port) for _ in range(5))
        for _ in range(iterations):  # asyncio takes several to set a connection up
            await asyncio.sleep(0)

    monkeypatch.setattr(Server, "main_loop", connect_before_shutdown)
    server = HttpServer(app, "127.0.0.1", port)
    server.start()
    assert until_closed(client(port, b"GET / HTTP/1.0\r\n\r\n")).endswith(b"done")
    with stopping(server, port):
        assert len(connections) == 5
        for connection in connections:
            connection.sendall(REQUEST)
            assert_last_response(until_closed(connection))


@pytest.mark.usefixtures("patient")
def test_a_tls_handshake_during_the_end_is_completed(app, port, certificate):
    serving, trusting = certificate
    server = HttpServer(app, "127.0.0.1", port, ServerSettings(tls=serving))
    server.start()
    connection = client(port)
    with stopping(server, port), trusting.wrap_socket(connection, server_hostname="localhost") as secure:
        secure.sendall(REQUEST)
        assert_last_response(until_closed(secure))


def test_the_address_is_free_afterwards_and_no_thread_is_left(server: HttpServer, app: App, port: int) -> None:
    server.stop()
    again = HttpServer(app, "127.0.0.1", port)
    again.start()
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request("GET", "/")
    assert connection.getresponse().read() == b"done"
    again.stop()
    wait_until(lambda: not any(thread.name.startswith("http") for thread in threading.enumerate()))


def test_a_port_that_is_taken_is_an_error_at_once(server: HttpServer, app: App, port: int) -> None:
    with pytest.raises(OSError, match="in use"):
        HttpServer(app, "127.0.0.1", port).start()


@pytest.mark.usefixtures("stop_waits_forever")
def test_a_name_with_several_addresses_is_served_at_each_and_stops_as_quickly(
    app: App, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    addresses = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (f"127.0.0.{last}", port)) for last in (1, 2)]
    with monkeypatch.context() as patch:
        patch.setattr(socket, "getaddrinfo", lambda *_: addresses)
        server = HttpServer(app, "twice", port)
        server.start()
    for last in (1, 2):
        connection = http.client.HTTPConnection(f"127.0.0.{last}", port, timeout=60)
        connection.request("GET", "/")
        assert connection.getresponse().read() == b"done"
    server.stop()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.2", port), timeout=1)


def test_a_socket_that_listens_already_is_served(app: App) -> None:
    given = socket.create_server(("127.0.0.1", 0))
    port = given.getsockname()[1]
    server = HttpServer(app, "elsewhere.invalid", 1, sockets=[given])
    server.start()
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request("GET", "/")
    assert connection.getresponse().read() == b"done"
    server.stop()
