"""The web UI's Scheduler and eligibility views, on a separate busy cloud."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.browser import busy_cloud
from tests.browser.cloud import Cloud, running
from tests.browser.controls import assert_accessible, assert_fits_a_phone

Screenshot = Callable[[Page, str], None]

TRANSFERRED = """performance.getEntries()
    .filter((entry) => entry.encodedBodySize && entry.initiatorType !== "fetch")
    .reduce((sum, entry) => sum + entry.encodedBodySize, 0)"""
PAUSE_FLIGHTS = """new MutationObserver(() => document.querySelector(".flying")?.getAnimations()[0].pause())
    .observe(document.body, {childList: true})"""


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    with running(tmp_path_factory.mktemp("busy"), 24, busy_cloud.CONFIGURATION) as started:
        busy_cloud.fill(started)
        yield started


def test_a_decision_unfolds_its_funnel_and_lights_up_the_hosts(page: Page, screenshot: Screenshot) -> None:
    page.get_by_role("button", name="Create replica").press("Enter")
    expect(page.locator(".chain")).to_have_text("24 → 12 → 4 → 1")
    expect(page.locator(".funnel li", has_text="Group Anti Affinity")).to_contain_text("−8 hosts")
    for fate, hosts in {"winner": 1, "fallen": 8, "absent": 12}.items():
        expect(page.locator(f".host.{fate}")).to_have_count(hosts)
    expect(page.locator(".fit")).to_contain_text("out first")
    page.locator(":focus").blur()
    screenshot(page, "scheduler")
    assert_accessible(page)
    page.locator(".host.fallen button").first.press("Enter")
    expect(page.get_by_role("dialog")).to_contain_text("ServerGroupAntiAffinityFilter dropped it")
    page.keyboard.press("Escape")
    page.get_by_role("button", name="no valid host").click()
    expect(page.locator(".chain")).to_contain_text("→ 0")
    expect(page.locator(".host.winner")).to_have_count(0)


def test_a_decision_is_played_stage_by_stage(page: Page, screenshot: Screenshot) -> None:
    page.get_by_role("button", name="Create replica").click()
    for stage in range(1, 5):
        page.get_by_role("button", name="Next step").click()
        expect(page.locator(".caption")).to_contain_text(f"Stage {stage} of 8")
        expect(page.locator(".host.absent")).to_have_count(12 if stage == 4 else 0)
    expect(page.locator(".host.fallen, .host.winner")).to_have_count(0)
    screenshot(page, "play")
    page.get_by_role("button", name="Play").click()
    expect(page.get_by_text("Stage 4 of 8")).to_be_hidden()


def test_what_if_moves_the_funnel_and_creates_nothing(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    servers = cloud.call("GET", "compute/v2.1/servers?all_tenants=1")["servers"]
    form, chain = page.get_by_role("form", name="What if"), page.locator(".chain")
    page.emulate_media(color_scheme="light")
    form.get_by_label("Group").select_option(label="database · anti-affinity")
    expect(chain).to_have_text("24 → 24 → 15 → 1")
    form.get_by_label("Zone").select_option("east")
    expect(page.locator(".fit")).to_contain_text("3 more m1.small fit")
    form.get_by_label("Servers").fill("4")
    expect(chain).to_contain_text("→ 0")
    screenshot(page, "what-if")
    form.get_by_label("Group").select_option("")
    form.get_by_label("Hints").fill("group=nonsense")
    expect(page.get_by_role("alert")).to_contain_text("nonsense")
    assert cloud.call("GET", "compute/v2.1/servers?all_tenants=1")["servers"] == servers


def test_eligibility_is_recomputed_when_a_filter_is_switched(page: Page, screenshot: Screenshot) -> None:
    page.get_by_role("link", name="Host eligibility").click()
    cells = page.get_by_role("row", name="g1.gpu").get_by_role("cell")
    expect(cells.last).to_contain_text("allowed")
    page.get_by_label("AggregateInstanceExtraSpecsFilter").check()
    expect(cells).to_contain_text(["blocked", "partly", "allowed"])
    screenshot(page, "board")
    assert_accessible(page)


def test_a_user_sees_the_project_and_no_name_of_a_host(user_page: Page, screenshot: Screenshot) -> None:
    user_page.get_by_role("button", name="spare-1").click()
    expect(user_page.locator(".answer")).to_contain_text("group")
    expect(user_page.get_by_role("link", name="Host eligibility")).to_have_count(0)
    expect(user_page.locator(".fit")).to_contain_text("quota of servers")
    assert "sim-0" not in user_page.content()
    screenshot(user_page, "project")


def test_the_page_with_its_curves_is_smaller_than_150_kb(page: Page) -> None:
    assert page.evaluate("window.uPlot") is None
    page.get_by_text("Curves").click()
    expect(page.locator(".curve canvas")).to_have_count(2)
    assert page.evaluate(TRANSFERRED) < 150_000
    page.get_by_text("Curves").click()
    expect(page.locator(".curve")).to_have_count(0)


def test_a_square_blinks_while_it_builds_and_flies_when_it_migrates(page: Page, cloud: Cloud) -> None:
    fault = cloud.call("POST", "lab/faults", {"fault": {"kind": "server-hold", "server": "try-m1.small"}})["fault"]
    expect(page.locator(".fit")).to_contain_text("m1.small")
    page.get_by_role("button", name="Create", exact=True).click()
    square = page.get_by_title("try-m1.small")
    expect(square).to_have_css("animation-name", "blink")
    cloud.call("DELETE", f"lab/faults/{fault['id']}")
    expect(square).to_have_attribute("title", "try-m1.small: ACTIVE")
    server = str(square.get_attribute("id")).removeprefix("server-")
    page.evaluate(PAUSE_FLIGHTS)
    moved = busy_cloud.act(cloud, server, {"os-migrateLive": {"host": None, "block_migration": "auto"}})
    expect(page.locator(f"#host-{moved['OS-EXT-SRV-ATTR:host']} #server-{server}")).to_be_visible()
    flying = page.locator(".flying")
    expect(flying).to_be_visible()
    flying.evaluate("(square) => (square.style.left = '600px')")  # wherever the two hosts are
    assert_fits_a_phone(page)
    flying.evaluate("(square) => square.getAnimations()[0].finish()")
    expect(flying).to_have_count(0)
    cloud.call("DELETE", f"compute/v2.1/servers/{server}")
    expect(square).to_have_count(0)
