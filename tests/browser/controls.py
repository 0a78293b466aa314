"""Operates links, buttons and dialogs by the names that users see, and checks accessibility."""

from __future__ import annotations

import re

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Locator, Page, expect

_RULES = {"light": ["color-contrast"], "dark": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa"]}
_TOO_WIDE = """'wider than a phone: ' + [...document.querySelectorAll('body *')]
    .filter((one) => one.getBoundingClientRect().right > 320).map((one) => one.outerHTML.slice(0, 100)).join('\\n')"""


def follow(page: Page, link: str) -> None:
    page.get_by_role("link", name=link, exact=True).click()


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def choose_action(page: Page, name: str) -> None:
    """Press a button in the menu of a server's actions."""
    page.get_by_role("button", name="More actions").click()
    button(page.locator(".server-menu"), name).click()


def switch_project(page: Page, name: str) -> None:
    page.get_by_role("banner").get_by_label("Project").select_option(label=name)
    expect(page.get_by_role("heading", name=f"of project {name}")).to_be_visible()


def fill(within: Locator, **values: str) -> None:
    """Fill in fields, named by the beginning of their labels. An option is named by a part of its text."""
    for label, value in values.items():
        field = within.get_by_label(re.compile(f"^{label}", re.IGNORECASE))
        if field.evaluate("field => field.tagName") == "SELECT":
            field.select_option(field.locator("option", has_text=value).first.get_attribute("value"))
        else:
            field.fill(value)


def submit_dialog(page: Page, **values: str) -> None:
    """Fill in the open dialog, send it, and see it close."""
    dialog = page.get_by_role("dialog")
    fill(dialog, **values)
    dialog.get_by_role("button").last.click()
    expect(dialog).to_be_hidden()


def assert_accessible(page: Page) -> None:
    """Assert that the page breaks no rule in dark or light mode, and fits the width of a small phone."""
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
        found = Axe().run(page, options={"runOnly": _RULES[scheme], "resultTypes": ["violations"], "iframes": False})
        assert not found.violations_count, found.generate_report()
    assert_fits_a_phone(page)
    page.emulate_media(reduced_motion="no-preference")


def assert_fits_a_phone(page: Page) -> None:
    size = page.viewport_size
    assert size is not None
    page.set_viewport_size({"width": 320, "height": 640})
    assert page.evaluate("document.documentElement.scrollWidth") <= 320, page.evaluate(_TOO_WIDE)
    page.set_viewport_size(size)
