"""Benchmarks the web UI in Chromium: first paint, size, scrolling, and the cloud's CPU cost of an open tab.

python -m benchmarks.page --hosts 1000 --servers 2000
"""

from __future__ import annotations

import argparse
import json
import os
import tempfile
import time
from pathlib import Path

from playwright.sync_api import Page

from tests.browser.cloud import Cloud, running
from tests.browser.tabs import chromium, open_tab

_SECONDS = 60  # the period of the cloud's own regular work
_FIRST_PAINT = "performance.getEntriesByName('first-contentful-paint')[0].startTime"
_BYTES = """performance.getEntries().filter((entry) => entry.transferSize && entry.initiatorType !== "fetch")
    .reduce((sum, entry) => sum + entry.transferSize, 0)"""
_FRAMES = 120
_SCROLL = f"""async () => {{
    for (let frame = 0; frame < {_FRAMES}; frame++) {{ scrollBy(0, 40); await new Promise(requestAnimationFrame); }}
}}"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hosts", type=int, default=1000)
    parser.add_argument("--servers", type=int, default=2000)
    parser.add_argument("--screenshot", type=Path, help="save a screenshot of the web UI to this file")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, running(Path(directory), arguments.hosts) as cloud:
        while len(cloud.call("GET", "placement/resource_providers")["resource_providers"]) < arguments.hosts:
            time.sleep(5)
        for done in range(0, arguments.servers, 100):
            cloud.create_server("s", "m1.xlarge", min_count=min(100, arguments.servers - done), networks="none")
        with chromium() as browser, open_tab(browser, f"{cloud.url}/healthz") as page:
            time.sleep(3)  # the browser is still starting
            page.goto(cloud.page_url())
            _measure_browser(page, cloud)
            page.screenshot(path=arguments.screenshot)
            page.keyboard.press("Escape")
            print(f"CPU of the cloud with the tab: {_measure_cpu_share(cloud):.1%}")
        print(f"CPU of the cloud without it: {_measure_cpu_share(cloud):.1%}")


def _measure_browser(page: Page, cloud: Cloud) -> None:
    page.wait_for_selector(".card")
    print(f"hosts drawn after {page.evaluate('performance.now()'):.0f} ms")
    print(f"first paint after {page.evaluate(_FIRST_PAINT):.0f} ms; files: {page.evaluate(_BYTES) / 1000:.0f} kB")
    tools = page.context.new_cdp_session(page)
    tools.send("Performance.enable", {"timeDomain": "threadTicks"})

    def milliseconds() -> float:
        metrics = {row["name"]: row["value"] for row in tools.send("Performance.getMetrics")["metrics"]}
        return float(1000 * metrics["TaskDuration"])

    before = milliseconds()
    page.evaluate(_SCROLL)
    print(f"CPU of the tab for a frame while scrolling: {(milliseconds() - before) / _FRAMES:.1f} ms")
    page.evaluate("scrollTo(0, 0)")
    before = milliseconds()
    cloud.create_server("one-more", networks="none")
    page.wait_for_timeout(3000)
    print(f"CPU of the tab in the three seconds after a new server: {milliseconds() - before:.0f} ms")
    page.click(".decisions button")
    page.wait_for_selector(".host.winner")


def _measure_cpu_share(cloud: Cloud) -> float:
    stat = Path(f"/proc/{json.loads((cloud.state_dir / 'process.json').read_text())['pid']}/stat")

    def seconds() -> float:
        return sum(map(int, stat.read_text().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")

    before = seconds()
    time.sleep(_SECONDS)
    return (seconds() - before) / _SECONDS


if __name__ == "__main__":
    main()
