"""The HTTP server's gateway to WSGI and ASGI applications: environ, headers, bodies and streaming."""

from __future__ import annotations

import asyncio
import io
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import pytest

from kilonova.core import json
from kilonova.http.operation import Op
from kilonova.http.router import Router
from kilonova.http.server.settings import ServerSettings
from tests.support.waiting import wait_until
from tests.unit.http.raw_http import ask, client, listening, until_closed

pytestmark = pytest.mark.integration
STREAMED = Router((Op("PUT", "/files/{id}", lambda _: None, stream=True),))
END = b"Host: x\r\nConnection: close\r\n\r\n"
CHUNKED = b"Host: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"


class App:
    """Remembers its requests; what it answers depends on the path."""

    def __init__(self) -> None:
        self.environs: list[dict[str, Any]] = []
        self.read: list[bytes] = []
        self.closed = threading.Event()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        self.environs.append(environ)
        path = environ["PATH_INFO"]
        if path == "/broken":
            raise ValueError("an application's mistake")
        if path == "/pieces":
            start_response("200 OK", [])
            return self.pieces(int(environ["QUERY_STRING"]))
        if path != "/files/refused":
            source = environ["wsgi.input"]
            while piece := source.read(1 << 20) if isinstance(source, io.BytesIO) else source.read1():
                self.read.append(piece)
        start_response("200 OK", [("Content-Length", "2"), ("X-Subject-Token", "t")])
        return [] if environ["REQUEST_METHOD"] == "HEAD" else [b"ok"]

    def pieces(self, number: int) -> Iterator[bytes]:
        try:
            for _ in range(number):
                yield b"x" * 100_000
        finally:
            self.closed.set()


@pytest.fixture
def app() -> App:
    return App()


@pytest.fixture
def port(app: App) -> Iterator[int]:
    with listening(app, ServerSettings(max_body=1000), streamed=STREAMED) as port:
        yield port


def test_the_environment_has_the_address_as_it_was_sent_and_as_it_was_meant(app: App, port: int) -> None:
    ask(port, b"GET /a%2Fb%C3%BC%FF//?q=%20a+b HTTP/1.1\r\nX-One: 1\r\nX-One: 2\r\nX_Two: 3\r\n" + END)
    environ = app.environs[0]
    assert environ["REQUEST_URI"] == "/a%2Fb%C3%BC%FF//?q=%20a+b"
    assert environ["PATH_INFO"] == b"/a/b\xc3\xbc\xff//".decode("latin-1")
    assert environ["QUERY_STRING"] == "q=%20a+b"
    assert environ["HTTP_X_ONE"] == "1, 2"
    assert "HTTP_X_TWO" not in environ
    assert (environ["REMOTE_ADDR"], environ["SERVER_NAME"], environ["SERVER_PORT"]) == (
        "127.0.0.1",
        "127.0.0.1",
        str(port),
    )
    assert environ["SERVER_PROTOCOL"] == "HTTP/1.1"
    assert environ["wsgi.url_scheme"] == "http"
    assert environ["wsgi.input_terminated"]


def test_header_names_keep_their_case_and_no_server_header_is_sent(port: int) -> None:
    answer = ask(port, b"GET / HTTP/1.1\r\n" + END)
    assert b"\r\nX-Subject-Token: t\r\n" in answer
    assert b"server:" not in answer.lower()


def test_a_head_request_has_headers_only(port: int) -> None:
    answer = ask(port, b"HEAD / HTTP/1.1\r\n" + END)
    assert answer.startswith(b"HTTP/1.1 200 OK\r\n")
    assert b"content-length: 2\r\n" in answer
    assert answer.endswith(b"\r\n\r\n")


def test_a_body_in_chunks_arrives_with_its_length(app: App, port: int) -> None:
    ask(port, b"POST / HTTP/1.1\r\n" + CHUNKED + b"3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n")
    assert app.read == [b"abcde"]
    assert app.environs[0]["CONTENT_LENGTH"] == "5"
    assert "HTTP_TRANSFER_ENCODING" not in app.environs[0]


def test_a_body_that_is_declared_too_long_is_not_read_and_the_application_can_tell(app: App, port: int) -> None:
    head = b"POST / HTTP/1.1\r\nContent-Length: 1001\r\nExpect: 100-continue\r\n"
    assert ask(port, head + END).startswith(b"HTTP/1.1 200 OK\r\n")
    assert app.read == []
    assert app.environs[0]["CONTENT_LENGTH"] == "1001"


def test_of_a_body_in_chunks_that_is_too_long_little_more_than_the_limit_is_kept(app: App, port: int) -> None:
    chunk = b"400\r\n" + b"x" * 1024 + b"\r\n"
    ask(port, b"POST / HTTP/1.1\r\n" + CHUNKED + chunk * 500 + b"0\r\n\r\n")
    assert 1000 < len(app.read[0]) < 400_000
    assert app.environs[0]["HTTP_TRANSFER_ENCODING"] == "chunked"


def test_100_continue_is_sent_only_when_the_application_reads_the_body(app: App, port: int) -> None:
    head = b"PUT /files/%s HTTP/1.1\r\nContent-Length: 5\r\nExpect: 100-continue\r\n"
    assert ask(port, head % b"refused" + END).startswith(b"HTTP/1.1 200 OK\r\n")
    waiting = client(port, head % b"1" + END)
    assert waiting.recv(100) == b"HTTP/1.1 100 Continue\r\n\r\n"
    waiting.sendall(b"hello")
    assert until_closed(waiting).startswith(b"HTTP/1.1 200 OK\r\n")
    assert app.read == [b"hello"]


def test_an_upload_is_read_while_it_comes(app: App, port: int) -> None:
    sending = client(port, b"PUT /files/1 HTTP/1.1\r\n" + CHUNKED + b"3\r\nabc\r\n")
    wait_until(lambda: app.read)
    assert app.read == [b"abc"]
    sending.sendall(b"10000\r\n" + b"x" * 65536 + b"\r\n0\r\n\r\n")
    assert until_closed(sending).endswith(b"ok")
    assert sum(map(len, app.read)) == 65539


def test_an_answer_in_pieces_is_given_up_when_its_client_leaves(app: App, port: int) -> None:
    reading = client(port, b"GET /pieces?1000 HTTP/1.1\r\n" + END)
    assert reading.recv(65536).startswith(b"HTTP/1.1 200 OK\r\n")
    assert not app.closed.is_set()
    reading.close()
    assert app.closed.wait(60)


def test_an_answer_in_pieces_arrives_whole(port: int) -> None:
    assert ask(port, b"GET /pieces?50 HTTP/1.1\r\n" + END).count(b"x") == 5_000_000


def test_an_application_that_breaks_is_a_plain_500(port: int) -> None:
    answer = ask(port, b"GET /broken HTTP/1.1\r\n" + END)
    assert answer.startswith(b"HTTP/1.1 500 ")
    assert b"mistake" not in answer


POST = b"POST / HTTP/1.1\r\nHost: x\r\n"
MALFORMED = {
    "both lengths": POST + b"Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "both lengths, the other way": POST + b"Transfer-Encoding: chunked\r\nContent-Length: 4\r\n\r\n0\r\n\r\n",
    "two lengths": POST + b"Content-Length: 4\r\nContent-Length: 5\r\n\r\nabcde",
    "a length with thousands of digits": POST + b"Content-Length: " + b"0" * 5000 + b"4\r\n\r\nabcd",
    "a signed length": POST + b"Content-Length: +4\r\n\r\nabcd",
    "a space before the colon": POST + b"Content-Length : 4\r\n\r\nabcd",
    "a bad size of a chunk": POST + b"Transfer-Encoding: chunked\r\n\r\n0x3\r\nabc\r\n0\r\n\r\n",
    "a chunk longer than it says": POST + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabcd\r\n0\r\n\r\n",
    "an unknown encoding": POST + b"Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
    "a folded header": b"GET / HTTP/1.1\r\nHost: x\r\nX-One: a\r\n b\r\n\r\n",
    "bare line feeds": b"GET / HTTP/1.1\nHost: x\n\n",
    "a bare line feed": b"GET / HTTP/1.1\r\nHost: x\nX-One: a\r\n\r\n",
    "a bare carriage return": b"GET / HTTP/1.1\r\nHost: x\rX-One: a\r\n\r\n",
    "a null character": b"GET / HTTP/1.1\r\nHost: x\r\nX-One: a\0b\r\n\r\n",
    "long headers": b"GET / HTTP/1.1\r\nHost: x\r\nX-One: " + b"a" * 70_000 + b"\r\n\r\n",
    "headers without an end": b"GET / HTTP/1.1\r\nHost: x\r\n" + b"X-One: a\r\n" * 80_000,
    "no host": b"GET / HTTP/1.1\r\n\r\n",
    "two hosts": b"GET / HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n",
    "a long address": b"GET /" + b"a" * 70_000 + b" HTTP/1.1\r\nHost: x\r\n\r\n",
}


@pytest.mark.parametrize("request_", MALFORMED.values(), ids=MALFORMED.keys())
def test_a_malformed_request_is_refused_and_what_follows_it_is_not_read(app: App, port: int, request_: bytes) -> None:
    connection = client(port)
    try:
        connection.sendall(request_ + b"GET /second HTTP/1.1\r\n" + END)
        answer = until_closed(connection)
    except ConnectionError:  # it was closed while we sent
        answer = b""
    assert answer[:13] in (b"HTTP/1.1 400 ", b"")
    assert answer.count(b"HTTP/1.1") <= 1
    assert [environ["PATH_INFO"] for environ in app.environs if environ["PATH_INFO"] != "/"] == []
    assert app.read == []


def test_pipelined_requests_are_answered_in_order_and_are_limited(app: App, port: int) -> None:
    answers = ask(port, b"GET /1 HTTP/1.1\r\nHost: x\r\n\r\nGET /2 HTTP/1.1\r\n" + END)
    assert answers.count(b"HTTP/1.1 200 OK") == 2
    assert [environ["PATH_INFO"] for environ in app.environs] == ["/1", "/2"]
    assert b"HTTP/1.1 400 " in until_closed(client(port, b"GET /3 HTTP/1.1\r\nHost: x\r\n\r\n" * 1000))


async def asgi(scope: Any, receive: Any, send: Any) -> None:
    """Answers what it is sent."""
    if scope["type"] == "websocket":
        await receive()
        await send({"type": "websocket.accept"})
        await send({"type": "websocket.send", "text": (await receive())["text"].upper()})
        return
    if scope["path"].endswith("/stream"):
        await send({"type": "http.response.start", "status": 200, "headers": []})
        while True:
            await send({"type": "http.response.body", "body": b"data: 1\n\n", "more_body": True})
            await asyncio.sleep(0.05)
    body = (await receive()).get("body", b"")
    document = json.dumps({"root": scope["root_path"], "path": scope["path"], "body": body.decode()})
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": document})


@pytest.fixture
def mixed(app: App) -> Iterator[int]:
    with listening(app, ServerSettings(max_body=1000), mounted={"/events": asgi}) as port:
        yield port


def test_an_asgi_application_answers_below_its_prefix_only(app: App, mixed: int) -> None:
    answer = ask(mixed, b"POST /events/x HTTP/1.1\r\nContent-Length: 3\r\n" + END + b"abc")
    assert b'{"root":"/events","path":"/events/x","body":"abc"}' in answer
    assert ask(mixed, b"GET /events2 HTTP/1.1\r\n" + END).endswith(b"ok")
    assert [environ["PATH_INFO"] for environ in app.environs] == ["/events2"]


def test_an_asgi_application_gets_no_body_that_is_too_long(mixed: int) -> None:
    head = b"POST /events HTTP/1.1\r\nContent-Length: 1001\r\n"
    assert ask(mixed, head + END + b"x" * 1001).startswith(b"HTTP/1.1 413 ")
    chunk = b"3e9\r\n" + b"x" * 1001 + b"\r\n0\r\n\r\n"
    assert ask(mixed, b"POST /events HTTP/1.1\r\n" + CHUNKED + chunk).startswith(b"HTTP/1.1 413 ")


def test_requests_that_wait_hold_no_worker(app: App) -> None:
    arrived, release = [], threading.Event()

    async def waits(scope: Any, receive: Any, send: Any) -> None:
        arrived.append(scope)
        while not release.is_set():
            await asyncio.sleep(0.02)
        await asgi(scope, receive, send)

    with listening(app, mounted={"/events": waits}) as port:
        waiting = [client(port, b"GET /events/wait HTTP/1.1\r\n" + END) for _ in range(100)]
        wait_until(lambda: len(arrived) == 100)
        assert ask(port, b"GET / HTTP/1.1\r\n" + END).endswith(b"ok")
        release.set()
        assert all(until_closed(one).startswith(b"HTTP/1.1 200 ") for one in waiting)


@pytest.mark.usefixtures("stop_waits_forever")
def test_a_stream_of_events_ends_with_its_client_and_with_the_server(app: App) -> None:
    with listening(app, mounted={"/events": asgi}) as port:
        streams = [client(port, b"GET /events/stream HTTP/1.1\r\n" + END) for _ in range(2)]
        for one in streams:
            received = b""
            while received.count(b"data: 1") < 2:
                received += one.recv(1000)
        streams[0].close()
    until_closed(streams[1])


def test_a_websocket_speaks_to_an_asgi_application(mixed: int) -> None:
    from websockets.exceptions import InvalidStatus
    from websockets.sync.client import connect

    with connect(f"ws://127.0.0.1:{mixed}/events/socket", proxy=None) as socket:
        socket.send("hello")
        assert socket.recv(5) == "HELLO"
    with pytest.raises(InvalidStatus, match="403"):
        connect(f"ws://127.0.0.1:{mixed}/elsewhere", proxy=None)


def test_short_requests_do_not_wait_for_those_that_take_much_work() -> None:
    finished = []

    def app(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if environ["PATH_INFO"] == "/list":
            sum(number * number for number in range(400_000))
        finished.append(environ["PATH_INFO"])
        start_response("200 OK", [("Content-Length", "2")])
        return [b"ok"]

    with listening(app) as port:
        ask(port, b"GET /list HTTP/1.1\r\n" + END)
        lists = [client(port, b"GET /list HTTP/1.1\r\n" + END) for _ in range(20)]
        assert ask(port, b"GET / HTTP/1.1\r\n" + END).endswith(b"ok")
        assert all(until_closed(one).endswith(b"ok") for one in lists)
        assert finished.index("/") < len(finished) - 1
