"""Notifications that an all-in-one cloud sends for scheduling requests and server events."""

from __future__ import annotations

import threading
from pathlib import Path
from unittest import mock

import pytest

from kilonova.scheduler.service import Scheduler
from tests.scenario.sent_notifications import CONFIG, sent
from tests.support.cloud import start_cloud
from tests.support.resources import act, boot, create, delete, wait_for_latest_action, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=3)


@pytest.mark.also_with_threads
def test_server_notifications_come_in_both_formats_with_the_requesting_user(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", config=CONFIG) as here:
        demo = here.demo.at("2.96")
        server, user = boot(demo)["id"], here.demo.user
        demo.ok("POST", f"/servers/{server}/action", {"os-stop": None})
        wait_until(lambda: demo.get(f"/servers/{server}")["server"]["status"] == "SHUTOFF")
        delete(demo, server)
    told = [row for row in sent(here) if row["event_type"] != "service.create"]
    phases = [f"{name}.{phase}" for name in ("create", "power_off") for phase in ("start", "end")]
    phases += ["delete.start", "shutdown.start", "shutdown.end", "delete.end"]
    decisions = [f"scheduler.select_destinations.{phase}" for phase in ("start", "end")]
    versioned = [row for row in told if "nova_object.data" in row["payload"]]
    others = [row for row in told if row not in versioned]
    assert [row["event_type"] for row in versioned] == decisions + [f"instance.{phase}" for phase in phases]
    assert [row["event_type"] for row in others] == decisions + [f"compute.instance.{phase}" for phase in phases]
    for row in versioned:
        data = row["payload"]["nova_object.data"]
        assert (data.get("instance_uuid") or data["uuid"], data["user_id"]) == (server, user)
    for row in others:
        old = row["payload"].get("request_spec", {}).get("instance_properties") or row["payload"]
        assert (old.get("uuid") or old["instance_id"], old["user_id"]) == (server, user)
    created, stopped, deleted = (versioned[index]["payload"]["nova_object.data"] for index in (3, 5, 9))
    assert (created["state"], created["power_state"], stopped["state"]) == ("active", "running", "stopped")
    assert (deleted["state"], deleted["deleted_at"] is None) == ("deleted", False)


def test_notifications_are_sent_for_locks_snapshots_and_the_usage_before_a_rescue(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", config=CONFIG) as here:
        demo = here.demo.at("2.96")
        server = boot(demo)
        act(demo, server, "lock", {"locked_reason": "mine"})
        act(demo, server, "unlock")
        assert wait_for_latest_action(demo, server) == ("unlock", [("api_unlock", "Success")])
        image = act(demo, server, "createImage", {"name": "picture"})["image_id"]
        wait_for_status(demo, server, "ACTIVE")
        act(demo, server, "rescue", status=200, until="RESCUE")
    told = {row["event_type"]: row["payload"].get("nova_object.data") for row in sent(here)}
    assert (told["instance.lock"]["locked_reason"], told["instance.unlock"]["locked"]) == ("mine", False)
    assert told["instance.snapshot.end"]["snapshot_image_id"] == image
    assert told["instance.exists"]["audit_period"]


def test_vm_state_omits_the_former_task_and_a_cancelled_build_is_a_deletion(tmp_path: Path) -> None:
    config = f"{CONFIG}notify_on_state_change = vm_state\n"
    released, schedule = threading.Event(), Scheduler.select_destinations

    def schedule_late(*arguments):
        released.wait(60)
        return schedule(*arguments)

    with (
        mock.patch.object(Scheduler, "select_destinations", schedule_late),
        start_cloud(tmp_path / "state", config=config) as here,
    ):
        cancelled = create(here.demo)
        here.demo.ok("DELETE", f"/servers/{cancelled}")
        released.set()
        boot(here.demo)
    rows = [(row["event_type"], row["payload"].get("nova_object.data", {})) for row in sent(here)]
    assert [(name, data["state"]) for name, data in rows if data.get("uuid") == cancelled] == [
        ("instance.delete.start", "building"),
        ("instance.delete.end", "deleted"),
    ]
    changes = [data["state_update"]["nova_object.data"] for name, data in rows if name == "instance.update"]
    assert [(change["old_task_state"], change["new_task_state"]) for change in changes] == [
        *((task, task) for task in ("scheduling", "networking", "spawning")),
        ("spawning", None),
    ]
