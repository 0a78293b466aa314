"""Problems, networks, storage and quotas, in a cloud with a drained host and one that is down."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.browser import troubled_cloud
from tests.browser.cloud import Cloud, running
from tests.browser.controls import assert_accessible, button, follow, submit_dialog, switch_project
from tests.browser.tabs import open_tab, sign_in, signed_in
from tests.browser.troubled_cloud import DOWN, DRAINED, MARKUP

Screenshot = Callable[[Page, str], None]

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    with running(tmp_path_factory.mktemp("troubled"), 12, troubled_cloud.CONFIGURATION) as started:
        troubled_cloud.fill(started)
        yield started


def find_servers(cloud: Cloud, query: str) -> Any:
    return cloud.call("GET", f"compute/v2.1/servers/detail?all_tenants=1&{query}")["servers"]


def test_problems_are_summed_up_and_lead_to_their_servers(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    lost = len(find_servers(cloud, f"host={DOWN}"))
    down, drained = f"1 host down {DOWN} ({lost} servers)", f"1 host in maintenance {DRAINED}"
    expect(page.get_by_role("region", name="Problems").get_by_role("listitem")).to_have_text(
        [down, "2 servers in ERROR", drained, "1 active fault host-unreachable"]
    )
    expect(page.locator(f"#host-{DOWN} .badge.bad")).to_have_text("down")
    expect(page.locator(f"#host-{DRAINED} .badge.warn")).to_have_text("maintenance")
    expect(page.locator(".squares .lost")).to_have_count(lost)
    expect(page.locator(f"#host-{DOWN} .square.good")).to_have_count(0)
    for decision in ("Live migrate ", "Create worker-1 and 27 more", f"Create {MARKUP}"):
        expect(page.get_by_role("button", name=decision).first).to_be_attached()
    screenshot(page, "page-problems")
    assert_accessible(page)
    page.locator(f"#host-{DOWN} button").click()
    expect(page.get_by_role("dialog").get_by_text("host down")).to_have_count(lost)
    page.keyboard.press("Escape")

    follow(page, "2 servers in ERROR")
    expect(page.locator("td.name")).to_contain_text(["warehouse", "warehouse"])
    follow(page, f"{lost} servers")
    expect(page.locator("td .badge")).to_have_text(["host down"] * lost)
    follow(page, "Servers")
    page.get_by_role("button", name="Name").click()
    for name in ("cache-2", "cache-3"):
        page.get_by_label(f"Select {name}").check()
    screenshot(page, "page-servers")


def test_the_board_explains_an_unavailable_host_once(page: Page) -> None:
    follow(page, "Host eligibility")
    expect(page.get_by_role("columnheader", name="east")).to_contain_text("1 host unavailable: its compute service is")
    expect(page.get_by_role("columnheader", name="north")).to_contain_text(" UTC.")
    expect(page.get_by_text("its compute service")).to_have_count(2)
    expect(page.get_by_role("row", name="m1.tiny").get_by_role("cell").first).to_contain_text("allowed on 3 of 4")
    expect(page.get_by_role("row", name="m1.huge").get_by_role("cell").first).to_contain_text("MB of memory")


def test_the_topology_shows_what_is_connected(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    follow(page, "Networks")
    router = page.get_by_role("group", name="Router shop-gateway")
    expect(router.locator("+ ul .network > .row > b")).to_have_text(["backend", "frontend"])
    expect(page.get_by_role("group", name="Network public").locator("+ ul .router")).to_have_count(2)
    expect(page.get_by_role("group", name="Network public")).to_contain_text("Unused floating IP")
    frontend = page.get_by_role("group", name="Network frontend").get_by_role("listitem")
    expect(frontend.first).to_contain_text("Load balancer shop")
    expect(frontend.filter(has_text="floating IP 172.24.4.")).to_have_count(2)
    expect(frontend.filter(has_text="bastion")).to_contain_text("also in backend")
    expect(page.get_by_role("list", name="Networks without a router").get_by_role("link")).to_have_text(MARKUP)
    ports = sum(len(server["addresses"]) for server in find_servers(cloud, f"host={DOWN}"))
    expect(page.locator(".device", has_text="host down")).to_have_count(ports)
    page.set_viewport_size({"width": 1440, "height": 1380})
    screenshot(page, "page-topology")
    assert_accessible(page)
    button(page, "Show 8 more devices").click()
    expect(page.get_by_role("group", name="Network backend").get_by_role("listitem")).to_have_count(32)
    switch_project(page, "admin")
    expect(page.locator(".node b")).to_have_text(["public", "private"])  # external and shared


def test_a_user_sees_the_resources_and_quotas_of_the_project(user_page: Page) -> None:
    page, names = user_page, user_page.locator("td.name")
    expect(page.get_by_role("region", name="Problems")).to_have_text("2 servers in ERROR")
    follow(page, "Networks")
    page.get_by_role("navigation", name="Resources").get_by_role("link", name="Networks").click()
    expect(names).to_have_text([MARKUP, "backend", "frontend", "private", "public"])
    page.get_by_label("Search").fill("10.2.0")
    expect(names).to_have_text(["backend"])
    follow(page, "Floating IPs")
    expect(page.get_by_role("row", name="bastion")).to_contain_text("10.1.0.")
    follow(page, "Security groups")
    expect(page.get_by_role("row", name="web")).to_contain_text("IPv4 TCP 443 from 0.0.0.0/0")
    assert_accessible(page)

    follow(page, "Storage")
    expect(page.get_by_role("row", name="db-data")).to_contain_text("/dev/vdb")
    page.get_by_role("button", name="Size").click()
    expect(names).to_have_text([MARKUP, "db-data", "backups"])
    follow(page, "Images")
    expect(page.get_by_role("row", name="cirros")).to_contain_text("qcow2")
    follow(page, "Quotas")
    for service, text in {"Compute": "Servers53 of 60", "Network": "Routers2 of", "Volumes": "255 GB of"}.items():
        expect(page.get_by_role("region", name=service)).to_contain_text(text)
    assert_accessible(page)


def test_an_administrator_sees_the_resources_of_all_projects_or_of_one(page: Page) -> None:
    follow(page, "Storage")
    expect(page.get_by_role("row", name="backups").get_by_role("cell", name="demo")).to_be_visible()
    button(page, "This project").click()
    expect(page.get_by_role("heading", name="Volumes of project demo")).to_be_visible()
    switch_project(page, "admin")
    expect(page.get_by_text("There are none.")).to_be_visible()
    switch_project(page, "demo")
    expect(page.locator("td.name")).to_have_count(3)


def test_a_server_on_a_dead_host_is_evacuated_from_its_page(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    actions = page.get_by_role("region", name="Actions").get_by_role("button")
    page.goto(f"{cloud.url}/#/servers/{find_servers(cloud, f'host={DOWN}&status=ACTIVE')[0]['id']}")
    expect(page.locator("h2 + .badge")).to_have_text("host down")
    expect(actions).to_have_text(["Evacuate", "Delete", "More actions"])
    expect(page.get_by_role("alert")).to_contain_text("The host is down")
    actions.first.click()
    submit_dialog(page)
    expect(page.locator("h2 + .badge")).to_have_text("SHUTOFF")
    button(page, "Start").click()
    expect(actions).to_have_text(["Stop", "Reboot", "Resize", "Delete", "More actions"])
    expect(page.get_by_role("alert")).to_be_hidden()
    screenshot(page, "page-server")
    actions.last.click()
    assert_accessible(page)


def test_a_user_sees_a_dead_host_if_the_policy_allows_it(browser: Browser, tmp_path: Path) -> None:
    (policy := tmp_path / "policy.yaml").write_text('"os_compute_api:servers:show:host_status:unknown-only": "@"\n')
    with running(tmp_path, 1, f"{troubled_cloud.CONFIGURATION}[oslo_policy]\npolicy_file = {policy}\n") as cloud:
        cloud.create_server("web")
        with open_tab(browser, cloud.url) as page:
            sign_in(page, "demo", cloud.password("demo"))
            follow(signed_in(page), "Servers")
            expect(page.locator("td .badge")).to_have_text("ACTIVE")
            cloud.call("POST", "lab/faults", {"fault": {"kind": "agent-silent", "host": "sim-0001"}})
            expect(page.locator("td .badge")).to_have_text("host down")
            follow(page, "web")
            expect(page.locator("h2 + .badge")).to_have_text("host down")
