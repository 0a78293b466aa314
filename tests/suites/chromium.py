"""Drives a headless Chromium through its DevTools protocol, for tests of pages."""

from __future__ import annotations

import itertools
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from websockets.sync.client import ClientConnection, connect

from kilonova.core import clock

_NAMES = ("chromium", "chromium-browser", "google-chrome", "chrome")
_FLAGS = (
    "--headless", "--remote-debugging-port=0", "--disable-gpu", "--disable-quic", "--no-first-run",
    "--disable-background-networking", "--disable-component-update", "--disable-sync", "--window-size=1000,700",
)  # fmt: skip
_START_SECONDS = 60


class Page:
    """A page of the browser."""

    def __init__(self, connection: ClientConnection) -> None:
        self._connection, self._numbers = connection, itertools.count(1)

    def open(self, url: str) -> None:
        """Load an address."""
        self._call("Page.navigate", url=url)

    def evaluate(self, expression: str) -> Any:
        """The value of an expression in the page, None if it fails."""
        return self._call("Runtime.evaluate", expression=expression, returnByValue=True)["result"].get("value")

    def type(self, text: str) -> None:
        """Press the keys of a text; a line feed is Enter."""
        for char in text:
            key = {"key": "Enter", "code": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"} if char == "\n" else {
                "key": char, "text": char}  # fmt: skip
            for kind in ("keyDown", "keyUp"):
                self._call("Input.dispatchKeyEvent", type=kind, **key)

    def _call(self, method: str, **parameters: Any) -> dict[str, Any]:
        number = next(self._numbers)
        self._connection.send(json.dumps({"id": number, "method": method, "params": parameters}))
        while (answer := json.loads(self._connection.recv(timeout=30))).get("id") != number:
            continue  # an event
        assert "result" in answer, answer
        return answer["result"]


@contextmanager
def page(directory: Path) -> Iterator[Page]:
    """A page of a new browser, whose files are in `directory`. Skips the test if there is no browser."""
    program = next(filter(None, map(shutil.which, _NAMES)), None)
    if program is None:
        pytest.skip(f"there is no browser: none of {', '.join(_NAMES)} is on the PATH")
    root = ("--no-sandbox",) if os.geteuid() == 0 else ()  # Chromium does not start as root with its sandbox
    command = (program, *_FLAGS, *root, f"--user-data-dir={directory}", "about:blank")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            port = _port(directory / "DevToolsActivePort")
            with connect(_first_page(port), max_size=None, proxy=None) as connection:
                yield Page(connection)
        finally:
            process.terminate()


def _port(file: Path) -> int:
    end = clock.monotonic() + _START_SECONDS
    while not (file.exists() and (lines := file.read_text().splitlines())):
        assert clock.monotonic() < end, "the browser does not start"
        clock.sleep(0.05)
    return int(lines[0])


def _first_page(port: int) -> str:
    """The address of the first page's DevTools."""
    import urllib.request

    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{port}/json/list", timeout=30) as answer:
        pages = [one for one in json.load(answer) if one["type"] == "page"]
    return str(pages[0]["webSocketDebuggerUrl"])
