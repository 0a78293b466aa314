"""A drain in the web UI's Hosts view, by keyboard."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.browser import busy_cloud
from tests.browser.cloud import Cloud
from tests.browser.controls import assert_accessible, button, follow
from tests.browser.host_maintenance import MARKUP, add_servers, card, list_names, region, rows
from tests.support.waiting import wait_until


@pytest.fixture
def host(cloud: Cloud) -> Iterator[str]:
    """A host of the shared cloud with a running and a suspended server. Afterwards it is empty and enabled."""
    hosts = cloud.call("GET", "scheduler/map")["map"]["hosts"]
    name = next(row["name"] for row in hosts if row["state"] == "up" and not row["servers"])
    servers = [add_servers(cloud, name, server) for server in ("drained", MARKUP)]
    busy_cloud.act(cloud, servers[1], {"suspend": None})
    yield name
    for server in servers:
        cloud.call("DELETE", f"compute/v2.1/servers/{server}")
    (service,) = cloud.call("GET", f"compute/v2.1/os-services?host={name}")["services"]
    cloud.call("PUT", f"compute/v2.1/os-services/{service['id']}", {"status": "enabled"})
    wait_until(lambda: not any(row["id"] in servers for row in cloud.call("GET", "compute/v2.1/servers")["servers"]))


def test_a_drain_is_previewed_on_the_map_and_run(page: Page, cloud: Cloud, host: str) -> None:
    follow(page, "Hosts")
    expect(page.get_by_role("heading", name="Activity")).to_be_visible()
    card(page, host).get_by_role("button").press("Enter")
    expect(page.get_by_role("heading", name=host)).to_be_focused()
    button(page, "Preview drain").press("Enter")
    plan = region(page, f"Drain plan for {host}")
    expect(page.locator(".host.source")).to_contain_text(re.compile(rf"−1, 1 cannot move{host}\d+% → \d+%"))
    destination = page.locator(".host.destination b").inner_text()
    expect(rows(plan, "Moves")).to_have_text(f"drained{host} → {destination}Live migration. Drains {host}.")
    expect(rows(plan, "Cannot move")).to_have_text(f"{MARKUP}on {host}Its vm_state is suspended: resume it first.")
    assert list_names(cloud, host) == [MARKUP, "drained"]

    button(page, "Start drain").press("Enter")
    expect(region(page, "Drain").get_by_role("status").first).to_have_text("incomplete")
    expect(region(page, "Drain")).to_contain_text("1 of 2 servers moved")
    assert list_names(cloud, host) == [MARKUP]
    page.keyboard.press("Escape")
    expect(region(page, "Hosts in maintenance").get_by_role("link", name=host)).to_be_visible()
    expect(card(page, host).get_by_role("button")).to_be_focused()
    assert_accessible(page)
