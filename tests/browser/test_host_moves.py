"""Drains, restores and rebalancing in the web UI's Hosts view."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.browser import busy_cloud
from tests.browser.cloud import SECONDS, Cloud, running
from tests.browser.controls import assert_accessible, button, fill, follow, submit_dialog
from tests.browser.host_maintenance import CONFIGURATION, MARKUP, add_fault, add_servers, card, list_names, region, rows
from tests.browser.tabs import open_tab, signed_in
from tests.support.waiting import wait_until

Screenshot = Callable[[Page, str], None]

pytestmark = pytest.mark.full

ONE, TWO, THREE = "sim-0001", "sim-0002", "sim-0003"


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    with running(tmp_path_factory.mktemp("moves"), 8, CONFIGURATION) as cloud:
        yield cloud


@pytest.fixture
def cloud(started: Cloud) -> Cloud:
    """Eight empty hosts."""
    started.call("POST", "lab/reset")
    return started


def test_a_drain_is_paused_resumed_cancelled_and_restored(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    for number in range(2, 9):
        add_servers(cloud, f"sim-000{number}", f"app{number}", 2 + number % 3, "m1.medium")
    for number in range(1, 7):  # one by one, because a drain moves the oldest first
        add_servers(cloud, ONE, f"web-{number}")
    busy_cloud.act(cloud, add_servers(cloud, ONE, "archive"), {"suspend": None})
    before = list_names(cloud, ONE)
    page.goto(f"{cloud.url}/#/hosts?host={ONE}&plan=drain")
    expect(page.locator(".host.source")).to_contain_text(f"−6, 1 cannot move{ONE}44% → 6%")
    expect(card(page, THREE)).to_contain_text(re.compile(f"[+]2{THREE}25% → 38%|[+]3{THREE}25% → 44%"))
    screenshot(page, "page-hosts")
    for name in ("web-2", "web-3"):
        add_fault(cloud, "server-hold", server=name)
    hold_second, hold_third = cloud.call("GET", "lab/faults")["faults"]
    page.get_by_label("Moves at a time").fill("1")
    button(page, "Start drain").click()
    drain = region(page, "Drain")
    expect(drain).to_contain_text("1 of 7 servers moved, 1 moving")
    button(drain, "Pause").click()
    expect(drain.get_by_role("status").first).to_have_text("paused")
    cloud.call("DELETE", f"lab/faults/{hold_second['id']}")
    expect(drain.get_by_text("2 of 7 servers moved", exact=True)).to_be_visible()
    assert_accessible(page)
    button(drain, "Resume").click()
    expect(drain).to_contain_text("2 of 7 servers moved, 1 moving")
    button(drain, "Cancel").click()
    expect(drain.get_by_role("status").first).to_have_text("cancelling")
    cloud.call("DELETE", f"lab/faults/{hold_third['id']}")
    expect(drain.get_by_role("status").first).to_have_text("cancelled")
    assert list_names(cloud, ONE) == ["archive", "web-4", "web-5", "web-6"]

    button(page, "Restore").click()
    submit_dialog(page)
    expect(region(page, "Restore").get_by_role("status").first).to_have_text("done")
    expect(rows(region(page, "Restore"), "Moves")).to_contain_text([f"→ {ONE}"] * 3)
    expect(card(page, ONE).locator(".badge")).to_have_count(0)
    expect(button(page, "Restore")).to_have_count(0)
    assert list_names(cloud, ONE) == before


def test_servers_are_spread_and_packed(page: Page, cloud: Cloud) -> None:
    add_servers(cloud, ONE, "web", 8)
    add_servers(cloud, TWO, "db", 7)
    pinned = add_servers(cloud, THREE, "licence", metadata={"kilonova:rebalance": "false"})
    follow(page, "Hosts")
    button(page, "Preview spread").click()
    plan = region(page, "Plan to spread")
    expect(plan.get_by_role("status").filter(has_text="move")).to_have_text("11 moves, 1 server cannot move")
    expect(rows(plan, "Cannot move")).to_contain_text("kilonova:rebalance=false")
    expect(card(page, ONE)).to_contain_text(f"−6{ONE}50% → 12%")
    expect(plan.get_by_role("row", name="Before").get_by_role("cell")).to_have_text(["0%", "50%", "5"])
    assert_accessible(page)
    add_fault(cloud, "driver-delay", seconds=600, times=1)
    button(page, "Start rebalancing").click()
    run = page.get_by_role("region", name="Rebalancing to spread")
    button(run, "Pause").click()
    expect(page.get_by_role("link", name="Rebalancing is paused")).to_be_visible()
    cloud.call("DELETE", "lab/faults")
    button(run, "Resume").click()
    expect(run.get_by_role("status").first).to_have_text("done")
    assert [len(list_names(cloud, f"sim-000{number}")) for number in range(1, 9)] == [2] * 8
    expect(page.locator(".card .heading span")).to_have_text(["12%"] * 8)
    button(page, "Preview spread").click()
    expect(plan).to_contain_text("No move would make the loads more even.")
    expect(button(page, "Start rebalancing")).to_have_count(0)

    cloud.call("DELETE", f"compute/v2.1/servers/{pinned}/metadata/kilonova:rebalance")
    button(page, "Preview pack").click()
    plan = region(page, "Plan to pack")
    plan.get_by_text("Limits", exact=True).click()
    fill(plan, maximum="4")
    button(plan, "Apply limits").click()
    expect(plan).to_contain_text("The limit of 4 moves ends the plan early.")
    expect(plan.get_by_role("row", name="After").get_by_role("cell").last).to_have_text("2")
    button(page, "Start rebalancing").click()
    expect(page.get_by_role("region", name="Rebalancing to pack")).to_contain_text("4 of 4 servers moved")
    assert sum(not list_names(cloud, f"sim-000{number}") for number in range(1, 9)) == 2


def test_refused_requests_are_explained(page: Page, cloud: Cloud) -> None:
    page.goto(f"{cloud.url}/#/hosts?host={MARKUP}")
    expect(page.get_by_role("alert")).to_have_text(f"The host {MARKUP} was not found.")
    page.goto(f"{cloud.url}/#/hosts?plan=pack&aggregate=none")
    expect(page.get_by_role("alert")).to_contain_text("Aggregate none could not be found")
    add_servers(cloud, ONE, "web")
    page.goto(f"{cloud.url}/#/hosts?host={ONE}&plan=drain")
    expect(rows(region(page, f"Drain plan for {ONE}"), "Moves")).to_have_count(1)
    add_fault(cloud, "server-hold", server="web")
    cloud.call("POST", f"scheduler/hosts/{ONE}/batch", {"batch": {"kind": "drain"}})
    button(page, "Start drain").click()
    expect(page.get_by_role("alert")).to_have_text(f"Cannot drain: the drain of host {ONE} is running.")


def test_a_user_has_no_hosts_view(user_page: Page, cloud: Cloud) -> None:
    user_page.goto(f"{cloud.url}/#/hosts")
    expect(user_page.get_by_text("Only administrators see the names")).to_be_visible()
    expect(user_page.get_by_role("link", name="Hosts", exact=True)).to_have_count(0)


def test_a_long_plan_in_a_large_cloud_shows_its_hosts_and_pages_its_moves(browser: Browser, tmp_path: Path) -> None:
    with running(tmp_path, 1001) as cloud:
        wait_until(lambda: len(cloud.call("GET", "placement/resource_providers")["resource_providers"]) > 1000, SECONDS)
        for number in range(1, 7):
            add_servers(cloud, f"sim-000{number}", f"web{number}", 51, "m1.tiny")
        with open_tab(browser, cloud.page_url()) as page:
            signed_in(page).goto(f"{cloud.url}/#/hosts?plan=spread&max_moves=500")
            moves = rows(region(page, "Plan to spread"), "Moves")
            expect(moves).to_have_count(50)
            expect(page.locator(".host.source")).to_have_count(6)
            expect(page.get_by_role("heading", name="some affected hosts")).to_be_visible()
            button(page, "Show 200 more servers").click()
            button(page, "Show 50 more servers").click()
            expect(moves).to_have_count(300)
            page.locator(".zone button").click()
            expect(page.locator(".host")).to_have_count(306)
            page.get_by_label("Only the 306 affected hosts").uncheck()
            expect(page.locator(".host")).to_have_count(1000)
            button(page, "Start rebalancing").click()
            run = page.get_by_role("region", name="Rebalancing to spread")
            expect(run).to_contain_text(re.compile(r"[1-9]\d* of 300 servers moved"))
            button(run, "Cancel").click()
            expect(run.get_by_role("status").first).to_have_text("cancelled")
