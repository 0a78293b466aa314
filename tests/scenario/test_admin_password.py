"""The admin password of a new server is returned once and never written to disk in plain text."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from tests.support.cloud import find_files_containing
from tests.support.cloud_process import NETWORKS, up
from tests.support.resources import boot_bare, create, wait_for_status
from tests.support.waiting import wait_until

PASSWORD = "SeenNowhereOnTheDisk42"


@pytest.mark.integration
def test_no_database_and_no_log_ever_holds_the_password_of_a_server(tmp_path: Path) -> None:
    state, slow = tmp_path / "state", tmp_path / "slow.conf"
    slow.write_text("[DEFAULT]\ndebug = true\n[simulated]\nspawn_delay = 60\n")
    with up(state, *NETWORKS, end=signal.SIGKILL) as cloud:
        demo = cloud.login("demo")
        boot_bare(demo, name="finished", adminPass=PASSWORD)
        assert find_files_containing(state, PASSWORD) == []
    with up(state, "--config-file", str(slow), end=signal.SIGKILL) as cloud:
        demo = cloud.login("demo")
        interrupted = create(demo, name="interrupted", adminPass=PASSWORD)
        wait_until(lambda: demo.get(f"/servers/{interrupted}")["server"]["OS-EXT-STS:task_state"] == "spawning")
        assert find_files_containing(state, PASSWORD) == []
    assert find_files_containing(state, PASSWORD) == []
    with up(state) as cloud:
        wait_for_status(cloud.login("demo"), interrupted, "ACTIVE")
    assert find_files_containing(state, PASSWORD) == []
    assert "databases/cell1.db" in find_files_containing(state, "interrupted")  # it would have been found
