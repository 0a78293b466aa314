"""The changePassword and trigger_crash_dump server actions."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.compute_client import ComputeClient
from tests.support.resources import (
    act,
    boot_bare,
    console,
    delete,
    upload_image,
    wait_for_latest_action,
    wait_for_status,
)


@pytest.fixture
def server(demo):
    made = boot_bare(demo, imageRef=upload_image(demo, hw_qemu_guest_agent="yes"))
    yield made
    delete(demo, made["id"])


def test_a_guest_gets_another_password(demo: ComputeClient, server: dict[str, Any]) -> None:
    act(demo, server, "changePassword", {"adminPass": "a new one"}, status=202, until="ACTIVE")
    assert "password was changed" in console(demo, server)
    assert wait_for_latest_action(demo, server) == ("changePassword", [("compute_set_admin_password", "Success")])


def test_a_guest_that_has_shut_down_keeps_its_password(
    demo: ComputeClient, admin: ComputeClient, server: dict[str, Any]
) -> None:
    act(demo, server, "os-stop", status=202, until="SHUTOFF")
    path, body = f"/servers/{server['id']}/action", {"changePassword": {"adminPass": "a new one"}}
    assert "while it is in vm_state stopped" in demo.refused(409, "POST", path, body)
    act(admin, server, "os-resetState", {"state": "active"}, status=202)
    assert "is not running" in demo.refused(409, "POST", path, body)
    assert wait_for_latest_action(demo, server) == ("changePassword", [("compute_set_admin_password", "Error")])
    assert wait_for_status(demo, server, "ACTIVE")["OS-EXT-STS:task_state"] is None


def test_a_guest_writes_a_crash_dump(demo: ComputeClient, server: dict[str, Any]) -> None:
    path = f"/servers/{server['id']}/action"
    assert demo.at("2.16").status("POST", path, {"trigger_crash_dump": None}) in (400, 404)
    demo.at("2.17").refused(400, "POST", path, {"trigger_crash_dump": {}})
    demo.at("2.17").ok("POST", path, {"trigger_crash_dump": None}, status=202)
    assert wait_for_latest_action(demo, server) == ("trigger_crash_dump", [("compute_trigger_crash_dump", "Success")])
    assert "the kernel has written a crash dump" in console(demo, server)


def test_a_guest_that_is_off_cannot_dump(demo: ComputeClient, admin: ComputeClient, server: dict[str, Any]) -> None:
    act(demo, server, "os-stop", status=202, until="SHUTOFF")
    path, body = f"/servers/{server['id']}/action", {"trigger_crash_dump": None}
    assert "while it is in vm_state stopped" in demo.at("2.17").refused(409, "POST", path, body)
    act(admin, server, "os-resetState", {"state": "error"}, status=202)
    demo.at("2.17").ok("POST", path, body, status=202)
    assert wait_for_latest_action(demo, server) == ("trigger_crash_dump", [("compute_trigger_crash_dump", "Error")])
