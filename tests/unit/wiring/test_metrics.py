"""Which metrics a process serves."""

from __future__ import annotations

from pathlib import Path

from kilonova.all_in_one.up_process import all_in_one
from kilonova.http.transport import WsgiTransport
from tests.support.cloud import settings, start_cloud
from tests.unit.core.metric_values import read_samples

SERVICES = {
    "compute/v2.1/": "compute", "identity": "identity", "image": "image", "metadata": "metadata",
    "networking": "network", "placement": "placement", "volume": "volume",
}  # fmt: skip


def test_an_all_in_one_cloud_counts_the_requests_of_every_service(tmp_path: Path) -> None:
    cloud = all_in_one(settings(tmp_path))
    for prefix in SERVICES:
        WsgiTransport(cloud.app).send("GET", f"http://h/{prefix}", {}, None)
    found = read_samples(cloud.app)
    cloud.stop()
    counted = {what.split()[-2] for name, what in found if name == "kilonova_http_request_seconds_count"}
    assert counted == {*SERVICES.values()}
    assert ("kilonova_placement_claims_total", "") in found


def test_a_cloud_may_keep_its_metrics_to_itself(tmp_path: Path) -> None:
    with start_cloud(tmp_path, config="[prometheus]\nenabled = false\n") as cloud:
        assert cloud.admin.status("GET", "/metrics", service="") == 404
