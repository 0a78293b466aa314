"""A cloud that is restarted again and again still does what it has accepted."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.cloud import start_cloud
from tests.support.resources import act, boot, wait_for_status


def test_a_start_runs_the_actions_that_no_conductor_had_begun(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kilonova.compute.servers.action_start.wake", lambda *_: None)
    with start_cloud(tmp_path / "state") as here:
        server = boot(here.demo)["id"]
        act(here.demo, server, "os-stop")
    with start_cloud(tmp_path / "state") as here:
        wait_for_status(here.demo, server, "SHUTOFF", seconds=0)  # before the first periodic poll
