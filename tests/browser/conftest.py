"""One browser and one cloud for all tests of the web UI (`make browser`)."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page

from tests.browser.cloud import Cloud, running
from tests.browser.tabs import CHROMIUM, chromium, open_tab, sign_in, signed_in


@pytest.fixture(scope="package")
def browser() -> Iterator[Browser]:
    if CHROMIUM is None:
        pytest.skip("Chromium is not installed")
    with chromium() as started:
        yield started


@pytest.fixture(scope="package")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    with running(tmp_path_factory.mktemp("cloud"), hosts=24) as started:
        yield started


@pytest.fixture
def page(browser: Browser, cloud: Cloud) -> Iterator[Page]:
    """A web UI tab signed in as the administrator."""
    with open_tab(browser, cloud.page_url()) as tab:
        yield signed_in(tab)


@pytest.fixture
def user_page(browser: Browser, cloud: Cloud) -> Iterator[Page]:
    """A web UI tab signed in as the user demo."""
    with open_tab(browser, cloud.url) as tab:
        sign_in(tab, "demo", cloud.password("demo"))
        yield signed_in(tab)


@pytest.fixture
def screenshot() -> Callable[[Page, str], None]:
    """Saves a picture of a tab under a name, but only for `make screenshots`."""

    def save(tab: Page, name: str) -> None:
        if folder := os.environ.get("KILONOVA_TEST_SCREENSHOTS"):
            tab.screenshot(path=Path(folder) / f"{name}.png", animations="disabled")

    return save
