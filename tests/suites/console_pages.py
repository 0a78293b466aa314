"""Helpers that read the console pages in a browser."""

from __future__ import annotations

from kilonova.virt.simulated.screen import HEIGHT, WIDTH
from tests.suites.chromium import Page
from tests.support.waiting import wait_until

SECONDS = 60  # a browser is slow on a busy machine
STATUS = "document.getElementById('status').textContent"
TERMINAL = "document.querySelector('.xterm-rows').innerText"
BRIGHT = f"""Array.from({{length: {WIDTH * HEIGHT}}}, (_, at) => screen[4 * at] > 100 ? 1 : 0).join("")"""
PIXELS = f"""(() => {{
    const screen = document.querySelector("canvas").getContext("2d").getImageData(0, 0, {WIDTH}, {HEIGHT}).data;
    return {BRIGHT};
}})()"""
"""A digit for each pixel of a VNC console."""


def shows(browser: Page, expression: str, text: str) -> None:
    """Wait until the page shows a text."""
    wait_until(lambda: text in (browser.evaluate(expression) or ""), SECONDS)
