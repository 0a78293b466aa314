"""Consoles in a real browser respond to typing, and reject a wrong or expired URL."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.all_in_one.up_process import all_in_one
from kilonova.db.cell_schema import console_auth_tokens
from kilonova.http.transport import WsgiTransport
from kilonova.sql.engine import Database
from kilonova.virt.simulated.font import GLYPHS
from kilonova.virt.simulated.screen import CELL_HEIGHT, CELL_WIDTH, COLUMNS, LINES, WIDTH
from tests.ports import free_port
from tests.suites.chromium import Page, page
from tests.suites.console_pages import PIXELS, SECONDS, STATUS, TERMINAL, shows
from tests.support.cloud import settings
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import boot, open_console
from tests.support.waiting import wait_until

REFUSED = "The console cannot be opened. Its address may have expired: get a new one."


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    with page(tmp_path_factory.mktemp("browser")) as opened:
        yield opened


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("cloud")


@pytest.fixture(scope="module")
def demo(browser: Page, directory: Path) -> Iterator[ComputeClient]:
    """A member of a cloud that listens on its port."""
    cloud = all_in_one(settings(directory, port=free_port()))
    cloud.start()
    try:
        yield login(WsgiTransport(cloud.app), "demo", "demo")
    finally:
        cloud.stop()


@pytest.fixture(scope="module")
def server(demo: ComputeClient) -> dict[str, Any]:
    return boot(demo, name="web")


def screen(browser: Page) -> str:
    """The text on a VNC console, read from its pixels."""
    pixels = browser.evaluate(PIXELS) or ""
    letters = {dots: char for char, dots in GLYPHS.items()}

    def letter(line: int, column: int) -> str:
        start = (line * CELL_HEIGHT + 1) * WIDTH + column * CELL_WIDTH + 1
        rows = (pixels[start + 2 * row * WIDTH :][:5] for row in range(7))
        return letters.get(tuple(int(row or "0", 2) for row in rows), " ")

    return "\n".join("".join(letter(line, column) for column in range(COLUMNS)).rstrip() for line in range(LINES))


def expire_tokens(directory: Path) -> None:
    """Make all addresses of consoles as old as if their time were over."""
    database = Database(f"sqlite:///{directory}/databases/cell1.db")
    with database.write() as connection:
        connection.execute(sa.update(console_auth_tokens).values(expires=1))
    database.dispose()


def test_a_serial_console_answers_what_is_typed(browser: Page, demo: ComputeClient, server: dict[str, Any]) -> None:
    browser.open(open_console(demo, server, "serial", "serial"))
    shows(browser, TERMINAL, "Enter `help`")
    browser.type("hostname\n")
    shows(browser, TERMINAL, "$ hostname\nweb\n$")


def test_a_vnc_console_answers_what_is_typed(browser: Page, demo: ComputeClient, server: dict[str, Any]) -> None:
    browser.open(open_console(demo, server, "vnc", "novnc"))
    shows(browser, STATUS, "web")
    wait_until(lambda: "Enter `help`" in screen(browser), SECONDS)
    browser.type("hostname\n")
    wait_until(lambda: "$ hostname\nweb\n$" in screen(browser), SECONDS)


@pytest.mark.parametrize(("protocol", "console_type"), [("vnc", "novnc"), ("serial", "serial")])
def test_a_wrong_or_an_old_address_is_refused(
    browser: Page, demo: ComputeClient, directory: Path, server: dict[str, Any], protocol: str, console_type: str
) -> None:
    url = open_console(demo, server, protocol, console_type)
    browser.open(url.replace("token%3D", "token%3Dbad").replace("token=", "token=bad"))
    shows(browser, STATUS, REFUSED)
    browser.open(url)
    wait_until(lambda: browser.evaluate(STATUS) in ("web", "Serial console"), SECONDS)
    expire_tokens(directory)
    browser.open(url)
    shows(browser, STATUS, REFUSED)
