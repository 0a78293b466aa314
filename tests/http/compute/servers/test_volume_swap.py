"""Migration of a volume that a server uses: compute copies its data."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from kilonova.embedded.volumes.tables import VOLUMES
from kilonova.sql.engine import Database
from tests.support.compute_client import ComputeClient
from tests.support.waiting import wait_until

VOLUME: dict[str, Any] = {"service": "/volume/v3"}


@pytest.mark.also_with_threads
def test_a_volume_in_use_migrates_to_another_pool(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any], volume: str
) -> None:
    now, other = (one["name"] for one in admin.get("/scheduler-stats/get_pools", **VOLUME)["pools"])
    assert admin.get(f"/volumes/{volume}", **VOLUME)["volume"]["os-vol-host-attr:host"] == now
    admin.ok("POST", f"/volumes/{volume}/action", {"os-migrate_volume": {"host": other}}, status=202, **VOLUME)
    wait_until(lambda: admin.get(f"/volumes/{volume}", **VOLUME)["volume"]["migration_status"] == "success")
    shown = admin.get(f"/volumes/{volume}", **VOLUME)["volume"]
    assert (shown["os-vol-host-attr:host"], shown["status"]) == (other, "in-use")
    wait_until(lambda: len(admin.get(f"/volumes/{volume}", **VOLUME)["volume"]["attachments"]) == 1)
    (attached,) = demo.get(f"/servers/{server['id']}/os-volume_attachments")["volumeAttachments"]
    assert attached["volumeId"] == volume


def test_only_a_migrating_volume_is_replaced(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any], volume: str
) -> None:
    path, body = f"/servers/{server['id']}/os-volume_attachments/{volume}", {"volumeAttachment": {"volumeId": "a" * 32}}
    assert "not being migrated" in admin.refused(409, "PUT", path, body)
    demo.refused(403, "PUT", path, body)
    assert "not attached" not in admin.refused(404, "PUT", path.replace(volume, "b" * 32), body)


def test_a_volume_migrates_only_where_it_can(admin: ComputeClient, volume: str) -> None:
    for host in ("nowhere", "kilonova@simulated#simulated"):
        body = {"os-migrate_volume": {"host": host}}
        assert host in admin.refused(400, "POST", f"/volumes/{volume}/action", body, **VOLUME)


def test_a_volume_is_not_replaced_by_itself_or_by_one_that_is_not_there(
    admin: ComputeClient, server: dict[str, Any], volume: str, state_dir: Path
) -> None:
    """The migration is written to the database, because a real one would choose the new volume itself."""
    database = Database(f"sqlite:///{state_dir}/databases/volumes.db")
    change = VOLUMES.update().where(VOLUMES.c.id == volume)
    with database.write() as connection:
        connection.execute(change.values(migration_status="migrating"))
    path = f"/servers/{server['id']}/os-volume_attachments/{volume}"
    itself, nothing = (
        admin.refused(400, "PUT", path, {"volumeAttachment": {"volumeId": new}})
        for new in (volume.replace("-", ""), "a" * 32)
    )
    with database.write() as connection:
        connection.execute(change.values(migration_status=None))
    database.dispose()
    assert "it is attached" in itself
    assert nothing.startswith(f"Volume {'a' * 32} cannot replace volume {volume}: ")


def test_an_update_with_the_same_volume_is_a_swap_before_2_85(
    admin: ComputeClient, demo: ComputeClient, server: dict[str, Any], volume: str
) -> None:
    path, body = f"/servers/{server['id']}/os-volume_attachments/{volume}", {"volumeAttachment": {"volumeId": volume}}
    demo.at("2.84").refused(403, "PUT", path, body)
    assert "not being migrated" in admin.at("2.84").refused(409, "PUT", path, body)
    demo.at("2.85").ok("PUT", path, body, status=202)
