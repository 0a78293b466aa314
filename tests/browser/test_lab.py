"""The web UI's lab view, and the timeline of a server that meets injected faults."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.browser.cloud import Cloud, running
from tests.browser.controls import assert_accessible, button, fill, follow, submit_dialog

Screenshot = Callable[[Page, str], None]


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    """A cloud of their own, because these tests break and reset it."""
    with running(tmp_path_factory.mktemp("laboratory"), hosts=3) as started:
        yield started


def server_names(cloud: Cloud) -> list[str]:
    return [server["name"] for server in cloud.call("GET", "compute/v2.1/servers", user="demo")["servers"]]


def test_a_broken_host_and_a_slow_image_show_in_the_timeline(page: Page, cloud: Cloud, screenshot: Screenshot) -> None:
    follow(page, "Lab")
    page.get_by_role("button", name="driver-error").click()
    submit_dialog(page, times="1")
    page.get_by_role("button", name="slow-image").click()
    submit_dialog(page, image="cirros-0.6.3-x86_64-disk", seconds="1.2")
    expect(button(page, "Remove")).to_have_count(2)
    assert_accessible(page)
    screenshot(page, "page-laboratory")

    page.goto(f"{cloud.url}/#/servers/{cloud.create_server('web-1')}")
    expect(page.locator(".finding")).to_contain_text("The step 'spawn' failed on sim-")
    expect(page.locator(".story li")).to_contain_text(["decision", "undo spawn", "Attempt 2", "image download"])
    assert_accessible(page)
    screenshot(page, "page-story")

    follow(page, "Lab")
    button(page, "Remove").click()
    expect(page.get_by_text("No fault is active.")).to_be_visible()


def test_a_snapshot_brings_back_what_a_reset_removes(page: Page, cloud: Cloud) -> None:
    def press(verb: str, message: str) -> None:
        button(panel, verb).click()
        submit_dialog(page)
        expect(panel).to_contain_text(message)

    cloud.create_server("saved")
    follow(page, "Lab")
    panel = page.get_by_role("region", name="Snapshots")
    fill(panel, name="before")
    button(panel, "Save snapshot").click()
    expect(button(panel, "Restore")).to_be_visible()
    press("Reset", "as it was at its first start")
    assert server_names(cloud) == []
    press("Restore", "before is restored")
    assert "saved" in server_names(cloud)
    press("Delete", "before is deleted")
    expect(button(panel, "Restore")).to_be_hidden()


def test_calls_are_recorded_downloaded_compared_and_replayed(page: Page, cloud: Cloud) -> None:
    aggregate = cloud.call("POST", "compute/v2.1/os-aggregates", {"aggregate": {"name": "fast"}})["aggregate"]
    follow(page, "Lab")
    button(page, "Start new recording").click()
    expect(button(page, "Stop recording")).to_be_visible()
    cloud.call("DELETE", f"compute/v2.1/os-aggregates/{aggregate['id']}")
    button(page, "Stop recording").click()
    with page.expect_download() as download:
        button(page, "Download").click()
    saved = download.value.path().read_text()
    assert "os-aggregates" in saved
    assert json.loads(saved) == cloud.call("GET", "lab/recording/calls")

    large = json.dumps(json.loads(saved) | {"padding": "x" * 200_000})  # more than other requests may have
    download.value.path().write_text(large)
    page.get_by_label("Saved recording").set_input_files(download.value.path())
    button(page, "Compare with this recording").click()
    expect(page.get_by_text("No difference.")).to_be_visible()
    button(page, "Replay").click()
    expect(page.get_by_role("alert")).to_contain_text("status: was 200, is 404")

    page.get_by_label("Saved recording").set_input_files(__file__)
    button(page, "Replay").click()
    expect(page.get_by_role("alert")).to_contain_text("test_lab.py cannot be used: it is not valid JSON.")


@pytest.mark.full
def test_another_cloud_is_created_and_deleted(page: Page, cloud: Cloud) -> None:
    follow(page, "Lab")
    panel = page.get_by_role("region", name="More clouds")
    fill(panel, hosts="2", seed="0")
    button(panel, "Create cloud").click()
    expect(panel).to_contain_text("2 hosts, seed 0")
    button(panel, "Delete").click()
    submit_dialog(page)
    assert cloud.call("GET", "lab/clouds") == {"clouds": []}
