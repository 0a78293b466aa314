"""A process record never matches a later process that reuses the PID."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from kilonova.rootless import processes

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


@pytest.mark.integration
def test_a_process_that_only_has_the_recorded_id_is_left_alone(tmp_path: Path) -> None:
    record = tmp_path / "record"
    processes.start(["sleep", "60"], record, tmp_path / "log", os.environ)
    started = processes.find_running(record)
    assert started
    for earlier in (started._replace(started=started.started - 1), started._replace(boot="another")):
        processes.write_json(record, earlier)
        assert processes.find_running(record) is None
        processes.terminate([earlier])
        assert started.is_running()
    processes.terminate([started])
    assert not started.is_running()
