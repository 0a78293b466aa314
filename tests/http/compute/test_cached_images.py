"""POST /os-aggregates/{id}/images: the hosts of an aggregate load images before servers need them."""

from __future__ import annotations

from pathlib import Path

import pytest

from kilonova.core import ids
from kilonova.virt.simulated.store import GuestStore
from tests.support.cloud import start_cloud
from tests.support.resources import create_aggregate
from tests.support.waiting import wait_until


@pytest.mark.also_with_threads
def test_the_hosts_of_an_aggregate_load_the_images(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", hosts=3) as cloud:
        admin = cloud.admin.at("2.81")
        image = admin.get("/v2/images", service="/image")["images"][0]["id"]
        path = f"/os-aggregates/{create_aggregate(admin, 'cached', 'sim-0001', 'sim-0003')}"
        admin.ok("POST", f"{path}/images", {"cache": [{"id": image}]}, status=202)
        hosts = GuestStore(str(cloud.directory / "guests.db"))
        wait_until(lambda: [hosts.list_images(f"sim-000{number}") for number in (1, 2, 3)] == [[image], [], [image]])
        hosts.close()
        twice = {"cache": [{"id": image}, {"id": image}]}
        assert f"Duplicate images in the request: {image}" in admin.refused(400, "POST", f"{path}/images", twice)
        admin.refused(400, "POST", f"{path}/images", {"cache": []})
        unknown = {"cache": [{"id": image}, {"id": ids.new_uuid()}]}
        assert "could not be found" in admin.refused(400, "POST", f"{path}/images", unknown)
        admin.refused(404, "POST", "/os-aggregates/999/images", {"cache": [{"id": image}]})
        cloud.demo.at("2.81").refused(403, "POST", f"{path}/images", {"cache": [{"id": image}]})
        admin.at("2.80").refused(404, "POST", f"{path}/images", {"cache": [{"id": image}]})
