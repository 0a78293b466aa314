"""The console proxy, with an echo server on a Unix socket as the guest's console."""

from __future__ import annotations

import http.client
import socketserver
import threading
from collections.abc import Iterator
from datetime import UTC
from pathlib import Path

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import ClientConnection, connect

from kilonova.bus.consoles import ConsoleAddress
from kilonova.compute.servers.remote_consoles import FoundConsole
from kilonova.consoleproxy import static_files
from kilonova.consoleproxy.app import ConsoleProxy
from kilonova.consoleproxy.settings import ProxySettings
from kilonova.core import clock
from kilonova.core.errors import NotFound
from kilonova.db.queries.console_tokens import ConsoleToken
from tests.support.waiting import wait_until
from tests.unit.http.raw_http import listening

pytestmark = pytest.mark.integration


class Echo(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        while data := self.request.recv(65536):
            self.request.sendall(data)


@pytest.fixture
def console(tmp_path: Path) -> Iterator[ConsoleAddress]:
    path = str(tmp_path / "console")
    with socketserver.ThreadingUnixStreamServer(path, Echo) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield ConsoleAddress(path)
        server.shutdown()


@pytest.fixture
def port(console: ConsoleAddress, tmp_path: Path) -> Iterator[int]:
    """The port of a proxy that closes consoles when their tokens expire: `brief` does so after a second."""

    def find(token: str) -> FoundConsole:
        if token not in ("long", "other", "brief", "gone"):
            raise NotFound
        address = ConsoleAddress(str(tmp_path / "nothing")) if token == "gone" else console
        expires = int(clock.utcnow().replace(tzinfo=UTC).timestamp()) + (1 if token == "brief" else 600)
        row = ConsoleToken("", "serial", "", 0, None, None, "", "http://127.0.0.1/", expires)
        return FoundConsole(row, token, address)

    proxy = ConsoleProxy(find, ProxySettings(connections=3, connections_per_project=2, ends_with_token=True))
    with listening(lambda _environ, _start: [], mounted={"": proxy}) as found:
        yield found
    proxy.close()


def websocket(port: int, token: str) -> ClientConnection:
    return connect(f"ws://127.0.0.1:{port}/?token={token}", proxy=None, max_size=None)


def test_data_of_any_size_passes_in_both_directions(port: int) -> None:
    with websocket(port, "long") as console:
        sent = bytes(range(256)) * 400
        for _ in range(20):
            console.send(sent)
        received = b""
        while len(received) < 20 * len(sent):
            received += console.recv(timeout=60)
        assert received == 20 * sent


def test_a_connection_can_end_with_its_token(port: int) -> None:
    with websocket(port, "brief") as console, pytest.raises(ConnectionClosed):
        console.recv(timeout=60)


@pytest.mark.parametrize("token", ["", "unknown", "gone"])
def test_nobody_learns_why_there_is_no_console(port: int, token: str) -> None:
    with pytest.raises(InvalidStatus) as refusal:
        websocket(port, token)
    assert (refusal.value.response.status_code, refusal.value.response.body) == (403, b"")


def opens(port: int, token: str) -> bool:
    """Whether there is a place for one more connection."""
    try:
        websocket(port, token).close()
    except InvalidStatus:
        return False
    return True


def test_the_number_of_open_consoles_is_limited(port: int) -> None:
    with websocket(port, "long"), websocket(port, "long"):
        with pytest.raises(InvalidStatus):  # the third of a project
            websocket(port, "long")
        with websocket(port, "other"), pytest.raises(InvalidStatus):  # the fourth of all
            websocket(port, "brief")
    wait_until(lambda: opens(port, "long"))


@pytest.mark.parametrize(
    ("method", "path", "status", "kind"),
    [
        ("GET", "/", 200, "text/html"),
        ("GET", "/vnc_auto.html?path=x", 200, "text/html"),
        ("HEAD", "/vendor/novnc/core/rfb.js", 200, "text/javascript"),
        ("GET", "/vendor/novnc/AUTHORS", 404, "text/plain"),
        ("GET", "/../app.py", 404, "text/plain"),
        ("POST", "/", 404, "text/plain"),
    ],
)
def test_only_pages_and_their_programs_are_served(port: int, method: str, path: str, status: int, kind: str) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request(method, path)
    answer = connection.getresponse()
    assert (answer.status, str(answer.getheader("content-type")).partition(";")[0]) == (status, kind)
    assert answer.getheader("referrer-policy") == "no-referrer"
    assert bool(answer.read()) == (method != "HEAD")
    connection.close()


def test_every_file_that_a_page_names_is_there() -> None:
    for page in ("vnc.html", "serial.html", "spice.html", "index.html"):
        found = static_files.read(f"/{page}")
        assert found is not None
        for part in found.body.decode().split('"'):
            if part.endswith((".js", ".css")):
                assert static_files.read(f"/{part}") is not None, f"{page} names {part}"
