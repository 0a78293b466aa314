"""Rebalancing as a batch of moves: its plan and checks, limits, crashes and schedule."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace as changed

from kilonova.compute import move_batches, rebalance, rebalance_plan
from kilonova.compute.ha import modes
from kilonova.compute.move_limits import ParallelAboveLimit
from kilonova.compute.rebalance_plan import RebalanceRequest
from kilonova.compute.settings import ComputeSettings
from kilonova.conductor.reconciler_loop import ReconcilerLoop
from kilonova.conductor.reconcilers import rebalancing
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core.context import Context
from kilonova.db.queries import migrations, servers, takeover
from kilonova.db.queries import move_batches as batch_rows
from kilonova.virt.driver import GuestFailed
from tests.workflows.cloud import QUOTAS, Cloud
from tests.workflows.harness import Faults
from tests.workflows.invariants import assert_stable
from tests.workflows.live_migration_scenarios import HOST, on_host
from tests.workflows.live_migration_settings import ENDLESS, OTHER
from tests.workflows.scenarios import run_for

pytestmark = pytest.mark.slow(sample=10)
ADMIN = Context(user_id="admin", project_id="admin", is_admin=True, overwrite=False)
SPREAD, PACK = RebalanceRequest("spread"), RebalanceRequest("pack")
Clouds = Callable[..., Cloud]


def configured(clouds: Clouds, **options: Any) -> Cloud:
    return clouds(settings=ComputeSettings(quotas=QUOTAS, **options))


def add(cloud: Cloud, count: int, host: str = HOST) -> list[str]:
    return on_host(cloud, count, host, networks="none")


def change(cloud: Cloud, server: str, **values: Any) -> None:
    with cloud.files["cell1"].write() as connection:
        assert servers.update(connection, server, values)


def statuses(cloud: Cloud) -> list[str]:
    latest = rebalance.get_latest(cloud.api)
    return [latest.status, *(member.status for member in latest.servers)]


def counts(cloud: Cloud) -> list[int]:
    return sorted(Counter(server.host for server in assert_stable(cloud).values()).values())


def under_way(cloud: Cloud) -> list[migrations.Migration]:
    with cloud.files["cell1"].read() as connection:
        return migrations.list_unfinished(connection)


def test_a_rebalancing_makes_the_moves_of_its_plan_and_can_be_paused_and_cancelled(cloud: Cloud) -> None:
    add(cloud, 4)
    plan = rebalance_plan.plan(cloud.api, ADMIN, SPREAD)
    assert rebalance.start(cloud.api, ADMIN, SPREAD, 1).servers == plan.servers
    cloud.work()
    rebalance.control(cloud.api, ADMIN, "pause")
    cloud.kill(whole=True)
    run_for(cloud, 40)
    assert statuses(cloud) == ["paused", "moved", "waiting", "waiting"]
    with pytest.raises(rebalance.RebalanceStatusConflict, match="is paused"):
        rebalance.start(cloud.api, ADMIN, PACK)
    rebalance.control(cloud.api, ADMIN, "resume")
    cloud.work()
    rebalance.control(cloud.api, ADMIN, "cancel")
    cloud.run()
    assert statuses(cloud) == ["cancelled", "moved", "moved", "stays"]
    hosts = [assert_stable(cloud)[member.server].host for member in plan.servers]
    assert hosts == [plan.servers[0].destination, plan.servers[1].destination, HOST]


@pytest.mark.parametrize("whole", [True, pytest.param(False, marks=pytest.mark.full)], ids=["process", "conductor"])
@pytest.mark.parametrize("stride", [17, pytest.param(1, marks=pytest.mark.full)])
def test_each_move_is_made_once_wherever_the_process_is_killed(clouds: Clouds, stride: int, *, whole: bool) -> None:
    for commit in range(1, 1000, stride):
        cloud = clouds(settings=ComputeSettings(quotas=QUOTAS, max_concurrent_moves_per_host=2))
        add(cloud, 3)
        rebalance.start(cloud.api, ADMIN, SPREAD)
        cloud.faults = Faults(at=commit, when="after", armed=True)
        cloud.run(whole=whole)
        fired, cloud.faults = cloud.faults.fired, Faults()
        assert (statuses(cloud), counts(cloud)) == (["done", "moved", "moved"], [1, 1, 1]), commit
        if not fired:
            break
    assert commit > 17


def test_the_plans_of_drains_and_rebalancing_name_the_servers_that_their_batches_do_not_move(cloud: Cloud) -> None:
    busy, opted_out, invalid, by_flavor, overridden = add(cloud, 5)
    flavor = servers.get(cloud.files["cell1"], by_flavor).flavor | {"extra_specs": {"kilonova:rebalance": "no"}}
    change(cloud, busy, task_state="image_uploading")
    change(cloud, opted_out, metadata={"kilonova:rebalance": "False"})
    change(cloud, invalid, metadata={"kilonova:rebalance": "never"})  # stored before the key was validated
    change(cloud, by_flavor, flavor=flavor)
    change(cloud, overridden, flavor=flavor, metadata={"kilonova:rebalance": "true"})
    assert {member.server: member.reason for member in rebalance_plan.plan(cloud.api, ADMIN, SPREAD).servers} == {
        overridden: None,
        busy: "Its task_state is image_uploading.",
        opted_out: "Its metadata has kilonova:rebalance=False.",
        invalid: "Its metadata has kilonova:rebalance=never, which is invalid: it is not a boolean-like value.",
        by_flavor: "Its flavor has kilonova:rebalance=no.",
    }
    drain = sorted(move_batches.plan_drain(cloud.api, ADMIN, HOST), key=lambda member: member.server != busy)
    assert [(member.status, member.destination is None) for member in drain] == [("stays", True)] + [
        ("waiting", False)
    ] * 4
    assert drain[0].reason == "Its task_state is image_uploading. A drain waits up to 10 minutes for that to end."


def test_pack_stops_moving_servers_off_a_host_on_which_one_stays(cloud: Cloud) -> None:
    add(cloud, 3, OTHER)
    add(cloud, 2)
    first, _ = rebalance.start(cloud.api, ADMIN, PACK).servers
    change(cloud, first.server, metadata={"kilonova:rebalance": "false"})
    cloud.run()
    assert (statuses(cloud), counts(cloud)) == (["done", "stays", "stays"], [2, 3])
    assert f"{HOST} will not become empty" in str(rebalance.get_latest(cloud.api).servers[1].reason)


def test_pack_names_the_server_that_keeps_the_others_on_their_host(cloud: Cloud) -> None:
    add(cloud, 3)
    *_, new = add(cloud, 4, OTHER)
    rebalance.start(cloud.api, ADMIN, PACK)
    change(cloud, new, host=HOST)
    cloud.run()
    reasons = [(member.blocked_by, member.reason) for member in rebalance.get_latest(cloud.api).servers]
    assert reasons == [(new, f"Host {HOST} will not become empty, because server {new} stays on it.")] * 3


def test_a_move_waits_for_the_earlier_moves_that_leave_its_destination(cloud: Cloud) -> None:
    add(cloud, 2)
    add(cloud, 2, OTHER)
    first, second = rebalance.start(cloud.api, ADMIN, SPREAD).servers
    with cloud.files["cell1"].write() as connection:
        ((batch, _),) = batch_rows.list_rebalancing(connection)
        batch_rows.set_members(connection, batch.uuid, [first, changed(second, destination=first.source)])
    instant, cloud.driver._migrations._link = cloud.driver._migrations._link, ENDLESS
    run_for(cloud, 3)
    assert statuses(cloud) == ["running", "moving", "waiting"]
    cloud.driver._migrations._link = instant
    cloud.run()
    assert statuses(cloud) == ["done", "moved", "moved"]


@pytest.mark.parametrize(
    ("options", "in_all", "per_host"),
    [({}, 4, 2), ({"max_concurrent_moves": 3}, 3, 2), ({"max_concurrent_moves_per_host": 1}, 2, 1)],
)
def test_the_limits_hold_for_a_rebalancing(clouds: Clouds, options: dict[str, int], in_all: int, per_host: int) -> None:
    cloud = configured(clouds, **options)
    add(cloud, 4)
    add(cloud, 4, OTHER)
    cloud.driver._migrations._link = ENDLESS
    rebalance.start(cloud.api, ADMIN, SPREAD, options.get("max_concurrent_moves", 9))
    run_for(cloud, 3)
    hosts = Counter(host for row in under_way(cloud) for host in (row.source_compute, row.dest_compute))
    assert (len(under_way(cloud)), max(hosts.values())) == (in_all, per_host)


@pytest.mark.parametrize(
    ("option", "limit"),
    [pytest.param("max_concurrent_moves", 3, marks=pytest.mark.full), ("max_concurrent_moves_per_host", 2)],
)
def test_the_limits_hold_for_two_drains_together(clouds: Clouds, option: str, limit: int) -> None:
    cloud = configured(clouds, **{option: limit})
    add(cloud, 2)
    add(cloud, 2, OTHER)
    add(cloud, 6, "sim-0003")  # so that all prefer the fourth host
    with pytest.raises(ParallelAboveLimit, match=f"is {limit}"):
        move_batches.start(cloud.api, ADMIN, HOST, "drain", parallel=limit + 1)
    instant, cloud.driver._migrations._link = cloud.driver._migrations._link, ENDLESS
    for host in (HOST, OTHER):
        move_batches.start(cloud.api, ADMIN, host, "drain")
    run_for(cloud, 3)
    assert [row.dest_compute for row in under_way(cloud)] == ["sim-0004"] * limit
    cloud.driver._migrations._link = instant
    cloud.run()
    assert counts(cloud) == [4, 6]


def test_the_schedule_is_off_by_default_and_starts_one_rebalancing_per_interval(cloud: Cloud) -> None:
    add(cloud, 2)
    cloud.rounds.run("rebalance")
    assert rebalance.find_latest(cloud.api) is None
    api = replace(cloud.api, settings=replace(cloud.settings, rebalance_goal="spread", rebalance_interval=600))
    (late,) = rebalancing.find(api, ReconcilerState(lambda _seconds: False))  # of another conductor
    ReconcilerLoop(api).run("rebalance")
    assert not late.repair()
    cloud.run()
    assert not late.repair()
    ReconcilerLoop(api).run("rebalance")
    assert statuses(cloud) == ["done", "moved"]
    cloud.clock.seconds += 600
    cloud.work()
    ReconcilerLoop(api).run("rebalance")
    assert statuses(cloud) == ["done"]


@pytest.mark.parametrize("option", ["rebalance_aggregate", "rebalance_zone"])
def test_a_schedule_for_hosts_that_do_not_exist_is_a_finding_without_a_repair(clouds: Clouds, option: str) -> None:
    cloud = configured(clouds, rebalance_goal="spread", **{option: "mistyped"})
    (finding,) = rebalancing.find(cloud.api, ReconcilerState(lambda _seconds: False))
    assert (finding.repair, finding.routine, "mistyped" in finding.text) == (None, False, True)


def test_of_two_requests_that_plan_at_the_same_time_one_is_refused(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    add(cloud, 2)

    def plan_and_be_overtaken(*arguments: Any) -> rebalance_plan.RebalancePlan:
        monkeypatch.undo()
        rebalance.start(cloud.api, ADMIN, SPREAD)
        return rebalance_plan.plan(*arguments)

    monkeypatch.setattr(rebalance_plan, "plan", plan_and_be_overtaken)
    with pytest.raises(rebalance.RebalanceStatusConflict):
        rebalance.start(cloud.api, ADMIN, SPREAD)
    cloud.run()
    assert statuses(cloud) == ["done", "moved"]


def test_nothing_is_rebalanced_during_a_takeover(clouds: Clouds) -> None:
    cloud = configured(clouds, rebalance_goal="spread")
    with cloud.files["api"].write() as connection:
        takeover.set_phase(connection, takeover.SWITCHED)
    with pytest.raises(rebalance.TakeoverUnfinished):
        rebalance.start(cloud.api, ADMIN, SPREAD)
    cloud.rounds.run("rebalance")
    assert rebalance.find_latest(cloud.api) is None


def test_the_schedule_waits_for_an_operator_after_a_move_has_harmed_a_server(clouds: Clouds, monkeypatch) -> None:
    cloud = configured(clouds, rebalance_goal="spread", rebalance_interval=60)
    add(cloud, 2)
    monkeypatch.setattr(cloud.driver, "land", Mock(side_effect=GuestFailed(reason="no luck")))
    rebalance.start(cloud.api, ADMIN, SPREAD)
    cloud.run()
    run_for(cloud, 70)
    (finding,) = rebalancing.find(cloud.api, ReconcilerState())
    assert (finding.repair, "have harmed servers" in finding.text) == (None, True)


def test_a_planned_move_is_not_made_if_its_server_has_become_protected_since(cloud: Cloud) -> None:
    add(cloud, 2)
    rebalance.start(cloud.api, ADMIN, SPREAD)
    modes.set_mode(cloud.api, ADMIN, "host", HOST, modes.RECOVER)
    cloud.run()
    assert (statuses(cloud), counts(cloud)) == (["done", "stays"], [2])
