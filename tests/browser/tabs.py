"""Chromium, and tabs in which an error of a script, or a request to another machine, fails the test."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Browser, Page, expect, sync_playwright

from tests.browser.cloud import SECONDS

CHROMIUM = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)


@contextmanager
def chromium() -> Iterator[Browser]:
    expect.set_options(timeout=SECONDS * 500)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-proxy-server", "--disable-gpu"])


@contextmanager
def open_tab(browser: Browser, url: str) -> Iterator[Page]:
    """A tab that shares nothing with others."""
    with browser.new_context(viewport={"width": 1440, "height": 900}, color_scheme="dark") as context:
        context.grant_permissions(["clipboard-read", "clipboard-write"])
        errors: list[str] = []
        messages: list[str] = []
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(error.stack or error.message))
        page.on("console", lambda message: messages.append(message.text))
        page.goto(url)
        yield page
        errors += [text for text in messages if "Content Security Policy" in text]
        assert not errors, errors


def sign_in(page: Page, user: str, password: str) -> None:
    """Fill in the form and send it."""
    page.get_by_label("User", exact=True).fill(user)
    page.get_by_label("Password", exact=True).fill(password)
    page.keyboard.press("Enter")


def signed_in(page: Page) -> Page:
    expect(page.get_by_role("button", name="Sign out")).to_be_visible()
    return page
