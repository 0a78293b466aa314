"""A `kilonova up` process for denial-of-service tests, and an ordinary user whose requests are timed."""

from __future__ import annotations

import http.client
import json
import os
import signal
import stat
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kilonova.core import clock
from tests.support.cloud_process import NETWORKS, login, up

SECONDS = float(os.environ.get("KILONOVA_TEST_ATTACK_SECONDS", "1.5"))
"""How long an attack lasts, once it is under way."""


@dataclass(frozen=True)
class Cloud:
    """A cloud that runs, with a token of its administrator."""

    pid: int
    host: str
    port: int
    token: str

    def connection(self) -> http.client.HTTPConnection:
        """A new connection for requests that are made properly."""
        return http.client.HTTPConnection(self.host, self.port, timeout=10)

    def call(self, method: str, path: str, body: Any = None, content_type: str = "application/json") -> Any:
        """The document that a request is answered with; it must succeed."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        connection = self.connection()
        connection.request(method, path, data, {"X-Auth-Token": self.token, "Content-Type": content_type})
        answer = connection.getresponse()
        text = answer.read()
        connection.close()
        assert answer.status < 300, (answer.status, text)
        return json.loads(text) if text else None

    def unnamed_bytes(self) -> int:
        """The size of files that the process has open and that no directory names any more."""
        total = 0
        for entry in Path(f"/proc/{self.pid}/fd").iterdir():
            try:
                found = entry.stat()
            except OSError:
                continue
            total += found.st_size * (stat.S_ISREG(found.st_mode) and not found.st_nlink)
        return total


@contextmanager
def running(directory: Path, config: str = "") -> Iterator[Cloud]:
    """Start a cloud for a while."""
    (directory / "kilonova.conf").write_text(config)
    options = ("--hosts", "1", *NETWORKS, "--config-file", str(directory / "kilonova.conf"))
    with up(directory / "state", *options, end=signal.SIGKILL) as cloud:  # some tests are about a cloud that hangs
        place = urlsplit(cloud.url)
        token, _ = login(cloud.cloud("kilonova-admin"))  # leaves no connection open
        yield Cloud(cloud.process.pid, place.hostname, place.port, token)


class User:
    """An ordinary user who lists the flavors repeatedly, each time over a new connection."""

    def __init__(self, cloud: Cloud) -> None:
        self._cloud, self._stop = cloud, threading.Event()
        self._thread = threading.Thread(target=self._work, daemon=True)
        self.seconds: list[float] = []
        self.failures: list[str] = []

    def __enter__(self) -> User:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def _work(self) -> None:
        while not self._stop.wait(0.02):
            began = clock.monotonic()
            try:
                self._cloud.call("GET", "/compute/v2.1/flavors")
            except (OSError, http.client.HTTPException, AssertionError) as error:
                self.failures.append(repr(error))
            self.seconds.append(clock.monotonic() - began)

    def is_served(self) -> None:
        """Every request was answered, and half of them at once."""
        assert self.failures == []
        assert sorted(self.seconds)[len(self.seconds) // 2] < 1
