"""The recoveries of failed hosts in the web UI's Hosts view."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.browser.cloud import SECONDS, Cloud, running
from tests.browser.controls import assert_accessible, button, fill, follow, submit_dialog
from tests.browser.host_maintenance import CONFIGURATION, MARKUP, add_fault, add_servers, card, list_names, region, rows
from tests.support.waiting import wait_until

Screenshot = Callable[[Page, str], None]

pytestmark = pytest.mark.full

HOST = "sim-0002"
PROTECTED = {"kilonova:ha": "rebuild"}
TIMEOUTS = "[DEFAULT]\nreport_interval = 1\nservice_down_time = 6\n[ha]\nstartup_delay = 0\nretry_interval = 1\n"


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[Cloud]:
    """Eight hosts, of which HOST is in the mode `recover` and has three protected servers."""
    with running(tmp_path, 8, CONFIGURATION + TIMEOUTS) as started:
        add_servers(started, HOST, "web", 3, metadata=PROTECTED)
        set_mode(started, "recover")
        yield started


@pytest.fixture
def recovery(page: Page) -> Locator:
    """The place in the Hosts view where the recovery of HOST will appear."""
    follow(page, "Hosts")
    expect(card(page, HOST)).to_contain_text("HA: recover")
    return region(page, f"Recovery of {HOST}")


def set_mode(cloud: Cloud, mode: str) -> None:
    cloud.call("PUT", "scheduler/ha/modes", {"mode": {"scope": "host", "name": HOST, "mode": mode}})


def expect_status(recovery: Locator, status: str) -> None:
    expect(recovery.locator("h3 + .badge")).to_have_text(status)


def test_a_recovery_appears_by_itself_and_is_retried(page: Page, cloud: Cloud, recovery: Locator) -> None:
    local = add_servers(cloud, HOST, MARKUP)
    card(page, HOST).get_by_role("button").click()
    button(page, "Preview recovery").click()
    plan = region(page, f"Recovery plan for {HOST}")
    expect(rows(plan, "Moves")).to_have_count(3)
    expect(rows(plan, "Would not be recovered")).to_contain_text("disks are local")
    follow(page, "Hosts")

    add_fault(cloud, "server-hold", server="web-3")
    add_fault(cloud, "host-unreachable", host=HOST)
    expect(recovery).to_contain_text("2 of 4 servers evacuated, 1 moving")
    expect(card(page, HOST).locator(".heading .badge")).to_have_text("fenced")
    expect(page.locator(".host.source")).to_contain_text(HOST)
    cloud.call("DELETE", f"lab/faults/{cloud.call('GET', 'lab/faults')['faults'][0]['id']}")
    expect_status(recovery, "incomplete")
    expect(rows(recovery, "Events").locator("b")).to_have_text(["suspected", "fencing", "evacuating", "incomplete"])
    expect(rows(recovery, "Not recovered")).to_contain_text(MARKUP)
    assert_accessible(page)
    button(recovery, "Cancel recovery").click()
    submit_dialog(page)
    expect_status(recovery, "cancelled")

    cloud.call("POST", f"compute/v2.1/servers/{local}/metadata", {"metadata": PROTECTED})
    button(recovery, "Retry").click()
    expect_status(recovery, "done")
    assert list_names(cloud, HOST) == []


def test_an_unfenced_host_is_evacuated_only_after_its_name_is_typed(
    page: Page, cloud: Cloud, recovery: Locator, screenshot: Screenshot
) -> None:
    for number in (1, 3, 4, 6, 7):
        add_servers(cloud, f"sim-000{number}", f"app{number}", 2 + number % 3, "m1.medium")
    add_fault(cloud, "host-unreachable", host=HOST, fencing="fails")
    expect(recovery).to_contain_text("What to do: Repair the fence device")
    expect(recovery).not_to_contain_text("`")
    expect(card(page, HOST).locator(".heading .badge")).to_have_text("down")
    screenshot(page, "page-recovery")
    button(recovery, "Confirm that the host is off").press("Enter")
    dialog = page.get_by_role("dialog", name=f"Is {HOST} powered off?")
    expect(dialog).to_contain_text("its servers will run twice")
    fill(dialog, type="sim-0001")
    page.keyboard.press("Enter")
    expect(dialog.get_by_role("alert")).to_contain_text("Nothing was confirmed.")
    assert_accessible(page)
    assert cloud.call("GET", f"scheduler/hosts/{HOST}/recovery")["recovery"]["servers"] == []
    submit_dialog(page, type=HOST)
    expect_status(recovery, "done")
    expect(rows(recovery, "Events").filter(has_text="By admin.")).to_contain_text("confirmed that the host is off")
    assert list_names(cloud, HOST) == []

    cloud.call("DELETE", "lab/faults")
    region(page, "Earlier recoveries").get_by_role("link", name=HOST).click()
    expect(recovery).to_contain_text(f"openstack compute service set --up {HOST} nova-compute")
    wait_until(
        lambda: all(
            row["status"] == "completed" for row in cloud.call("GET", "compute/v2.1/os-migrations")["migrations"]
        ),
        SECONDS,
    )
    (service,) = cloud.call("GET", f"compute/v2.1/os-services?host={HOST}")["services"]
    cloud.call("PUT", f"compute/v2.1/os-services/{service['id']}", {"forced_down": False})
    button(page, "Restore").click()
    submit_dialog(page)
    expect(region(page, "Restore")).to_contain_text("3 of 3 servers moved")
    expect(recovery).not_to_contain_text("forced down")


def test_a_host_that_responds_cannot_be_confirmed_off(page: Page, cloud: Cloud, recovery: Locator) -> None:
    add_fault(cloud, "agent-silent", host=HOST)
    expect(recovery).to_contain_text("What to do: Restart the host's agent")
    expect(recovery.get_by_role("button")).to_have_text(["Cancel recovery"])
    cloud.call("DELETE", "lab/faults")
    expect(region(page, "Earlier recoveries").get_by_role("listitem")).to_have_text(f"{HOST}returned")
    expect(recovery).to_have_count(0)


def test_a_confirmation_is_withdrawn_when_its_host_returns(page: Page, cloud: Cloud, recovery: Locator) -> None:
    set_mode(cloud, "report")
    add_fault(cloud, "host-unreachable", host=HOST)
    follow(page, f"Recovery of {HOST}")
    expect_status(recovery, "reported")
    button(recovery, "Confirm that the host is off").click()
    expect(page.get_by_role("dialog")).to_be_visible()
    cloud.call("DELETE", "lab/faults")
    expect_status(recovery, "returned")
    expect(page.get_by_role("dialog")).to_have_count(0)


def test_a_pause_holds_a_recovery_which_is_cancelled_and_retried(page: Page, cloud: Cloud, recovery: Locator) -> None:
    button(page, "Pause fencing").click()
    submit_dialog(page)
    expect(page.get_by_text("fencing is paused")).to_be_visible()
    add_fault(cloud, "host-unreachable", host=HOST)
    expect_status(recovery, "held")
    assert_accessible(page)
    button(recovery, "Cancel recovery").click()
    submit_dialog(page)
    expect_status(recovery, "cancelled")
    button(page, "Resume fencing").click()
    submit_dialog(page)
    assert len(list_names(cloud, HOST)) == 3
    button(recovery, "Retry").click()
    expect_status(recovery, "done")
    assert list_names(cloud, HOST) == []
