"""Slow and unauthenticated clients do not keep an ordinary user from working.

KILONOVA_TEST_ATTACK_SECONDS says how long each attack lasts (`make attacks` sets it).
"""

from __future__ import annotations

import resource
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from kilonova.core import clock
from tests.attacks.cloud import SECONDS, Cloud, User, running

pytestmark = pytest.mark.full

CROWD = 1200
"""Connections: more than a server lets in at the same time."""
MIB = 1024 * 1024


@pytest.fixture(autouse=True)
def many_files() -> None:
    """A crowd of clients takes as many files as the system allows."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if most < CROWD + 200:
        pytest.skip(f"a process may open only {most} files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    with running(tmp_path_factory.mktemp("front")) as cloud:
        yield cloud


def connect(cloud: Cloud, held: ExitStack, head: bytes) -> socket.socket:
    """A connection on which this much was sent."""
    made = held.enter_context(socket.create_connection((cloud.host, cloud.port), timeout=5))
    made.sendall(head)
    return made


HEADS = {
    "silence": (b"", b""),
    "headers": (b"GET / HTTP/1.1\r\nHost: x\r\n", b"X-More: 1\r\n"),
    "body": (b"POST /identity/v3/auth/tokens HTTP/1.1\r\nHost: x\r\nContent-Length: 9999\r\n\r\n", b"x"),
}


@pytest.mark.parametrize(("head", "more"), HEADS.values(), ids=HEADS.keys())
def test_a_crowd_that_is_slow_to_ask_keeps_nobody_out(shared: Cloud, head: bytes, more: bytes) -> None:
    with ExitStack() as held:
        crowd = [connect(shared, held, head) for _ in range(CROWD)]
        with User(shared) as user:
            until = clock.monotonic() + SECONDS
            while clock.monotonic() < until:
                for one in crowd:
                    with suppress(OSError):  # it was closed in favour of somebody else
                        one.sendall(more)
                clock.sleep(0.2)
        user.is_served()


ENDLESS = {
    "in chunks": b"Transfer-Encoding: chunked\r\n\r\n",
    "of a declared length": b"Content-Length: 60000000000\r\n\r\n",
}


@pytest.mark.parametrize("head", ENDLESS.values(), ids=ENDLESS.keys())
@pytest.mark.parametrize("path", ["/identity/v3/auth/tokens", f"/image/v2/images/{'0' * 32}/file"])
def test_bodies_without_end_take_no_room_on_the_disk(shared: Cloud, path: str, head: bytes) -> None:
    method = "PUT" if path.endswith("file") else "POST"
    chunk = b"x" * 65536
    piece = b"10000\r\n" + chunk + b"\r\n" if b"chunked" in head else chunk
    until = clock.monotonic() + SECONDS

    def send(_: int) -> int:
        """Send again and again; the most that was on disk meanwhile."""
        most = 0
        while clock.monotonic() < until:
            with ExitStack() as held, suppress(OSError):
                sending = connect(shared, held, f"{method} {path} HTTP/1.1\r\nHost: x\r\n".encode() + head)
                while clock.monotonic() < until:
                    sending.sendall(piece)
                    most = max(most, shared.unnamed_bytes())
        return most

    with User(shared) as user, ThreadPoolExecutor(8) as strangers:
        assert max(strangers.map(send, range(8))) < MIB
    user.is_served()


@pytest.fixture(scope="module")
def image(shared: Cloud) -> str:
    """The path of an image's 64 MiB."""
    wanted = {"name": "large", "disk_format": "raw", "container_format": "bare"}
    path = f"/image/v2/images/{shared.call('POST', '/image/v2/images', wanted)['id']}/file"
    shared.call("PUT", path, bytes(64 * MIB), "application/octet-stream")
    return path


def test_slow_readers_of_a_large_image_hold_nobody_up(shared: Cloud, image: str) -> None:
    head = f"GET {image} HTTP/1.1\r\nHost: x\r\nX-Auth-Token: {shared.token}\r\n\r\n".encode()
    with ExitStack() as held:
        readers = [connect(shared, held, head) for _ in range(16)]
        with User(shared) as user:
            until = clock.monotonic() + SECONDS
            while clock.monotonic() < until:
                assert all(reader.recv(300) for reader in readers)
                clock.sleep(0.1)
        user.is_served()


def test_slow_uploads_hold_nobody_up_and_go_straight_to_the_images_files(shared: Cloud) -> None:
    with ExitStack() as held:
        senders = []
        for _ in range(16):
            wanted = {"disk_format": "raw", "container_format": "bare"}
            made = shared.call("POST", "/image/v2/images", wanted)["id"]
            senders.append(
                connect(
                    shared,
                    held,
                    (
                        f"PUT /image/v2/images/{made}/file HTTP/1.1\r\nHost: x\r\nX-Auth-Token: {shared.token}\r\n"
                        "Content-Type: application/octet-stream\r\nContent-Length: 64000000\r\n\r\n"
                    ).encode(),
                )
            )
        with User(shared) as user:
            until = clock.monotonic() + SECONDS
            while clock.monotonic() < until:
                for sender in senders:
                    sender.sendall(bytes(100_000))
                clock.sleep(0.1)
            assert shared.unnamed_bytes() < MIB
        user.is_served()


def test_clients_that_take_too_long_are_left(tmp_path: Path) -> None:
    config = "[http]\nrequest_timeout = 1\ntransfer_timeout = 1\nkeep_alive_timeout = 1\n"
    with running(tmp_path, config) as cloud, ExitStack() as held:
        document = b"GET /compute/openapi.json HTTP/1.1\r\nHost: x\r\n\r\n"
        crowd = [connect(cloud, held, head) for head, _ in HEADS.values()]
        crowd.append(connect(cloud, held, b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"))
        unread = connect(cloud, held, document * 8)
        clock.sleep(4)
        for one in crowd:
            one.settimeout(1)
            while one.recv(65536):
                pass
        with suppress(ConnectionError):
            while unread.recv(65536):
                pass
