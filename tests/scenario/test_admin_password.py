"""The admin password of a new server is returned once and never written to disk in plain text."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from tests.http.compute.cloud import boot
from tests.scenario.password_search import find_files_containing
from tests.scenario.running_cloud import create, wait_for_status
from tests.support.waiting import wait_until
from tests.upgrade.keep import people, up

PASSWORD = "SeenNowhereOnTheDisk42"
NETWORKS = ("--private-cidr", "127.100.0.0/16", "--public-cidr", "127.101.0.0/24")


@pytest.mark.integration
def test_no_database_and_no_log_ever_holds_the_password_of_a_server(tmp_path: Path) -> None:
    state, slow = tmp_path / "state", tmp_path / "slow.conf"
    slow.write_text("[DEFAULT]\ndebug = true\n[simulated]\nspawn_delay = 60\n")
    with up(state, signal.SIGKILL, *NETWORKS):
        demo = people(state)[1]
        boot(demo, name="finished", adminPass=PASSWORD)
        assert find_files_containing(state, PASSWORD) == []
    with up(state, signal.SIGKILL, "--config-file", str(slow)):
        demo = people(state)[1]
        interrupted = create(demo, name="interrupted", adminPass=PASSWORD)
        wait_until(lambda: demo.get(f"/servers/{interrupted}")["server"]["OS-EXT-STS:task_state"] == "spawning")
        assert find_files_containing(state, PASSWORD) == []
    assert find_files_containing(state, PASSWORD) == []
    with up(state, signal.SIGTERM):
        wait_for_status(people(state)[1], interrupted, "ACTIVE")
    assert find_files_containing(state, PASSWORD) == []
    assert "databases/cell1.db" in find_files_containing(state, "interrupted")  # it would have been found
