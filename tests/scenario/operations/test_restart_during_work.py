"""A cloud that is started again with other hosts, or in the middle of work."""

from __future__ import annotations

from pathlib import Path

import pytest

from kilonova.conductor.agent_reports import AgentReports
from kilonova.core import clock
from kilonova.core.errors import Unavailable
from kilonova.lab.faults.driver_faults import CommandFaults
from tests.databases import CloudDatabases
from tests.scenario.lab_helpers import add_fault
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


@pytest.mark.parametrize("hosts", [1, 2, 3])
def test_a_build_goes_on_while_the_agent_registers_its_hosts(tmp_path, monkeypatch, hosts):
    with start_cloud(tmp_path, hosts=2) as cloud:
        add_fault(cloud, "server-hold", server="held")
        server = create(cloud.admin, name="held", availability_zone="nova:sim-0001")
        cloud.settle()
        if hosts == 2:  # the host is then on record with another agent
            add_fault(cloud, "agent-silent", host="sim-0002")
    register, end = AgentReports._handle_host_reports, clock.monotonic() + 10

    def register_late(*arguments):
        if clock.monotonic() < end:
            raise Unavailable
        return register(*arguments)

    monkeypatch.setattr("kilonova.db.queries.hosts._CACHE_SECONDS", 0)
    monkeypatch.setattr(CommandFaults, "check_command", lambda *_: max(0, end - 5 - clock.monotonic()))  # still held
    monkeypatch.setattr(AgentReports, "_handle_host_reports", register_late)
    with start_cloud(tmp_path, hosts=hosts) as cloud:
        assert wait_for_status(cloud.admin, server, "ACTIVE")["OS-EXT-SRV-ATTR:host"] == "sim-0001"


def test_a_deletion_ends_if_its_host_has_another_name_after_the_restart(tmp_path):
    with start_cloud(tmp_path) as cloud:
        server = boot(cloud.demo)["id"]
        add_fault(cloud, "server-hold", server=server)
        cloud.demo.ok("DELETE", f"/servers/{server}", status=204)
        cloud.settle()
    with start_cloud(tmp_path, config="[simulated]\nhost_prefix = new-\n") as cloud:
        server_gone(cloud.demo, server, 40)
        assert cloud.left() == NO_LEFTOVERS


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
