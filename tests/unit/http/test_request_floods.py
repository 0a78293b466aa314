"""Unauthenticated clients that send too much, never read, or disconnect do not starve other clients."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import pytest

from kilonova.http.server.settings import ServerSettings
from tests.unit.http.raw_http import ask, client, listening, until_closed

pytestmark = pytest.mark.integration
CHUNKED = b"POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n"


def get(path: str, connection: str = "close") -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: x\r\nConnection: {connection}\r\n\r\n".encode()


class App:
    """Records its requests. Answers `/slow` when it is told to, and `/large` with more than sockets hold."""

    def __init__(self) -> None:
        self.go_on, self.called = threading.Event(), threading.Semaphore(0)
        self.requests: list[dict[str, Any]] = []

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        self.requests.append(environ)
        self.called.release()
        if environ["PATH_INFO"] == "/slow":
            self.go_on.wait(30)
        size = 20_000_000 if environ["PATH_INFO"] == "/large" else 2
        start_response("200 OK", [("Content-Length", str(size))])
        return [b"k" * size]

    @property
    def paths(self) -> list[str]:
        return [environ["PATH_INFO"] for environ in self.requests]


@contextmanager
def occupied(app: App, **limits: Any) -> Iterator[Callable[..., socket.socket]]:
    """A server whose only worker is busy until `app.go_on`. Yields a function that queues a request."""
    arrived = threading.Semaphore(0)

    def note(_path: str) -> bool:
        arrived.release()
        return False

    def queue(path: str, source: str = "127.0.0.1") -> socket.socket:
        made = held.enter_context(client(port, get(path), source))
        assert arrived.acquire(timeout=60)
        return made

    settings = ServerSettings(workers=1, most_workers=1, **limits)
    with listening(app, settings, waits_for_others=note) as port, ExitStack() as held:
        held.callback(app.go_on.set)
        queue("/slow")
        assert app.called.acquire(timeout=60)
        yield queue


@pytest.mark.parametrize("piece", [b"x" * 60_000, b"x" * 60_000 + b"\r\nMore: "], ids=["one", "many"])
def test_trailers_without_end_are_refused(piece: bytes) -> None:
    with listening(App()) as port, client(port, CHUNKED + b"More: ") as sending, pytest.raises(ConnectionError):
        sending.sendall(piece * 500)


def test_a_trailer_is_no_header() -> None:
    app = App()
    with listening(app) as port:
        assert ask(port, CHUNKED + b"X-Forwarded-For: 127.0.0.9\r\n\r\n").endswith(b"kk")
    assert "HTTP_X_FORWARDED_FOR" not in app.requests[0]


def test_a_client_that_asks_ahead_and_takes_no_answers_gives_way() -> None:
    app = App()
    ahead = get("/large", "keep-alive") + get("/", "keep-alive")
    with listening(app, ServerSettings(connections=1)) as port, client(port, ahead):
        assert all(app.called.acquire(timeout=60) for _ in range(2))
        assert ask(port, get("/")).endswith(b"kk")


def test_addresses_take_turns_for_the_workers() -> None:
    app = App()
    with occupied(app) as queue:
        waiting = [*(queue("/flood") for _ in range(3)), queue("/other", "127.0.0.2")]
        app.go_on.set()
        assert all(until_closed(one).endswith(b"kk") for one in waiting)
    assert app.paths[:3] == ["/slow", "/flood", "/other"]


def test_a_request_whose_client_left_before_its_turn_is_dropped() -> None:
    app = App()
    with occupied(app) as queue:
        leaving = queue("/left")
        leaving.shutdown(socket.SHUT_WR)
        assert until_closed(leaving) == b""
        staying = queue("/stayed")
        app.go_on.set()
        assert until_closed(staying).endswith(b"kk")
    assert app.paths == ["/slow", "/stayed"]


@pytest.mark.parametrize("path", ["/healthz", "/livez", "/readyz"])
def test_health_checks_get_a_response_while_all_workers_are_blocked(path):
    with occupied(App()) as queue:
        assert until_closed(queue(path)).endswith(b"kk")


def test_queued_requests_of_one_address_do_not_keep_another_address_out() -> None:
    app = App()
    with occupied(app, connections=3) as queue:
        queue("/first")
        queue("/last")
        other = queue("/other", "127.0.0.2")
        app.go_on.set()
        assert until_closed(other).endswith(b"kk")
    assert app.paths == ["/slow", "/first", "/other"]
