"""The planner of rebalancing and of ordered moves, with the real scheduler on a fake Placement."""

from __future__ import annotations

import random
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from kilonova.bus.calls import PlanMoves
from kilonova.cells import group_hosts
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.scheduling.move_plan import MovableServer, PlannedRebalance, PlanRebalance
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db import api_schema, cell_schema
from kilonova.scheduler.resource_request import sum_resources
from kilonova.scheduler.service import Scheduler
from kilonova.scheduler.settings import DEFAULT_FILTERS, SchedulerSettings
from tests.scheduler.fake_cloud import SMALL, Cloud, FakePlacement, build_request_spec
from tests.scheduler.in_process_placement import own_placement

pytestmark = pytest.mark.slow(sample=3)
CTX = Context(overwrite=False)
AVX = "HW_CPU_X86_AVX512F"


def sized(vcpus: int, gib: int, extra_specs: dict[str, str] | None = None, **fields: Any) -> RequestSpec:
    flavor = replace(SMALL, vcpus=vcpus, memory_mb=gib * 1024, root_gb=1, extra_specs=extra_specs or {})
    return build_request_spec(flavor, **fields)


class Fleet:
    """Servers on the hosts of a cloud. Placing one fails if Placement or its server group refuses the host."""

    def __init__(self, cloud: Cloud, **options: Any) -> None:
        self.cloud, self.options = cloud, options
        self.specs: dict[str, RequestSpec] = {}
        self.hosts: dict[str, str] = {}

    def add(self, host: str, count: int = 1, spec: RequestSpec | None = None) -> list[str]:
        servers = [f"{len(self.specs) + number:036d}" for number in range(count)]
        for server in servers:
            self.specs[server] = spec or sized(1, 1)
            self.put(server, host)
        return servers

    def put(self, server: str, host: str) -> None:
        spec, placement = self.specs[server], self.cloud.placement
        placement.delete_allocations(server)
        request = {"allocations": {self.cloud.uuid_of(host): {"resources": sum_resources(spec)}}}
        assert placement.claim(server, request, "p", "u"), f"{host} has no room"
        if spec.group is not None:
            group_hosts.release(self.cloud.api, [server])
            group_hosts.reserve(self.cloud, spec.group.uuid, {server: host})
        self.hosts[server] = host

    def scheduler(self) -> Scheduler:
        return Scheduler(self.cloud, self.cloud.placement, SchedulerSettings(**self.options))

    def plan(self, goal: Any, max_moves: int = 1000, **fields: Any) -> PlannedRebalance:
        servers = tuple(MovableServer(uuid, self.hosts[uuid], index) for index, uuid in enumerate(self.specs))
        message = PlanRebalance(goal, tuple(self.specs.values()), servers, max_moves, **fields)
        return self.scheduler().plan_rebalance(CTX, message)

    def apply(self, goal: str, **fields: Any) -> PlannedRebalance:
        plan = self.plan(goal, **fields)
        for move in plan.moves:
            self.put(move.server, move.destination)
        return plan

    def counts(self) -> dict[str, int]:
        return dict(Counter(self.hosts.values()))


@pytest.fixture
def fleet(cloud: Cloud) -> Fleet:
    cloud.add_hosts("a", "b", "c")
    return Fleet(cloud)


@pytest.mark.parametrize(("each", "moves"), [(1, 0), (10, 9), (11, 10), (16, 14)])
def test_a_new_host_is_filled_to_within_one_server_with_no_needless_move(cloud: Cloud, each: int, moves: int) -> None:
    fleet, old = Fleet(cloud), [f"old-{number}" for number in range(10)]
    cloud.add_hosts(*old, "new")
    for host in old:
        fleet.add(host, each)
    assert [move.destination for move in fleet.apply("spread").moves] == ["new"] * moves
    counts = [fleet.counts().get(host, 0) for host in (*old, "new")]
    assert max(counts) - min(counts) <= 1
    assert (fleet.plan("spread").moves, fleet.plan("spread").reasons) == ((), {})


def clear(cloud: Cloud) -> None:
    """Delete all hosts, aggregates and server groups, which is faster than creating new databases."""
    for database, schema in ((cloud.api, api_schema), (cloud.cell, cell_schema)):
        with database.write() as connection:
            for table in reversed(schema.metadata.sorted_tables):
                if table.name.startswith(("aggregate", "instance_group", "server_group", "group", "compute_", "serv")):
                    connection.execute(table.delete())
    cloud.placement = FakePlacement()


def random_fleet(cloud: Cloud, seed: int) -> Fleet:
    """Hosts of several sizes in two zones, some full, with traits, server groups and servers of many sizes."""
    clear(cloud)
    draw = random.Random(seed)
    fleet, hosts = Fleet(cloud), [f"h{number}" for number in range(draw.randint(3, 9))]
    for host in hosts:
        cloud.add_hosts(host, vcpus=draw.choice((4, 8)), memory_mb=draw.choice((32, 64)) * 1024)
        cloud.provider(host).traits |= {AVX} if draw.random() < 0.6 else set()
    cloud.add_aggregate("east", tuple(hosts[: draw.randint(0, 3)]), availability_zone="east")
    groups = [cloud.add_group(policy) for policy in ("anti-affinity", "soft-affinity", "soft-anti-affinity")]
    for host in hosts:
        unused = list(groups)
        for _ in range(draw.choice((0, 2, 5, 20))):
            traits = {f"trait:{AVX}": "required"} if AVX in cloud.provider(host).traits and draw.random() < 0.2 else {}
            group = unused.pop(draw.randrange(len(unused))) if unused and draw.random() < 0.2 else None
            spec = sized(draw.choice((1, 2, 4)), draw.choice((1, 2, 4, 8, 16)), traits, group=group)
            if cloud.provider(host).fits(sum_resources(spec)):
                fleet.add(host, 1, spec)
    return fleet


@pytest.mark.parametrize("goal", ["spread", "pack"])
@pytest.mark.parametrize("seeds", [range(9), pytest.param(range(9, 300), marks=pytest.mark.full)], ids=["few", "many"])
def test_a_plan_can_be_made_in_its_order_and_leaves_nothing_for_the_next(cloud: Cloud, goal: str, seeds: range) -> None:
    moves = 0
    for seed in seeds:
        fleet = random_fleet(cloud, seed)
        before, plan = dict(fleet.hosts), fleet.apply(goal)
        moves += len(plan.moves)
        second = fleet.plan(goal)
        assert second.moves == (), seed
        assert [host.before for host in second.hosts] == [host.after for host in plan.hosts], seed
        assert len({move.server for move in plan.moves}) == len(plan.moves), seed
        for move in plan.moves:
            source, destination = (fleet.cloud.provider(host) for host in (before[move.server], move.destination))
            assert (source is not destination, source.aggregates) == (True, destination.aggregates), seed
            assert AVX in destination.traits or not fleet.specs[move.server].flavor.extra_specs, seed
            if goal == "pack":
                assert (before[move.server] in fleet.counts(), move.destination in before.values()) == (False, True), (
                    seed
                )
    assert moves > len(seeds)


def test_pack_moves_nothing_off_a_host_that_would_not_become_empty(fleet: Fleet) -> None:
    fleet.add("a", 1, sized(1, 13))
    fleet.add("b", 2, sized(1, 2))
    assert fleet.plan("pack").moves == ()
    fleet.add("c", 1)
    assert [(move.destination, move.reason) for move in fleet.plan("pack", pinned_hosts=("b",)).moves] == [
        ("a", "Empties c, which has 1 server and a load of 6%.")
    ]
    assert fleet.plan("pack", pinned_hosts=("a", "b", "c")).moves == ()
    fleet.cloud.provider("c").used["MEMORY_MB"] += 512  # of a server that is arriving
    assert fleet.plan("pack", pinned_hosts=("a", "b")).moves == ()


def test_max_moves_ends_a_plan_but_never_in_the_middle_of_a_host(fleet: Fleet) -> None:
    for host, count in (("a", 9), ("b", 3), ("c", 2)):
        fleet.add(host, count)
    plans = [fleet.plan(goal, most) for goal, most in (("pack", 4), ("pack", 5), ("spread", 3), ("spread", 4))]
    assert [(len(plan.moves), plan.limited) for plan in plans] == [(2, True), (5, False), (3, True), (4, False)]


def test_a_threshold_leaves_small_differences(fleet: Fleet) -> None:
    fleet.add("a", 4)
    assert [len(fleet.plan("spread", threshold=points).moves) for points in (0.0, 0.2, 0.25)] == [2, 1, 0]


@pytest.mark.parametrize("change", [{"disabled": True}, {"forced_down": True}, None])
def test_hosts_that_are_disabled_down_or_not_chosen_take_no_part(fleet: Fleet, change: dict[str, bool] | None) -> None:
    fleet.add("a", 6)
    if change:
        fleet.cloud.change_service("c", **change)
    fleet.apply("spread", hosts=None if change else ("a", "b"))
    assert fleet.counts() == {"a": 3, "b": 3}


def test_a_filter_on_the_load_of_hosts_sees_the_earlier_moves(fleet: Fleet) -> None:
    fleet.options = {"enabled_filters": (*DEFAULT_FILTERS, "NumInstancesFilter"), "max_instances_per_host": 2}
    fleet.add("a", 12)
    reasons = fleet.apply("spread").reasons
    assert fleet.counts() == {"a": 8, "b": 2, "c": 2}
    assert set(reasons.values()) == {
        "Of 2 hosts to which it should move, none accepts it. b: it has 2 servers, the limit is 2 (NumInstancesFilter)."
    }


@pytest.mark.parametrize("policy", ["affinity", "soft-affinity"])
def test_spread_keeps_a_group_together(fleet: Fleet, policy: str) -> None:
    servers = fleet.add("a", 3, sized(1, 1, group=fleet.cloud.add_group(policy)))
    plan = fleet.plan("spread")
    assert (plan.moves, [f"policy {policy}" in plan.reasons[server] for server in servers]) == ((), [True] * 3)


@pytest.mark.parametrize("policy", ["anti-affinity", "soft-anti-affinity"])
def test_pack_keeps_a_group_apart(fleet: Fleet, policy: str) -> None:
    spec = sized(1, 1, group=fleet.cloud.add_group(policy))
    for host in "ab":
        fleet.add(host, 1, spec)
    fleet.add("c", 3)
    assert (len(fleet.apply("pack").moves), sorted(fleet.counts().values())) == (1, [1, 4])


def test_a_hint_follows_the_server_that_it_names(fleet: Fleet) -> None:
    fleet.options = {"enabled_filters": (*DEFAULT_FILTERS, "DifferentHostFilter")}
    (first,) = fleet.add("a")
    (second,) = fleet.add("b", 1, sized(1, 2, scheduler_hints={"different_host": [first]}))
    fleet.add("c", 4)
    scheduler = fleet.scheduler()
    scheduler._hosts.get_server_hosts = lambda servers: {server: fleet.hosts[server] for server in servers}
    servers = (MovableServer(first, "a", 0), MovableServer(second, "b", 1))
    plan = scheduler.plan_rebalance(CTX, PlanRebalance("pack", (fleet.specs[first], fleet.specs[second]), servers, 9))
    assert [(move.server, move.destination) for move in plan.moves] == [(first, "c")]
    assert "DifferentHostFilter" in plan.reasons[second]


def test_the_weighers_choose_among_equally_empty_hosts(cloud: Cloud) -> None:
    fleet = Fleet(cloud)
    cloud.add_hosts("a", "b", "d")
    cloud.add_hosts("c", hypervisor_version=9000000)
    fleet.add("a", 2)
    assert [move.destination for move in fleet.plan("spread").moves] == ["c"]


@pytest.mark.parametrize("other", [{"hypervisor_version": 1}, {"hypervisor_type": "ch"}])
def test_no_live_migration_is_planned_to_an_older_or_another_hypervisor(cloud: Cloud, other: dict[str, Any]) -> None:
    fleet = Fleet(cloud)
    cloud.add_hosts("a")
    cloud.add_hosts("b", **other)
    live, cold = fleet.add("a", 2)
    plan = fleet.plan("spread")
    assert (plan.moves, "hypervisor" in plan.reasons[live]) == ((), True)
    specs = {server: replace(spec, ignore_hosts=("a",)) for server, spec in fleet.specs.items()}
    ordered = fleet.scheduler().plan_moves(CTX, PlanMoves(specs, fleet.hosts, (live,)))
    assert (ordered.hosts, "hypervisor" in ordered.reasons[live]) == ({cold: "b"}, True)


def test_ordered_moves_use_up_the_room_but_are_no_lasting_io_load(fleet: Fleet) -> None:
    fleet.options = {"enabled_filters": (*DEFAULT_FILTERS, "IoOpsFilter"), "max_io_ops_per_host": 2}
    specs = {ids.new_uuid(): sized(1, 4, ignore_hosts=("a",)) for _ in range(9)}
    planned = fleet.scheduler().plan_moves(CTX, PlanMoves(specs))
    assert list(planned.hosts.values()) == ["b", "c"] * 4
    assert [reason.startswith("No valid host") for reason in planned.reasons.values()] == [True]


def test_moves_within_a_shared_disk_pool_do_not_use_it_up(cloud: Cloud, tmp_path: Path) -> None:
    cloud.add_hosts("a", "b")
    spec, pool, aggregate = sized(1, 1), ids.new_uuid(), ids.new_uuid()
    servers = tuple(MovableServer(ids.new_uuid(), "a", 0) for _ in range(6))
    of_host = {"VCPU": {"total": 8}, "MEMORY_MB": {"total": 8192}}
    providers = [(cloud.uuid_of(host), of_host, "OWNER_NOVA") for host in "ab"]
    with own_placement(tmp_path) as client:
        for uuid, inventory, trait in (*providers, (pool, {"DISK_GB": {"total": 7}}, "MISC_SHARES_VIA_AGGREGATE")):
            generation = client.set_inventory(uuid, inventory, client.ensure_provider(uuid, uuid))
            client.set_aggregates(uuid, [aggregate], client.set_traits(uuid, [trait], generation))
        amounts = {cloud.uuid_of("a"): {"VCPU": 1, "MEMORY_MB": 1024}, pool: {"DISK_GB": 1}}
        request = {"allocations": {uuid: {"resources": resources} for uuid, resources in amounts.items()}}
        assert all(client.claim(server.uuid, request, "p", "u") for server in servers)
        scheduler = Scheduler(cloud, client, SchedulerSettings())
        plan = scheduler.plan_rebalance(CTX, PlanRebalance("spread", (spec,), servers, 9))
    assert [move.destination for move in plan.moves] == ["b"] * 3
