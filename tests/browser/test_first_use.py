"""What a new user sees of a cloud from a file: 12 hosts in three zones, and the project shop."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from tests.browser.cloud import Cloud
from tests.browser.controls import assert_accessible, button, follow
from tests.browser.tabs import open_tab, sign_in, signed_in

FILE = """
zones: [az1, az2, az3]
hosts: [{name: compute, count: 12}]
flavors: [{name: huge, vcpus: 2, ram: 9999999, disk: 1, extra_specs: {"hw:cpu_sockets": 1}}]
keypairs: [name: deploy]
projects: [{name: shop, quotas: {compute: {ram: -1}}}]
"""


class ShopCloud(Cloud):
    web = ""

    def session(self, user: str) -> Any:
        body = {"user": user, "password": self.password(user), "project": "shop"}
        return self.http.post(f"{self.url}/page/sign-in/password", json=body).json()["session"]


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ShopCloud]:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "cloud.yaml").write_text(FILE)
    with closing(ShopCloud(folder / "state")) as cloud:
        cloud.start("--cloud-file", str(folder / "cloud.yaml"))
        group = {"server_group": {"name": "apart", "policy": "anti-affinity"}}
        hints = {"group": cloud.call("POST", "compute/v2.1/os-server-groups", group, "demo")["server_group"]["id"]}
        more = {"key_name": "deploy", "tags": ["blue"], "metadata": {"role": "frontend"}, "hints": hints}
        cloud.web = cloud.create_server("web", **more)
        cloud.create_server("warehouse", "huge")
        yield cloud
        cloud.run("down")


def test_the_page_opens_in_the_files_project_and_a_drain_notes_another_zone(page: Page, cloud: ShopCloud):
    expect(page.get_by_role("banner").get_by_label("Project").locator(":checked")).to_have_text("shop")
    assert page.get_by_role("banner").bounding_box()["height"] < 60, "the header needs a second row"
    failed: list[str] = []
    page.on("response", lambda response: response.status < 400 or failed.append(response.url))
    with page.expect_response(re.compile("scheduler/rebalance")):
        follow(page, "Hosts")
    expect(page.locator(".cards > li")).to_have_count(12)
    order = [f"host-compute-{first + step}" for first in (1, 2, 3) for step in (0, 3, 6, 9)]
    assert page.locator(".cards > li").evaluate_all("cards => cards.map(({ id }) => id)") == order

    server = cloud.settled(cloud.web)
    host, zone = server["OS-EXT-SRV-ATTR:host"], server["OS-EXT-AZ:availability_zone"]
    with page.expect_response(re.compile("/batch")):
        page.locator(f"#host-{host} button").click()
    button(page, "Preview drain").click()
    move = page.get_by_role("list", name="Moves")
    services = cloud.call("GET", "compute/v2.1/os-services?binary=nova-compute")["services"]
    others = [one for one in services if one["host"] != host]
    for in_zone, note in ((False, rf" Its zone changes from {zone} to az\d\."), (True, "")):
        for one in others:
            status = "enabled" if (one["zone"] == zone) == in_zone else "disabled"
            cloud.call("PUT", f"compute/v2.1/os-services/{one['id']}", {"status": status})
        button(page, "Plan again").click()
        expect(move).to_have_text(re.compile(rf"Drains {host}\.{note}$"))
    for one in others:
        cloud.call("PUT", f"compute/v2.1/os-services/{one['id']}", {"status": "enabled"})
    assert failed == []


def test_a_server_shows_its_settings_and_the_lists_have_them(page: Page, cloud: ShopCloud, screenshot):
    follow(page, "Servers")
    expect(page.get_by_role("row", name="warehouse").locator(".fault")).to_have_text("No valid host was found.")
    follow(page, "web")
    for fact in ("Key pairdeploy", "Server groupapart anti-affinity", "Tagsblue", "Metadatarole=frontend"):
        expect(page.locator(".server-facts")).to_contain_text(fact)
    expect(page.locator(".server > .row .badge")).to_have_text(["ACTIVE", "simulated"])
    expect(page.get_by_role("region", name="Usage")).to_be_hidden()

    follow(page, "apart")
    expect(page.get_by_role("row", name="apart shop anti-affinity web")).to_be_visible()
    for tab, row in (
        ("Key pairs", "deploy demo ssh"),
        ("Aggregates", "az1 az1 compute-1 compute-4 compute-7 compute-10"),
        ("Flavors", "huge 2 9.5 TB 1 GB 0 GB yes hw:cpu_sockets=1"),
    ):
        follow(page, tab)
        expect(page.get_by_role("row", name=row)).to_be_visible()
    screenshot(page, "page-compute")
    assert_accessible(page)


def test_a_phone_has_a_menu_and_actions_only_for_selected_servers(page: Page):
    page.set_viewport_size({"width": 390, "height": 844})
    views, menu = page.get_by_role("navigation", name="Views"), page.get_by_role("button", name="Menu")
    expect(views).to_be_hidden()
    menu.click()
    expect(button(page, "Sign out")).to_be_visible()
    page.keyboard.press("Escape")
    expect(menu).to_have_attribute("aria-expanded", "false")
    menu.click()
    follow(page, "Servers")
    expect(views).to_be_hidden()
    expect(page.get_by_role("region", name="Problems")).to_be_visible()
    assert page.locator("tbody tr").first.bounding_box()["y"] < 844 / 2
    expect(button(page, "Stop")).to_be_hidden()
    page.get_by_label("Select web").check()
    expect(button(page, "Stop")).to_be_in_viewport()
    assert_accessible(page)


@pytest.mark.full
def test_a_member_has_the_lists_without_aggregates(browser: Browser, cloud: ShopCloud):
    with open_tab(browser, f"{cloud.url}/#/compute/key-pairs") as page:
        sign_in(page, "demo", cloud.password("demo"))
        expect(page.get_by_role("row", name="deploy demo ssh")).to_be_visible()
        tabs = page.get_by_role("navigation", name="Resources").get_by_role("link")
        expect(tabs).to_have_text(["Flavors", "Key pairs", "Server groups"])


@pytest.mark.parametrize(
    ("user", "hypervisor", "usage"),
    [
        ("admin", "kvm", "CPU time"),
        pytest.param("admin", "simulated", None, marks=pytest.mark.full),
        pytest.param("demo", "kvm", "policy does not let you", marks=pytest.mark.full),
    ],
)
def test_in_other_clouds_the_counters_tell_whether_a_guest_is_simulated(browser, cloud, user, hypervisor, usage):
    def change(route: Route, **values: Any) -> None:
        response = route.fetch()
        route.fulfill(response=response, json=response.json() | values)

    with open_tab(browser, "about:blank") as page:
        page.route("**/page/cloud", lambda route: change(route, simulated=False))
        page.route("**/diagnostics", lambda route: change(route, hypervisor=hypervisor), times=1)
        page.goto(cloud.url)
        page.get_by_label("Project").fill("shop")
        sign_in(page, user, cloud.password(user))
        signed_in(page).goto(f"{cloud.url}/#/servers/{cloud.web}")
        if usage:
            expect(page.get_by_role("region", name="Usage")).to_contain_text(usage)
        expect(page.locator(".server > .row .badge")).to_have_text(["ACTIVE"] if usage else ["ACTIVE", "simulated"])
