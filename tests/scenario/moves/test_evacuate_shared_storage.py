"""The field `onSharedStorage` of an evacuation must agree with what the destination finds."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.scenario.move_helpers import boot_with_volume, force_down, host_of, last_migration
from tests.support.api_client import send
from tests.support.cloud import start_cloud
from tests.support.compute_client import BASE, COMPUTE, ComputeClient
from tests.support.resources import wait_for_status


def evacuate(admin: ComputeClient, server: str, shared: bool | str, status: str) -> dict[str, Any]:
    headers = {"X-Auth-Token": admin.token, "OpenStack-API-Version": "compute 2.13"}
    body = {"evacuate": {"onSharedStorage": shared}}
    response = send(admin.transport, "POST", f"{BASE}{COMPUTE}/servers/{server}/action", body, headers)
    assert (response.status, response.body["adminPass"] is None) == (200, str(shared) == "True")
    return wait_for_status(admin, server, status)


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True], ids=["local", "shared"])
def test_a_wrong_on_shared_storage_fails_the_evacuation_and_the_right_one_succeeds(
    tmp_path: Path, shared: bool
) -> None:
    config = "[simulated]\nshared_storage = nfs\n" if shared else ""
    with start_cloud(tmp_path / "state", hosts=3, config=config) as here:
        server, _ = boot_with_volume(here.demo)
        admin, source, used = here.admin.at("2.13"), host_of(here, server), here.used()
        force_down(here, source)

        fault = evacuate(admin, server, str(not shared), "ERROR")["fault"]
        assert fault["code"] == 500
        assert f"onSharedStorage is {str(not shared).lower()}, but" in fault["message"]
        assert (host_of(here, server), here.used(), last_migration(here, server)["status"]) == (source, used, "failed")
        path = f"/servers/{server}/os-instance-actions"
        request = admin.get(path)["instanceActions"][0]["request_id"]
        events = admin.get(f"{path}/{request}")["instanceAction"]["events"]
        assert [event["result"] for event in events if event["event"] == "compute_rebuild_instance"] == ["Error"]

        evacuate(admin, server, shared, "ACTIVE")
        assert host_of(here, server) != source
        console = admin.ok("POST", f"/servers/{server}/action", {"os-getConsoleOutput": {}})["output"]
        assert f"boot {2 if shared else 1} at" in console  # the count is on the root disk


def test_an_empty_password_is_returned_unless_the_disk_is_kept(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", hosts=2) as here:
        server, _ = boot_with_volume(here.demo)
        admin, path = here.admin.at("2.13"), f"/servers/{server}/action"
        force_down(here, source := host_of(here, server))
        admin.refused(400, "POST", path, {"evacuate": {"onSharedStorage": True, "adminPass": ""}})
        assert admin.ok("POST", path, {"evacuate": {"onSharedStorage": False, "adminPass": ""}}) == {"adminPass": ""}
        wait_for_status(admin, server, "ACTIVE")
        assert host_of(here, server) != source
