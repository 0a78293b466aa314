"""Connection limits of the HTTP server, and which connection it closes when a limit is reached."""

from __future__ import annotations

import socket
import ssl
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import pytest

from kilonova.core import clock
from kilonova.http.server.settings import ServerSettings
from tests.unit.http.raw_http import ask, client, listening, until_closed

pytestmark = pytest.mark.integration
GET = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"
END = b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"


class App:
    """A WSGI application: `/` responds at once, `/slow` when released, `/large` overflows socket buffers."""

    def __init__(self) -> None:
        self.begun, self.go_on = threading.Semaphore(0), threading.Event()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if environ["PATH_INFO"] == "/slow":
            self.begun.release()
            self.go_on.wait(60)
        size = 50_000_000 if environ["PATH_INFO"] == "/large" else 2
        start_response("200 OK", [("Content-Length", str(size))])
        return [b"k" * size]


@pytest.fixture
def app() -> Iterator[App]:
    made = App()
    yield made
    made.go_on.set()


def is_open(connection: socket.socket) -> bool:
    """Whether the server has left a connection open that it has sent nothing on."""
    connection.settimeout(0.3)
    try:
        return connection.recv(1) != b""
    except TimeoutError:
        return True
    except ConnectionError:
        return False


def test_without_room_the_connection_that_has_waited_longest_gives_way(app: App) -> None:
    with listening(app, ServerSettings(connections=3)) as port:
        crowd = []
        for _ in range(4):
            crowd.append(client(port))
            clock.sleep(0.02)
        assert [is_open(one) for one in crowd] == [False, True, True, True]
        assert ask(port, END).endswith(b"kk")


def test_whoever_is_being_answered_does_not_give_way(app: App) -> None:
    with listening(app, ServerSettings(connections=2)) as port:
        working = [client(port, END.replace(b" /", b" /slow", 1)) for _ in range(2)]
        for _ in working:
            assert app.begun.acquire(timeout=60)
        assert not is_open(client(port))
        app.go_on.set()
        assert all(until_closed(one).endswith(b"kk") for one in working)
        assert ask(port, END).endswith(b"kk")


def test_one_address_cannot_take_the_room_of_others(app: App) -> None:
    with listening(app, ServerSettings(connections=10, connections_per_address=2)) as port:
        other = client(port, source="127.0.0.2")
        clock.sleep(0.02)
        crowd = []
        for _ in range(3):
            crowd.append(client(port))
            clock.sleep(0.02)
        assert is_open(other)
        assert [is_open(one) for one in crowd] == [False, True, True]


def test_an_answer_that_nobody_takes_is_given_up(app: App) -> None:
    with listening(app, ServerSettings(transfer_seconds=1)) as port:
        reading = client(port, GET.replace(b" /", b" /large", 1))
        assert reading.recv(10)
        clock.sleep(3.5)
        assert len(until_closed(reading)) < 50_000_000


def test_a_client_that_reads_at_its_own_pace_gets_everything(app: App) -> None:
    with listening(app, ServerSettings(transfer_seconds=10)) as port:
        reading = client(port, END.replace(b" /", b" /large", 1))
        received = 0
        while piece := reading.recv(1 << 21):
            received += len(piece)
            clock.sleep(0.05)
        assert received > 50_000_000


@pytest.mark.usefixtures("stop_waits_forever")
def test_with_tls_clients_that_say_nothing_give_way_too(
    app: App, certificate: tuple[ssl.SSLContext, ssl.SSLContext]
) -> None:
    serving, trusting = certificate
    with listening(app, ServerSettings(connections=3, tls=serving)) as port:
        crowd = [client(port) for _ in range(5)]
        for _ in range(2):
            with trusting.wrap_socket(client(port), server_hostname="localhost") as secure:
                secure.sendall(END)
                assert until_closed(secure).endswith(b"kk")
        crowd.append(client(port, GET))  # no TLS
