"""Shares that a host cannot mount or unmount, and access that the share service changes late."""

from __future__ import annotations

import pytest

from kilonova.conductor.reconcilers import shares as reconciler
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import states
from kilonova.core.server import Server
from kilonova.db.queries import shares
from kilonova.virt.simulated.faults import FaultPlan, parse
from tests.workflows import move_requests
from tests.workflows.cloud import Cloud
from tests.workflows.fake_manila import share
from tests.workflows.invariants import get_live_servers
from tests.workflows.scenarios import attach_share, booted, detach_share, remove, request_action

pytestmark = pytest.mark.slow(sample=4)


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


def rule_states(cloud: Cloud) -> dict[str, str]:
    return {rule["access_to"]: rule["state"] for rule in cloud.manila.rules.values()}


def act(cloud: Cloud, server: str, action: str) -> tuple[str, list[str]]:
    """Return the server's state and the statuses of its shares after an action."""
    request_action(cloud, server, action)
    cloud.run()
    after, statuses = found(cloud, server)
    return after.vm_state, statuses


def test_a_broken_back_end_fails_an_attachment_promptly_and_the_detachment_cleans_up(cloud: Cloud, server: str) -> None:
    cloud.manila.shares.append(share())
    cloud.manila.broken, data, begun = True, cloud.manila.shares[1]["id"], cloud.clock.seconds
    attach_share(cloud, server, data)
    cloud.run()
    assert found(cloud, server)[1] == ["inactive", "error"]
    assert cloud.clock.seconds - begun < 2 * cloud.settings.share_apply_policy_timeout
    cloud.manila.broken = False
    detach_share(cloud, server, data)
    cloud.run()
    assert (found(cloud, server)[1], cloud.manila.hosts(data)) == (["inactive"], [])


def test_a_start_waits_until_a_deleted_rule_is_active_again(cloud: Cloud, server: str) -> None:
    before = rule_states(cloud)
    cloud.manila.rules, cloud.manila.stuck = {}, True
    request_action(cloud, server, "os-start")
    cloud.work()
    assert found(cloud, server)[0].task_state == "powering-on"
    cloud.manila.stuck = False
    cloud.run()
    assert (found(cloud, server)[1], rule_states(cloud)) == (["active"], before)


def test_a_start_with_nfs_and_a_stop_with_cephfs_need_no_manila(cloud: Cloud, server: str) -> None:
    cloud.away = {"shared-file-system"}
    assert act(cloud, server, "os-start") == (states.ACTIVE, ["active"])
    cloud.away = set()
    act(cloud, server, "os-stop")
    cloud.manila.shares.append(share("CEPHFS"))
    attach_share(cloud, server, cloud.manila.shares[1]["id"])
    cloud.run()
    assert act(cloud, server, "os-start") == (states.ACTIVE, ["active", "active"])
    cloud.away = {"shared-file-system"}
    assert act(cloud, server, "os-stop") == (states.STOPPED, ["inactive", "inactive"])


@pytest.mark.parametrize("problem", ["the rule has failed", "the share is gone"])
def test_servers_that_use_one_rule_can_be_detached_if(cloud: Cloud, server: str, problem: str) -> None:
    (second,), data = booted(cloud), cloud.manila.shares[0]["id"]  # all simulated hosts have one address
    act(cloud, second, "os-stop")
    attach_share(cloud, second, data)
    cloud.run()
    (rule,) = cloud.manila.rules.values()
    if problem == "the rule has failed":
        rule["state"] = "error"
    else:
        cloud.manila.shares, cloud.manila.rules = [], {}
    for one in (server, second):
        detach_share(cloud, one, data)
        cloud.run()
        assert found(cloud, one)[1] == []
    assert cloud.manila.rules == {}


def test_a_deleted_server_does_not_keep_a_rule_in_use(cloud: Cloud, server: str) -> None:
    (second,) = booted(cloud)
    act(cloud, second, "os-stop")
    attach_share(cloud, second, cloud.manila.shares[0]["id"])
    cloud.run()
    for one, state in ((server, "active"), (second, "queued_to_deny")):
        remove(cloud, one)
        cloud.run()
        assert list(rule_states(cloud).values()) == [state]


def test_the_rule_of_a_former_host_is_deleted_later_if_that_has_failed(
    cloud: Cloud, server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    (source,) = cloud.manila.rules.values()
    monkeypatch.setattr(cloud.driver, "connector", lambda host: {"host": host, "ip": "192.0.2.2"})
    move_requests.migrate(cloud, server)
    cloud.run()
    assert source["state"] == "queued_to_deny"
    cloud.manila.broken = True
    cloud.rounds.run("shares")
    assert source["state"] == "error"
    cloud.manila.broken = False
    assert [cloud.rounds.run("shares") for _ in range(2)] == [1, 0]
    assert rule_states(cloud) == {"192.0.2.2": "active"}


def test_an_unused_rule_that_works_is_left_to_an_operator(cloud: Cloud, server: str) -> None:
    data = cloud.manila.shares[0]["id"]
    cloud.shares.allow(data, "ip", "192.0.2.2")
    for _ in range(3):
        assert cloud.rounds.run("shares") == 0
        cloud.clock.seconds += 100
    (finding,) = reconciler.find(cloud.api, ReconcilerState())
    assert (finding.unproven, finding.repair()) == (True, True)
    assert sorted(rule_states(cloud).values()) == ["active", "queued_to_deny"]


def test_the_rule_of_a_migrations_destination_is_not_unused(
    cloud: Cloud, server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cloud.driver, "connector", lambda host: {"host": host, "ip": "192.0.2.2"})
    cloud.manila.stuck = True
    move_requests.migrate(cloud, server)
    cloud.run(until=lambda: len(cloud.manila.rules) == 2)
    assert list(reconciler.find(cloud.api, ReconcilerState())) == []
    cloud.manila.stuck = False
    cloud.run()
