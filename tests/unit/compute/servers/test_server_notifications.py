"""The payloads of notifications about servers have the fields that Nova 34 sends."""

from __future__ import annotations

from datetime import datetime
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from kilonova.bus.notification_sender import Notification
from kilonova.compute.notifications.server_events import NOTIFICATIONS, build_notification
from kilonova.compute.notifications.server_snapshot import NotificationContext
from kilonova.compute.servers.actions import ACTIONS, CREATE
from kilonova.core import json
from kilonova.core.context import Context
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import Server, ServerExtra
from kilonova.workflows.catalogue import WORKFLOWS
from kilonova.workflows.engine.state_machine import flatten
from kilonova.workflows.engine.step import Failure

MOMENT = datetime(2026, 1, 2, 3, 4, 5, 678900)
KEY = {
    "name": "mine", "type": "ssh",
    "public_key": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKl2Hrj2ZbqJuUTf+w6bJbWC6KrOxk0HHsFPV2sPOtFq me",
}  # fmt: skip
SERVER = Server(
    uuid="s", project_id="p", user_id="u", display_name="s", hostname="s", host="h1", instance_type_id=1, memory_mb=64,
    vcpus=1, root_gb=1, ephemeral_gb=2, reservation_id="r-1", created_at=MOMENT, launched_at=MOMENT, power_state=1,
    vm_state="active", task_state=None, metadata={"k": "v"},
    system_metadata={"image_min_ram": "0", "boot_roles": "member"},
    flavor=msgspec.to_builtins(FlavorSpec(1, "42", "m1", 64, 1, 1)),
    network_info=[{
        "id": "5d1dd49e-5b6c-4d7b-9ad4-5d1dd49e5b6c", "mac": "fa:16:3e:00:00:01",
        "network": {"id": "n", "label": "private"},
        "fixed_ips": [{"address": "10.0.0.3", "version": 4, "subnet_id": "s"}], "floating_ips": [],
    }],
)  # fmt: skip
FAILURE = Failure("start", "no_guest", "It did not start.", details="Traceback")
OF_SERVER = {
    "uuid", "user_id", "tenant_id", "reservation_id", "display_name", "display_description", "host_name", "host",
    "node", "os_type", "architecture", "availability_zone", "flavor", "image_uuid", "key_name", "kernel_id",
    "ramdisk_id", "created_at", "launched_at", "terminated_at", "deleted_at", "updated_at", "state", "power_state",
    "task_state", "progress", "ip_addresses", "block_devices", "metadata", "locked", "auto_disk_config",
    "request_id", "action_initiator_user", "action_initiator_project", "locked_reason", "shares",
}  # fmt: skip
UNVERSIONED = {
    "tenant_id", "user_id", "instance_id", "display_name", "reservation_id", "hostname", "instance_type",
    "instance_type_id", "instance_flavor_id", "architecture", "memory_mb", "disk_gb", "vcpus", "root_gb",
    "ephemeral_gb", "host", "node", "availability_zone", "cell_name", "created_at", "terminated_at", "deleted_at",
    "launched_at", "image_ref_url", "os_type", "kernel_id", "ramdisk_id", "state", "state_description", "progress",
    "access_ip_v4", "access_ip_v6", "image_meta", "metadata",
}  # fmt: skip


def notification(name: str, phase: str = "end", *, in_versions: bool = True, **values: Any) -> Notification:
    ctx = Context(user_id="asker", project_id="p", request_id="req-1", overwrite=False)
    found = build_notification(
        NOTIFICATIONS[name], NotificationContext(SERVER, ctx, phase, **values), in_versions=in_versions
    )
    assert json.loads(json.dumps(found.payload)) == found.payload, "nothing in it but what JSON has"
    return found


@pytest.mark.parametrize(
    ("name", "values", "kind", "more"),
    [
        ("power_off", {}, "InstanceActionPayload 1.9", {"fault"}),
        (
            "create",
            {"extra": lambda: ServerExtra(keypairs=[KEY]), "tags": ["t"], "guest": "instance-1"},
            "InstanceCreatePayload 1.13",
            {"fault", "keypairs", "tags", "trusted_image_certificates", "instance_name"},
        ),
        (
            "rescue",
            {"params": SimpleNamespace(image="i")},
            "InstanceActionRescuePayload 1.4",
            {"fault", "rescue_image_ref"},
        ),
        (
            "volume_attach",
            {"params": SimpleNamespace(device=SimpleNamespace(volume_id="v"))},
            "InstanceActionVolumePayload 1.7",
            {"fault", "volume_id"},
        ),
        (
            "volume_swap",
            {"params": SimpleNamespace(device=SimpleNamespace(volume_id="v"), new="n")},
            "InstanceActionVolumeSwapPayload 1.9",
            {"fault", "old_volume_id", "new_volume_id"},
        ),
        (
            "share_attach",
            {"params": SimpleNamespace(share=SimpleNamespace(share_id="s"))},
            "InstanceActionSharePayload 1.0",
            {"fault", "share_id"},
        ),
        ("exists", {"period": (MOMENT, MOMENT)}, "InstanceExistsPayload 2.1", {"audit_period"}),
    ],
)
def test_a_versioned_payload_has_novas_fields(name: str, values: dict[str, Any], kind: str, more: set[str]) -> None:
    payload = notification(name, **values).payload
    assert f"{payload['nova_object.name']} {payload['nova_object.version']}" == kind
    data = payload["nova_object.data"]
    assert set(data) == OF_SERVER | more
    assert (data["created_at"], data["power_state"], data["auto_disk_config"]) == (
        "2026-01-02T03:04:05Z",
        "running",
        "MANUAL",
    )
    assert data["ip_addresses"][0]["nova_object.data"]["address"] == "10.0.0.3"


def test_the_older_payload_has_novas_fields() -> None:
    found = notification("power_off", in_versions=False)
    assert (found.event_type, found.publisher) == ("compute.instance.power_off.end", "compute.h1")
    assert set(found.payload) == UNVERSIONED
    shown = {name: found.payload[name] for name in ("created_at", "launched_at", "deleted_at", "disk_gb", "image_meta")}
    assert shown == {
        "created_at": "2026-01-02 03:04:05+00:00",
        "launched_at": "2026-01-02T03:04:05.678900",
        "deleted_at": "",
        "disk_gb": 3,
        "image_meta": {"min_ram": "0", "min_disk": "1"},
    }


def test_the_older_format_has_volumes_at_the_end_only() -> None:
    params = SimpleNamespace(device=SimpleNamespace(volume_id="v"))
    found = notification("volume_attach", in_versions=False, params=params)
    assert (found.event_type, found.payload["volume_id"]) == ("compute.instance.volume.attach", "v")
    row = NOTIFICATIONS["volume_attach"]
    assert [row.is_sent(phase, in_versions=False) for phase in ("start", "end", "error")] == [False, True, False]


def test_a_failure_is_an_error_with_its_reason() -> None:
    versioned = notification("reboot", "error", failure=FAILURE)
    fault = versioned.payload["nova_object.data"]["fault"]
    assert (versioned.error, versioned.event_type) == (True, "instance.reboot.error")
    assert fault["nova_object.data"]["exception_message"] == "It did not start."
    older = notification("reboot", "error", in_versions=False, failure=FAILURE)
    assert (older.payload["exception"], older.payload["code"]) == ("It did not start.", 500)


def test_each_notification_of_an_action_is_declared() -> None:
    within = {"update"}
    within |= {name.partition(".")[0] for one in WORKFLOWS for step in flatten(one).steps for name in step.notifies}
    within |= {f"live_migration_{end}" for end in ("abort", "force_complete", "rollback", "rollback_dest")}
    assert ({row.notification for row in (CREATE, *ACTIONS)} | within) - {""} == NOTIFICATIONS.keys()
