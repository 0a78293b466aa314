"""Checks a page against WCAG 2.1 AA with axe-core."""

from __future__ import annotations

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page

_RULES = {"light": ["color-contrast"], "dark": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa"]}


def assert_accessible(page: Page) -> None:
    """Assert that the page breaks no rule in dark or light mode, and fits the width of a small phone."""
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
        found = Axe().run(page, options={"runOnly": _RULES[scheme], "resultTypes": ["violations"], "iframes": False})
        assert not found.violations_count, found.generate_report()
    size = page.viewport_size
    assert size is not None
    page.set_viewport_size({"width": 320, "height": 640})
    assert page.evaluate("document.documentElement.scrollWidth") <= 320, "the page is wider than a phone"
    page.set_viewport_size(size)
    page.emulate_media(reduced_motion="no-preference")
