"""/os-assisted-volume-snapshots: the volume service asks the hypervisor to snapshot an attached volume."""

from __future__ import annotations

from typing import Any

from kilonova.core import ids, json
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices
from kilonova.sql.engine import Database
from tests.support.compute_client import ComputeClient
from tests.support.waiting import wait_until

VOLUMES = "/volume/v3"
PATH = "/os-assisted-volume-snapshots"


def snapshot(admin: ComputeClient, demo: ComputeClient, volume: str, status: str = "creating") -> str:
    """A snapshot that the volume service is working on."""
    body = {"snapshot": {"volume_id": volume, "force": True}}
    made = demo.ok("POST", "/snapshots", body, service=VOLUMES)["snapshot"]["id"]
    reset(admin, made, status)
    return str(made)


def reset(admin: ComputeClient, key: str, status: str) -> None:
    admin.ok("POST", f"/snapshots/{key}/action", {"os-reset_status": {"status": status}}, service=VOLUMES)


def get_snapshot_progress(admin: ComputeClient, key: str) -> tuple[str, str]:
    """The status and the progress of a snapshot."""
    found = admin.get(f"/snapshots/{key}", service=VOLUMES)["snapshot"]
    return found["status"], found["os-extended-snapshot-attributes:progress"]


def build_create_body(volume: str, key: str, **more: Any) -> dict[str, Any]:
    info = {"snapshot_id": key, "type": "qcow2", "new_file": "volume.1"}
    return {"snapshot": {"volume_id": volume, "create_info": info | more}}


def test_the_volume_service_is_notified_when_a_snapshot_is_taken_or_merged(
    admin: ComputeClient, demo: ComputeClient, volume: str
) -> None:
    key = snapshot(admin, demo, volume)
    made = admin.ok("POST", PATH, build_create_body(volume, key, id="of-the-caller"), status=200)
    assert made == {"snapshot": {"id": "of-the-caller", "volumeId": volume}}
    wait_until(lambda: get_snapshot_progress(admin, key) == ("creating", "90%"))
    reset(admin, key, "deleting")
    info = json.dumps({"volume_id": volume, "file_to_merge": "volume.1", "merge_target_file": "volume"}).decode()
    admin.ok("DELETE", f"{PATH}/{key}?delete_info={info}", status=204)
    wait_until(lambda: get_snapshot_progress(admin, key) == ("deleting", "90%"))
    reset(admin, key, "available")


def test_the_volume_service_is_notified_when_a_snapshot_failed(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any], cell: Database
) -> None:
    volume = demo.ok("POST", "/volumes", {"volume": {"size": 1}}, service=VOLUMES)["volume"]["id"]
    wait_until(lambda: demo.get(f"/volumes/{volume}", service=VOLUMES)["volume"]["status"] == "available")
    lost = BlockDevice(uuid=ids.new_uuid(), source_type="volume", destination_type="volume", volume_id=volume)
    with cell.write() as connection:
        block_devices.insert(connection, str(server["id"]), [lost])  # the guest does not have it
    key = snapshot(admin, demo, volume)
    admin.ok("POST", PATH, build_create_body(volume, key))
    wait_until(lambda: get_snapshot_progress(admin, key)[0] == "error")
    reset(admin, key, "deleting")
    admin.ok("DELETE", f'{PATH}/{key}?delete_info={{"volume_id":"{volume}"}}')
    wait_until(lambda: get_snapshot_progress(admin, key)[0] == "error_deleting")
    assert "fault" not in demo.get(f"/servers/{server['id']}")["server"]
    with cell.write() as connection:
        block_devices.delete(connection, lost.uuid)
    reset(admin, key, "error")
    demo.ok("DELETE", f"/volumes/{volume}?cascade=true", service=VOLUMES)


def test_what_cannot_be_done_is_a_400(admin: ComputeClient, demo: ComputeClient, volume: str) -> None:
    key = ids.new_uuid()
    assert "attached" in admin.refused(400, "POST", PATH, build_create_body(ids.new_uuid(), key))
    assert "type" in admin.refused(400, "POST", PATH, build_create_body(volume, key, type="raw"))
    for query in ("", "?delete_info=", "?delete_info=7", "?delete_info={}", '?delete_info={"volume_id":7}'):
        assert "delete_info" in admin.refused(400, "DELETE", f"{PATH}/{key}{query}")
    assert admin.at("2.75").status("DELETE", f"{PATH}/{key}?colour=red") == 400
    assert demo.status("POST", PATH, build_create_body(volume, key)) == 403
