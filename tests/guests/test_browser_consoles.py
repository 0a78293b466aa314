"""The consoles of a QEMU guest in a browser."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.guests.cloud import GuestCloud, wait_long
from tests.suites.chromium import page
from tests.suites.console_pages import PIXELS, STATUS, TERMINAL, shows
from tests.support.resources import open_console


@pytest.mark.full
def test_what_is_typed_in_a_browser_runs_in_the_guest(cloud: GuestCloud, tmp_path: Path) -> None:
    guest = cloud.boot("screen")
    with page(tmp_path) as browser:
        browser.open(open_console(cloud.demo, guest.show(), "serial", "serial"))
        shows(browser, STATUS, "Serial console")
        browser.type("\nexpr 50000 - 1\n")
        shows(browser, TERMINAL, "49999")

        browser.open(open_console(cloud.demo, guest.show(), "vnc", "novnc"))
        wait_long(lambda: "1" in (browser.evaluate(PIXELS) or ""), explain=lambda: browser.evaluate(STATUS))
        browser.type("\npoweroff\n")
        guest.becomes("SHUTOFF")
