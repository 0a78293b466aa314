"""Consoles of servers through the proxy of a whole cloud, as programs use them. Browsers are in tests/suites."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import ClientConnection, connect

from kilonova.virt.simulated.screen import HEIGHT, WIDTH
from tests.support.cloud import start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot, delete, open_console, token_of, wait_for_status

pytestmark = pytest.mark.integration
CONFIG = """
[console]
max_connections_per_token = 2
allowed_origins = dashboard.example
"""


@pytest.fixture(scope="module")
def demo(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ComputeClient]:
    """A member of a cloud that listens on its port."""
    with start_cloud(tmp_path_factory.mktemp("cloud"), listen=True, config=CONFIG) as cloud:
        yield cloud.demo


@pytest.fixture(scope="module")
def server(demo: ComputeClient) -> dict[str, Any]:
    return boot(demo, name="web")


def websocket(url: str, **more: Any) -> ClientConnection:
    """A connection to the console at an address, as its page makes it."""
    address = f"ws://{url.split('/')[2]}/console/?token={token_of(url)}"
    return connect(address, subprotocols=["binary"], proxy=None, **more)


def read(connection: ClientConnection, until: str) -> str:
    """Read from the connection until the given text arrives, and return everything read."""
    text = ""
    while until not in text:
        data = connection.recv(timeout=60)
        text += data.decode() if isinstance(data, bytes) else data
    return text


def status(url: str, **more: Any) -> int:
    """The status with which a console is refused."""
    with pytest.raises(InvalidStatus) as refusal:
        websocket(url, **more)
    return refusal.value.response.status_code


def test_a_serial_console_answers_what_is_typed(demo: ComputeClient, server: dict[str, Any]) -> None:
    with websocket(open_console(demo, server, "serial", "serial")) as console:
        assert "web login: " in read(console, "$ ")
        console.send(b"hostnam")
        console.send("ee\x7f\r")
        assert read(console, "\r\nweb\r\n$ ")


def test_a_vnc_console_has_a_screen(demo: ComputeClient, server: dict[str, Any]) -> None:
    with websocket(open_console(demo, server, "vnc", "novnc")) as console:
        console.send(console.recv(timeout=60))
        for expected in (b"\1\1", bytes(4)):
            assert console.recv(timeout=60) == expected
            console.send(b"\1")
        assert struct.unpack(">HH", console.recv(timeout=60)[:4]) == (WIDTH, HEIGHT)


def test_a_wrong_token_is_refused(demo: ComputeClient, server: dict[str, Any]) -> None:
    url = open_console(demo, server, "serial", "serial")
    assert status(url.replace("token=", "token=bad")) == 403


@pytest.mark.parametrize(
    ("origin", "allowed"),
    [
        ("http://127.0.0.1:1", True),
        ("http://dashboard.example", True),
        ("https://dashboard.example", False),
        ("http://elsewhere.example", False),
        ("null", False),
        ("http://[", False),
    ],
)
def test_only_known_pages_may_use_a_token(
    demo: ComputeClient, server: dict[str, Any], origin: str, allowed: bool
) -> None:
    url = open_console(demo, server, "serial", "serial")
    if allowed:
        websocket(url, origin=origin).close()
    else:
        assert status(url, origin=origin) == 403


def test_a_token_has_few_connections_at_the_same_time(demo: ComputeClient, server: dict[str, Any]) -> None:
    url = open_console(demo, server, "serial", "serial")
    with ExitStack() as stack:
        for _ in range(2):
            read(stack.enter_context(websocket(url)), "$ ")
        assert status(url) == 403


def test_a_connection_ends_with_the_server(demo: ComputeClient) -> None:
    server = boot(demo)
    url = open_console(demo, server, "serial", "serial")
    with websocket(url) as console:
        read(console, "$ ")
        delete(demo, server["id"])
        with pytest.raises(ConnectionClosed):
            console.recv(timeout=60)
    assert status(url) == 403


def test_a_guest_that_is_shut_down_at_its_console_is_off(demo: ComputeClient) -> None:
    server = boot(demo)
    with websocket(open_console(demo, server, "serial", "serial")) as console:
        console.send("poweroff\r")
        wait_for_status(demo, server["id"], "SHUTOFF")
    delete(demo, server["id"])
