"""A cloud that is started again with other hosts, or in the middle of work."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.databases import CloudDatabases
from tests.support.cloud import NO_LEFTOVERS, start_cloud
from tests.support.resources import NETWORK, boot, create, delete, server_gone, wait_for_status

pytestmark = pytest.mark.slow(sample=2)
VERSION = "2.96"


def test_hosts_that_are_no_longer_there_get_no_server_and_give_theirs_up(
    tmp_path: Path, cloud_databases: CloudDatabases
) -> None:
    with start_cloud(tmp_path / "state", cloud_databases, hosts=3) as before:
        old = [boot(before.demo.at(VERSION))["id"] for _ in range(3)]
    with start_cloud(tmp_path / "state", cloud_databases, hosts=1) as after:
        demo = after.demo.at(VERSION)
        new = [boot(demo)["id"] for _ in range(3)]
        hosts = {after.admin.get(f"/servers/{server}")["server"]["OS-EXT-SRV-ATTR:host"] for server in new}
        assert hosts == {"sim-0001"}
        delete(demo, *old, *new)
        assert after.left() == NO_LEFTOVERS


@pytest.mark.locking
def test_work_that_was_under_way_at_the_end_is_finished_by_the_next_start(
    tmp_path: Path, cloud_databases: CloudDatabases
) -> None:
    slow = "[simulated]\nspawn_delay = 0.3\ndestroy_delay = 0.3\n"
    with start_cloud(tmp_path / "state", cloud_databases, config=slow) as before:
        doomed = [boot(before.demo.at(VERSION))["id"] for _ in range(2)]
        started = [create(before.demo.at(VERSION)) for _ in range(6)]
        for server in doomed:
            before.demo.ok("DELETE", f"/servers/{server}", status=204)
    with start_cloud(tmp_path / "state", cloud_databases) as after:
        demo = after.demo.at(VERSION)
        for server in started:
            wait_for_status(demo, server, "ACTIVE")
        for server in doomed:
            server_gone(demo, server, 40)
        assert after.used()["VCPU"] == len(started)
        assert len(demo.get("/ports", service=NETWORK)["ports"]) == len(started) + 1, "theirs and the router's"
        delete(demo, *started)
        assert after.left() == NO_LEFTOVERS
