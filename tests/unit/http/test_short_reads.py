"""The event loop runs short reads itself, but never waits and never runs anything else."""

import threading

import pytest
import sqlalchemy as sa

from kilonova.core.concurrency import nonblocking, run_token
from kilonova.http.operation import Op
from kilonova.http.request_pausing import Gate
from kilonova.http.router import Router
from kilonova.http.transport import SocketTransport
from kilonova.sql.engine import Database
from tests.support.waiting import wait_until
from tests.unit.http.raw_http import ask, client, listening, until_closed

ROUTER = Router((Op("GET", "/servers/{id}", lambda _: None, short=True), Op("GET", "/servers/detail", lambda _: None)))


class App:
    """Responds with the name of its thread. The server `blocked` first waits for `release`."""

    def __init__(self):
        self.release, self.is_blocked = threading.Event(), threading.Event()

    def __call__(self, environ, start_response):
        if environ["PATH_INFO"] == "/servers/blocked":
            with run_token.release():
                self.is_blocked.set()
                self.release.wait(60)
        start_response("200 OK", [("X-Thread", threading.current_thread().name)])
        return [b""]


def build_request(path):
    return f"GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode()


def is_inline(response):
    assert response.startswith(b"HTTP/1.1 200")
    return b"X-Thread: http\r\n" in response


@pytest.fixture
def app():
    return App()


@pytest.fixture
def port(app):
    run_token.enable()
    try:
        with listening(app, short=ROUTER) as port:
            yield port
    finally:
        run_token.disable()


def runs_inline(port, path="/servers/1"):
    return is_inline(ask(port, build_request(path)))


def test_only_a_short_operation_without_a_query_runs_in_the_event_loop(port):
    wait_until(lambda: runs_inline(port))  # a thread of an earlier test may hold the token for a moment
    assert [path for path in ("/servers/detail", "/servers/1?a=b", "/other") if runs_inline(port, path)] == []


def test_the_event_loop_runs_nothing_while_another_thread_works_or_without_the_token(port):
    with run_token.hold():
        assert not runs_inline(port)
    run_token.disable()
    assert not runs_inline(port)


def test_a_short_read_that_has_to_wait_moves_to_a_thread_and_stops_no_other_client(port, app):
    blocked = client(port, build_request("/servers/blocked"))
    assert app.is_blocked.wait(60)
    wait_until(lambda: runs_inline(port))
    app.release.set()
    assert not is_inline(until_closed(blocked))


def test_whatever_may_wait_ends_an_attempt(tmp_path):
    database, gate = Database(f"sqlite:///{tmp_path}/a.db"), Gate()

    def read():
        with database.read() as connection:
            return connection.execute(sa.text("SELECT 1")).scalar()

    def write():
        with database.write():
            pass

    def enter_closed_gate():
        with gate.closed(0):
            gate.enter()

    for work in (read, write, enter_closed_gate, lambda: SocketTransport().send("GET", "http://127.0.0.1:1", {}, None)):
        with pytest.raises(nonblocking.WouldBlock):
            nonblocking.attempt(work)
    read()  # opens the connection
    assert nonblocking.attempt(read) == 1
    assert database.in_use == 0
    database.dispose()
