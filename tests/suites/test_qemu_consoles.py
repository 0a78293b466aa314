"""The console proxy and its pages with the consoles of a real hypervisor: QEMU, which finds nothing to boot."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kilonova.bus.consoles import ConsoleAddress
from kilonova.compute.servers.remote_consoles import FoundConsole
from kilonova.consoleproxy.app import ConsoleProxy
from kilonova.consoleproxy.settings import ProxySettings
from kilonova.db.queries.console_tokens import ConsoleToken
from tests.suites.chromium import Page, page
from tests.suites.console_pages import SECONDS, STATUS
from tests.support.waiting import wait_until
from tests.unit.http.raw_http import listening

PROGRAM = "qemu-system-x86_64"
PIXELS = """(() => {
    const canvas = document.querySelector("canvas");
    if (canvas === null || canvas.width === 0) return 0;
    const screen = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height).data;
    return screen.filter((value, at) => at % 4 === 0 && value > 100).length;
})()"""
"""The number of bright pixels."""


@pytest.fixture(scope="module")
def sockets(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The directory with the unix sockets `vnc` and `spice` of a guest."""
    if shutil.which(PROGRAM) is None:
        pytest.skip(f"there is no hypervisor: {PROGRAM} is not on the PATH")
    if b"spice options" not in subprocess.run((PROGRAM, "-spice", "help"), capture_output=True).stdout:
        pytest.skip(f"{PROGRAM} has no SPICE: on some systems it is a package of its own")
    folder = tmp_path_factory.mktemp("qemu")
    options = (
        "-accel", "tcg", "-m", "64", "-nodefaults", "-vga", "qxl", "-display", "none", "-vnc", f"unix:{folder}/vnc",
        "-spice", f"unix=on,addr={folder}/spice,disable-ticketing=on",
    )  # fmt: skip
    with subprocess.Popen((PROGRAM, *options)) as process:
        try:
            wait_until(lambda: all((folder / name).exists() for name in ("vnc", "spice")), SECONDS)
            yield folder
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def browser(sockets: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    with page(tmp_path_factory.mktemp("browser")) as opened:
        yield opened


@pytest.mark.parametrize(
    ("address", "status"),
    [("vnc_lite.html?path=%3Ftoken%3Dvnc", "QEMU"), ("spice_auto.html?token=spice", "SPICE console")],
)
def test_a_console_shows_what_the_guest_writes(sockets: Path, browser: Page, address: str, status: str) -> None:
    def find(token: str) -> FoundConsole:
        """The socket that has the name of the token."""
        console = ConsoleAddress(str(sockets / token))
        row = ConsoleToken("", token, console.host, 0, None, None, "", "http://127.0.0.1/", 0)
        return FoundConsole(row, "", console)

    proxy = ConsoleProxy(find, ProxySettings())
    with listening(lambda _environ, _start: [], mounted={"": proxy}) as port:
        browser.open(f"http://127.0.0.1:{port}/{address}")
        wait_until(lambda: browser.evaluate(STATUS) == status, SECONDS)
        wait_until(lambda: browser.evaluate(PIXELS) > 1000, SECONDS)
    proxy.close()
