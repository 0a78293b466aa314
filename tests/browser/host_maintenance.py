"""Prepares clouds for the web UI's Hosts view, and finds the parts of that view."""

from __future__ import annotations

from typing import Any

from playwright.sync_api import Locator, Page

from tests.browser.cloud import SECONDS, Cloud
from tests.support.waiting import wait_until

CONFIGURATION = "[DEFAULT]\nreserved_host_memory_mb = 0\n[simulated]\nvcpus = 8\nmemory_mb = 32768\nlocal_gb = 2000\n"
CONFIGURATION += "[filter_scheduler]\nio_ops_weight_multiplier = 0\n"  # else recent builds decide where servers go
MARKUP = "<img src=x onerror=alert(1)>"


def add_servers(cloud: Cloud, host: str, name: str, count: int = 1, flavor: str = "m1.small", **fields: Any) -> str:
    """Create servers on a host, wait until all are built, and return the id of the first."""
    first = cloud.start_server(name, flavor, "admin", host=host, min_count=count, **fields)
    wait_until(lambda: not cloud.call("GET", "compute/v2.1/servers?status=BUILD")["servers"], SECONDS)
    return first


def list_names(cloud: Cloud, host: str) -> list[str]:
    """The sorted names of a host's servers."""
    return sorted(row["name"] for row in cloud.call("GET", f"compute/v2.1/servers?host={host}")["servers"])


def add_fault(cloud: Cloud, kind: str, **parameters: Any) -> None:
    cloud.call("POST", "lab/faults", {"fault": {"kind": kind, **parameters}})


def card(page: Page, host: str) -> Locator:
    return page.locator(f"#host-{host}")


def region(page: Page, name: str) -> Locator:
    return page.get_by_role("region", name=name, exact=True)


def rows(within: Locator, title: str) -> Locator:
    """The items of a list of servers or events."""
    return within.get_by_role("list", name=title, exact=True).get_by_role("listitem")
