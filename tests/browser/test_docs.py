"""The API reference at /docs."""

from __future__ import annotations

from collections.abc import Callable

from playwright.sync_api import Browser, Page, expect

from tests.browser.cloud import Cloud
from tests.browser.controls import assert_accessible
from tests.browser.tabs import open_tab

Screenshot = Callable[[Page, str], None]


def test_all_documents_are_searched_without_signing_in(browser: Browser, cloud: Cloud, screenshot: Screenshot) -> None:
    with open_tab(browser, f"{cloud.url}/docs") as page:
        expect(page.get_by_role("heading", level=3)).to_contain_text(["Compute", "Placement", "Scheduler", "Lab"])
        page.get_by_label("Search").fill("locked_reason post action")
        expect(page.locator("summary strong")).to_have_text(["lock", "rebuild"])
        page.get_by_label("Search").fill("migrat")
        page.get_by_text("os-migrateLive").click()
        expect(page.locator("details[open]")).to_contain_text("block_migration")
        expect(page.locator("details[open]")).to_contain_text("os-migrate-server:migrate_live")
        expect(page.locator("details[open]")).not_to_contain_text("tenant_id")  # of another action's response
        assert_accessible(page)
        screenshot(page, "page-docs")
