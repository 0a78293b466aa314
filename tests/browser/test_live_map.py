"""The map of hosts while its cloud is reset, stopped, and started again much larger."""

from __future__ import annotations

from pathlib import Path

from playwright.sync_api import Browser, expect

from tests.browser.cloud import running
from tests.browser.tabs import open_tab
from tests.takeover.offline import execute


def test_the_map_follows_a_reset_and_a_restart_and_groups_a_large_cloud(browser: Browser, tmp_path: Path) -> None:
    with running(tmp_path, hosts=2) as cloud, open_tab(browser, cloud.page_url()) as page:
        cloud.create_server("before")
        expect(page.get_by_title("before: ACTIVE")).to_be_visible()
        cloud.call("POST", "lab/faults", {"fault": {"kind": "host-full", "host": "sim-0002"}})
        expect(page.locator("#host-sim-0002")).to_contain_text("100%")
        expect(page.get_by_text("Run by")).to_have_count(0)
        execute(
            f"sqlite:///{cloud.state_dir}/databases/cell1.db",
            "UPDATE services SET owner = 'nova' WHERE host = 'sim-0001'",
        )
        expect(page.locator(".host .note")).to_have_text(["Run by Nova", "Run by Kilonova"], timeout=30_000)
        cloud.call("POST", "lab/reset")
        expect(page.get_by_role("heading", name="2 hosts, 0 servers")).to_be_visible()

        port = cloud.url.rpartition(":")[2]
        assert cloud.stop() == 0
        expect(page.get_by_text("No connection")).to_be_visible()
        cloud.start("--port", port, "--hosts", "1001")
        expect(page.locator(".zone")).to_contain_text("1,001 hosts")
        expect(page.locator(".host")).to_have_count(0)

        page.get_by_role("button", name="What if?").click()
        expect(page.locator(".host.winner")).to_have_count(1)
        page.locator(".zone button").click()
        expect(page.locator(".host")).to_have_count(1000)
        page.get_by_text("Next hosts").click()
        expect(page.locator(".host")).to_have_count(1)
        page.get_by_label("Find a host").fill("sim-004")
        expect(page.locator(".host")).to_have_count(10)
