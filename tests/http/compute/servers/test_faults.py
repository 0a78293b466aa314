"""Host names in failure messages are visible to administrators only."""

from __future__ import annotations

from pathlib import Path

from tests.support.cloud import start_cloud
from tests.support.resources import create, wait_for_status

HOST = "sim-0001"


def test_the_name_of_a_host_is_shown_to_administrators_only(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", hosts=1, config="[simulated]\nfaults = spawn@1-9\n") as here:
        demo, admin = here.demo.at("2.96"), here.admin.at("2.96")
        server = create(demo, networks="none")
        fault = wait_for_status(demo, server, "ERROR")["fault"]
        assert fault["message"].startswith("The hypervisor failed: ")
        assert HOST not in str(fault)
        (action,) = demo.get(f"/servers/{server}/os-instance-actions")["instanceActions"]
        path = f"/servers/{server}/os-instance-actions/{action['request_id']}"
        assert HOST not in str(demo.get(path))
        assert HOST in {event["host"] for event in admin.get(path)["instanceAction"]["events"]}
