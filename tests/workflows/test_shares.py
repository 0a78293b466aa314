"""Shares that a host cannot mount or unmount, and access that the share service changes late."""

from __future__ import annotations

import pytest

from kilonova.core import states
from kilonova.core.server import Server
from kilonova.db.queries import shares
from kilonova.virt.simulated.faults import FaultPlan, parse
from tests.workflows.cloud import Cloud
from tests.workflows.fake_manila import share
from tests.workflows.invariants import get_live_servers
from tests.workflows.scenarios import attach_share, booted, detach_share, remove, request_action


@pytest.fixture
def server(cloud: Cloud) -> str:
    """A server that is off and has a share."""
    (made,) = booted(cloud)
    request_action(cloud, made, "os-stop")
    cloud.run()
    cloud.manila.shares = [share()]
    attach_share(cloud, made, cloud.manila.shares[0]["id"])
    cloud.run()
    return made


def found(cloud: Cloud, server: str) -> tuple[Server, list[str]]:
    """The server, and the statuses of its shares."""
    return get_live_servers(cloud)[server][1], [
        one.status for one in shares.list_for_server(cloud.files["cell1"], server)
    ]


def test_a_server_whose_share_cannot_be_mounted_is_in_error_until_it_can(cloud: Cloud, server: str) -> None:
    cloud.driver._faults = FaultPlan([parse("share@1")])
    request_action(cloud, server, "os-start")
    cloud.run()
    stuck, statuses = found(cloud, server)
    assert (stuck.vm_state, stuck.task_state, statuses) == (states.ERROR, None, ["error"])
    request_action(cloud, server, "reboot-hard")
    cloud.run()
    repaired, statuses = found(cloud, server)
    assert (repaired.vm_state, statuses) == (states.ACTIVE, ["active"])


def test_a_server_stops_although_its_share_stays_mounted_and_can_be_detached_then(cloud: Cloud, server: str) -> None:
    request_action(cloud, server, "os-start")
    cloud.run()
    cloud.driver._faults = FaultPlan([parse("share@1")])
    request_action(cloud, server, "os-stop")
    cloud.run()
    stopped, statuses = found(cloud, server)
    assert (stopped.vm_state, stopped.power_state, statuses) == (states.STOPPED, states.SHUTDOWN, ["error"])
    detach_share(cloud, server, cloud.manila.shares[0]["id"])
    cloud.run()
    assert (found(cloud, server)[1], cloud.manila.rules) == ([], {})


def test_access_that_is_not_given_in_time_is_an_error_and_leaves_nothing(cloud: Cloud, server: str) -> None:
    cloud.manila.shares.append(share())
    cloud.manila.stuck = True
    attach_share(cloud, server, cloud.manila.shares[1]["id"])
    cloud.run()
    assert found(cloud, server)[1] == ["inactive", "error"]
    cloud.manila.stuck = False
    remove(cloud, server)
    cloud.run()
    for _ in range(3):
        cloud.rounds.run("shares")
    assert cloud.manila.rules == {}
