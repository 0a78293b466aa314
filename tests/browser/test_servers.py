"""The view Servers: list, creation, actions and consoles."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from tests.browser.cloud import Cloud
from tests.browser.controls import assert_accessible, button, choose_action, fill, follow, submit_dialog
from tests.support.waiting import wait_until

Screenshot = Callable[[Page, str], None]


def expect_status(page: Page, status: str) -> None:
    expect(page.locator("h2 + .badge")).to_have_text(status)


def test_a_user_creates_changes_and_deletes_a_server(user_page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    page = user_page
    cloud.call("POST", "volume/v3/volumes", {"volume": {"name": "invoices", "size": 2}}, "demo")
    follow(page, "Servers")
    button(page, "Create server").click()
    fill(page.get_by_role("dialog"), name="billing", flavor="m1.tiny")
    assert_accessible(page)
    screenshot(page, "page-create")
    submit_dialog(page)
    expect_status(page, "ACTIVE")
    expect(page.locator("dl")).to_contain_text("private, fixed")
    expect(page.locator("dl")).to_contain_text("cirros")
    expect(page.get_by_text("simulated", exact=True)).to_be_visible()
    expect(page.get_by_role("main")).not_to_contain_text("sim-")

    page.get_by_role("button", name="More actions").click()
    expect(button(page, "Shelve")).to_be_visible()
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


@pytest.mark.full
def test_a_server_gets_security_groups_user_data_and_a_boot_volume(user_page: Page, cloud: Cloud) -> None:
    page, script = user_page, "#!/bin/sh\necho 'größe ✓'\n"

    def create(**values: str) -> Any:
        submit_dialog(page, **values)
        expect_status(page, "ACTIVE")
        server = cloud.settled(page.url.rpartition("/")[2])
        (attached,) = server["os-extended-volumes:volumes_attached"]
        assert server["image"] == ""
        return server, attached

    for name in ("ssh", "mail"):
        cloud.call("POST", "networking/v2.0/security-groups", {"security_group": {"name": name}}, "demo")
    follow(page, "Servers")
    button(page, "Create server").click()
    for name in ("ssh", "mail"):
        page.get_by_role("checkbox", name=name).check()
    server, attached = create(name="new-disk", boot="New volume", volume="3", user=script)
    assert base64.b64decode(server["OS-EXT-SRV-ATTR:user_data"]).decode() == script
    assert attached["delete_on_termination"]
    assert sorted(group["name"] for group in server["security_groups"]) == ["mail", "ssh"]
    for fact in ("ssh", "/dev/vda, 3 GB"):
        expect(page.locator("dl")).to_contain_text(fact)

    image = cloud.call("GET", "image/v2/images")["images"][0]["id"]
    body = {"volume": {"name": "golden", "size": 1, "imageRef": image}}
    volume = cloud.call("POST", "volume/v3/volumes", body, "demo")["volume"]["id"]
    wait_until(lambda: cloud.call("GET", f"volume/v3/volumes/{volume}")["volume"]["status"] == "available")
    follow(page, "Servers")
    button(page, "Create server").click()
    fill(page.get_by_role("dialog"), boot="Existing volume", network="No network")
    expect(page.get_by_role("group", name="Security groups")).to_be_hidden()
    expect(page.get_by_label(re.compile("^Image"))).to_be_hidden()
    assert create(name="old-disk", volume="golden")[1] == {"id": volume, "delete_on_termination": False}


@pytest.mark.full
def test_servers_are_sorted_and_several_are_changed_at_once(page: Page, cloud: Cloud) -> None:
    servers = {name: cloud.create_server(name) for name in ("batch-b", "batch-c", "batch-a")}
    names, selection = page.locator("td.name"), page.get_by_role("group", name="Selected servers")
    page.goto(f"{cloud.url}/#/servers/{servers['batch-c']}")
    choose_action(page, "Pause")
    expect_status(page, "PAUSED")
    follow(page, "Servers")
    page.get_by_label("Search").press_sequentially("batch-")
    expect(names).to_have_text(["batch-a", "batch-c", "batch-b"])
    page.get_by_role("button", name="Name").click()
    expect(names).to_have_text(["batch-a", "batch-b", "batch-c"])
    page.get_by_role("button", name="Name").click()
    page.reload()
    expect(names).to_have_text(["batch-c", "batch-b", "batch-a"])

    page.get_by_label("Select all").check()
    button(selection, "Stop").click()
    submit_dialog(page)
    expect(selection).to_contain_text("Stop: accepted for 2 of 3 servers.")
    expect(page.get_by_role("alert")).to_contain_text("batch-c: ")
    expect(page.locator("td .badge")).to_have_text(["PAUSED", "SHUTOFF", "SHUTOFF"])
    page.get_by_label("Select batch-a").check()  # the refused server is still selected
    button(selection, "Delete").click()
    expect(page.get_by_role("dialog")).to_contain_text("batch-c, batch-a")
    submit_dialog(page)
    expect(names).to_have_text(["batch-b"])


def test_servers_are_found_by_name_address_id_and_status(page: Page, cloud: Cloud) -> None:
    cloud.create_server("shop", min_count=4)
    follow(page, "Servers")
    expect(page.get_by_role("table")).to_contain_text("shop-4")
    assert_accessible(page)
    wanted = cloud.settled(cloud.start_server("mail (<b>old</b>)"))
    for text in ("mail (", wanted["addresses"]["private"][0]["addr"], wanted["id"]):
        page.get_by_label("Search").fill("no such name")
        expect(page.get_by_text("No server matches.")).to_be_visible()
        page.get_by_label("Search").fill(text)
        expect(page.get_by_role("link", name=wanted["name"])).to_be_visible()
    page.get_by_label("Status", exact=True).select_option("ERROR")
    expect(page.get_by_text("No server matches.")).to_be_visible()


def test_actions_work_by_keyboard_and_say_why_they_are_refused(page: Page, cloud: Cloud) -> None:
    page.goto(f"{cloud.url}/#/servers/{cloud.create_server('keys')}")
    menu = page.get_by_role("button", name="More actions")
    menu.press("Enter")
    page.keyboard.press("Tab")
    expect(button(page, "Start")).to_be_disabled()
    expect(page.get_by_text("keys while it is in vm_state active. It must be stopped.")).to_be_visible()
    page.keyboard.press("Escape")
    expect(button(page, "Start")).to_be_hidden()
    button(page, "Stop").press("Enter")
    expect_status(page, "SHUTOFF")
    expect(button(page, "Start")).to_be_enabled()

    page.keyboard.press("Enter")
    button(page, "Migrate").press("Enter")
    fill(page.get_by_role("dialog"), host="nowhere")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("nowhere")
    page.keyboard.press("Escape")
    expect(menu).to_be_focused()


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
