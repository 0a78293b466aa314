"""A disk without room for anything new: the cloud answers 503 and is whole again when there is room."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.faults.load_during_fault import assert_recovers, build_usual_requests, cloud, send_requests_continuously
from tests.faults.small_disk import small_disk


@pytest.mark.parametrize("spare", [0, 100_000])
def test_a_cloud_outlives_a_full_disk(tmp_path: Path, spare: int) -> None:
    slow = "[simulated]\nspawn_delay = 0.2\n"
    with small_disk(tmp_path / "disk") as disk, cloud(disk.path / "state", slow) as here:
        asks = build_usual_requests(here)
        with assert_recovers(here):
            for _ in range(20):  # they are being made when the disk fills
                asks["write"]()
            disk.fill(spare)
            seen = send_requests_continuously(asks)
            disk.free()
        seen.check()
        assert seen.refused("write")
        assert not seen.refused("read")
        assert any("log lines could not be written before this one" in line for line in here.log())
