"""The view Servers: list, creation, actions and consoles."""

from __future__ import annotations

import re
from collections.abc import Callable

from playwright.sync_api import Page, expect

from tests.browser.accessibility import assert_accessible
from tests.browser.cloud import Cloud
from tests.browser.controls import button, fill, follow, submit_dialog

Screenshot = Callable[[Page, str], None]


def expect_status(page: Page, status: str) -> None:
    expect(page.locator("h2 + .badge")).to_have_text(status)


def test_a_user_creates_changes_and_deletes_a_server(user_page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    page = user_page
    cloud.call("POST", "volume/v3/volumes", {"volume": {"name": "invoices", "size": 2}}, "demo")
    follow(page, "Servers")
    button(page, "Create server").click()
    fill(page.get_by_role("dialog"), name="billing", flavor="m1.tiny", image="cirros")
    assert_accessible(page)
    screenshot(page, "page-create")
    submit_dialog(page)
    expect_status(page, "ACTIVE")
    expect(page.locator("dl")).to_contain_text("private, fixed")
    expect(page.get_by_role("main")).not_to_contain_text("sim-")
    expect(button(page, "Live migrate")).to_be_hidden()

    button(page, "Attach volume").click()
    submit_dialog(page, volume="invoices")
    expect(page.locator("dl")).to_contain_text("invoices /dev/vdb, 2 GB")
    button(page, "Resize").click()
    submit_dialog(page, flavor="m1.small")
    button(page, "Confirm").click()
    expect_status(page, "ACTIVE")
    expect(page.locator("dl")).to_contain_text("m1.small")

    button(page, "Delete").click()
    submit_dialog(page)
    expect_status(page, "DELETED")
    expect(page.locator("summary strong")).to_have_text(
        ["delete", "confirmResize", "resize", "attach_volume", "create"]
    )


def test_servers_are_found_by_name_address_id_and_status(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    cloud.create_server("shop", min_count=4)
    follow(page, "Servers")
    expect(page.get_by_role("table")).to_contain_text("shop-4")
    assert_accessible(page)
    screenshot(page, "page-servers")
    wanted = cloud.settled(cloud.start_server("mail (<b>old</b>)"))
    for text in ("mail (", wanted["addresses"]["private"][0]["addr"], wanted["id"]):
        page.get_by_label("Search").fill("no such name")
        expect(page.get_by_text("No server matches.")).to_be_visible()
        page.get_by_label("Search").fill(text)
        expect(page.get_by_role("link", name=wanted["name"])).to_be_visible()
    page.get_by_label("Status").select_option("ERROR")
    expect(page.get_by_text("No server matches.")).to_be_visible()


def test_actions_work_by_keyboard_and_say_why_they_are_refused(page: Page, cloud: Cloud) -> None:
    page.goto(f"{cloud.url}/#/servers/{cloud.create_server('keys')}")
    expect(button(page, "Start")).to_be_disabled()
    button(page, "Start").focus()
    expect(page.get_by_text("keys while it is in vm_state active. It must be stopped.")).to_be_visible()
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect_status(page, "SHUTOFF")
    expect(button(page, "Start")).to_be_enabled()

    button(page, "Migrate").press("Enter")
    fill(page.get_by_role("dialog"), host="nowhere")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("nowhere")
    page.keyboard.press("Escape")
    expect(button(page, "Migrate")).to_be_focused()


def test_consoles_work_and_are_loaded_only_when_opened(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    loaded: list[str] = []
    page.on("request", lambda request: loaded.append(request.url))
    page.goto(f"{cloud.url}/#/servers/{cloud.create_server('shell')}")
    follow(page, "Console log")
    expect(page.get_by_role("log")).to_contain_text("login:")
    assert not [url for url in loaded if "xterm" in url or "novnc" in url]

    follow(page, "Serial console")
    frame = page.frame_locator("iframe")
    expect(frame.get_by_role("status")).to_have_text("Serial console")
    page.keyboard.type("nonsense\n")
    expect(frame.locator(".xterm-rows")).to_contain_text("nonsense: not found")
    screenshot(page, "page-serial")
    page.keyboard.press("Shift+F6")
    page.keyboard.press("Shift+Tab")
    expect(page.get_by_role("link", name="Open in a new tab")).to_be_focused()

    follow(page, "Screen")
    expect(frame.locator("#console canvas")).to_have_attribute("width", re.compile(r"\d{3}"))
    screenshot(page, "page-screen")
