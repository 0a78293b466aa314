"""The web UI's Requests view."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from tests.browser.cloud import Cloud
from tests.browser.controls import assert_accessible, button, follow

Screenshot = Callable[[Page, str], None]


def test_a_request_shows_its_sql_and_is_copied_as_curl(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    cloud.create_server("logged")
    with pytest.raises(AssertionError, match="availability zone"):
        cloud.start_server("lost", availability_zone="moon")
    cloud.call("GET", "compute/v2.1/servers?name=logged", user="demo")
    follow(page, "Requests")
    page.get_by_text("servers?name=logged").click()
    expect(page.locator("details[open] ol")).to_contain_text("SELECT")
    screenshot(page, "page-requests")
    page.get_by_label("Search").fill("get name=logged")
    expect(page.locator("details")).to_have_count(1)
    assert_accessible(page)

    button(page, "Copy as curl").click()
    command = page.evaluate("navigator.clipboard.readText()")
    variables = {"PATH": os.environ["PATH"], "OS_TOKEN": cloud.session("demo")["token"]}
    assert '"name":"logged"' in subprocess.check_output(["sh", "-c", command], env=variables, text=True)
    page.get_by_label("Errors only").check()
    expect(page.get_by_text("No request matches.")).to_be_visible()
    page.get_by_label("Search").fill("post 400")
    expect(page.locator("summary").first).to_contain_text("availability zone")
