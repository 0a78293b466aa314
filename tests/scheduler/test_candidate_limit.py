"""Requests with a server group or hints examine a limited number of hosts, and the limit changes no outcome."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from kilonova.api.scheduler.decision_view import format_host_outcome
from kilonova.bus.calls import Simulate
from kilonova.cells import group_hosts
from kilonova.core import clock, ids
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler import candidate_hosts
from kilonova.scheduler.explain.decision_report import build_decision
from kilonova.scheduler.host_cache import HostCache
from kilonova.scheduler.service import Scheduler
from kilonova.scheduler.settings import DEFAULT_FILTERS
from tests.scheduler.destinations import CONTEXT, ask, hosts, no_valid_host, scheduler
from tests.scheduler.fake_cloud import SMALL, Cloud, build_request_spec, recent_traces

LIMIT = 5
NAMES = [f"h{number}" for number in range(30)]


@pytest.fixture
def made(cloud: Cloud) -> Scheduler:
    """A scheduler for equal hosts, of which Placement offers the first `LIMIT`."""
    cloud.add_hosts(*NAMES)
    filters = (*DEFAULT_FILTERS, "SameHostFilter", "DifferentHostFilter")
    return scheduler(cloud, max_placement_results=LIMIT, enabled_filters=filters)


def join(cloud: Cloud, policy: str, members: list[str], most: int = 0, **fields: Any) -> RequestSpec:
    """The request for a server in a new group that has a member on each of these hosts."""
    group = cloud.add_group(policy, **({"max_server_per_host": most} if most else {}))
    group_hosts.reserve(cloud, group.uuid, {ids.new_uuid(): host for host in members})
    return build_request_spec(group=group, **fields)


def disable(cloud: Cloud, names: list[str]) -> None:
    for name in names:
        cloud.change_service(name, disabled=True)


def count_examined(made: Scheduler) -> int:
    return len(recent_traces(made).list_newest_first()[0].hosts)


@pytest.mark.parametrize(
    ("policy", "members", "winner", "examined", "queries"),
    [
        ("anti-affinity", NAMES[:8], "h8", LIMIT + 8, 1),
        ("soft-anti-affinity", NAMES[:8], "h8", LIMIT + 8, 1),
        ("affinity", [], "h0", LIMIT, 1),
        ("affinity", ["h2"], "h2", LIMIT, 1),
        ("affinity", ["h20", "h20"], "h20", LIMIT + 1, 2),
        ("soft-affinity", ["h1", "h25", "h20", "h20"], "h20", LIMIT + 2, 3),
    ],
)
def test_a_group_examines_the_limit_and_the_hosts_of_its_members(
    cloud: Cloud, made: Scheduler, policy: str, members: list[str], winner: str, examined: int, queries: int
) -> None:
    assert hosts(ask(made, join(cloud, policy, members)))[0][0] == winner
    assert (count_examined(made), len(cloud.placement.queries)) == (examined, queries)


@pytest.mark.parametrize(("hint", "named", "winner"), [("same_host", "h20", "h20"), ("different_host", "h0", "h1")])
def test_a_hint_examines_the_limit_and_the_named_host(
    made: Scheduler, monkeypatch: pytest.MonkeyPatch, hint: str, named: str, winner: str
) -> None:
    monkeypatch.setattr(HostCache, "get_server_hosts", lambda _, servers: dict.fromkeys(servers, named))
    assert hosts(ask(made, build_request_spec(scheduler_hints={hint: [ids.new_uuid()]})))[0][0] == winner
    assert count_examined(made) == LIMIT + 1


@pytest.mark.parametrize("policy", ["anti-affinity", "soft-anti-affinity", "affinity", "soft-affinity"])
def test_a_group_finds_hosts_beyond_those_that_filters_reject(cloud: Cloud, made: Scheduler, policy: str) -> None:
    disable(cloud, NAMES[:-1])
    spec = join(cloud, policy, [])
    assert list(made.simulate(CONTEXT, Simulate(spec, 1)).decision.winners.values()) == ["h29"]
    assert hosts(ask(made, spec)) == [["h29"]]


def test_a_group_finds_hosts_beyond_those_that_refuse_the_claim(cloud: Cloud, made: Scheduler) -> None:
    def fill_first_hosts(_consumer: str, _provider: str) -> None:
        for name in NAMES[:LIMIT]:
            cloud.provider(name).used["VCPU"] = 32

    cloud.placement.before_claim = fill_first_hosts
    assert hosts(ask(made, join(cloud, "anti-affinity", [])))[0][0] == NAMES[LIMIT]


def test_soft_anti_affinity_shares_no_host_while_one_beyond_the_limit_is_free(cloud: Cloud, made: Scheduler) -> None:
    disable(cloud, NAMES[3:-1])
    assert hosts(ask(made, join(cloud, "soft-anti-affinity", NAMES[:3])))[0][0] == "h29"


@pytest.mark.parametrize(("policy", "members"), [("anti-affinity", []), ("soft-affinity", ["h0"])])
def test_the_limit_costs_a_group_no_alternates(cloud: Cloud, made: Scheduler, policy: str, members: list[str]) -> None:
    disable(cloud, NAMES[1:-2])
    assert hosts(ask(made, join(cloud, policy, members))) == [["h0", "h28", "h29"]]


def test_pinned_cpus_beyond_the_limit_are_not_claimed_as_shared_ones(cloud: Cloud) -> None:
    cloud.add_hosts(*NAMES)
    for name in NAMES:
        cloud.provider(name).capacity |= {"PCPU": 8, "VCPU": 8 if name == "h20" else 0}
    spec = join(cloud, "affinity", ["h20"], flavor=replace(SMALL, extra_specs={"hw:cpu_policy": "dedicated"}))
    ask(scheduler(cloud, max_placement_results=LIMIT, enabled_filters=("ServerGroupAffinityFilter",)), spec)
    assert (cloud.provider("h20").used["PCPU"], cloud.placement.used("VCPU")) == (1, 0)


@pytest.mark.parametrize(("policy", "most"), [("anti-affinity", 0), ("anti-affinity", 2), ("soft-anti-affinity", 0)])
def test_one_request_spreads_over_more_hosts_than_the_limit(
    cloud: Cloud, made: Scheduler, policy: str, most: int
) -> None:
    servers = [ids.new_uuid() for _ in range(len(NAMES) * (most or 1))]
    found = hosts(ask(made, join(cloud, policy, [], most), *servers))
    assert sorted(row[0] for row in found) == sorted(NAMES * (most or 1))
    assert cloud.placement.used() == len(servers)


def test_affinity_finds_the_only_host_with_room_for_all_servers(cloud: Cloud) -> None:
    cloud.add_hosts(*NAMES)
    cloud.add_hosts("large", memory_mb=10**6)
    roomy = scheduler(cloud, max_placement_results=20)  # enough hosts pass, so the first attempt claims some
    found = hosts(ask(roomy, join(cloud, "affinity", []), *(ids.new_uuid() for _ in range(9))))
    assert {row[0] for row in found} == {"large"}
    assert cloud.placement.used() == 9, "the claims of the first attempt are released"


def test_a_member_moves_to_a_host_beyond_the_ignored_ones(cloud: Cloud, made: Scheduler) -> None:
    spec = join(cloud, "anti-affinity", ["h0"], ignore_hosts=tuple(NAMES[1:10]))
    assert hosts(ask(made, spec, operation="move"))[0][0] == "h10"


def test_many_hosts_to_join_take_one_query_for_all(cloud: Cloud, made: Scheduler) -> None:
    members = NAMES[-candidate_hosts.MAX_HOST_QUERIES - 1 :]
    assert hosts(ask(made, join(cloud, "soft-affinity", [*members, "h29"])))[0][0] == "h29"
    assert len(cloud.placement.queries) == 2


def test_a_failure_is_explained_with_all_hosts(cloud: Cloud, made: Scheduler) -> None:
    cloud.provider("h20").used["VCPU"] = 32
    with no_valid_host("ServerGroupAffinityFilter left none of 29 hosts"):
        ask(made, join(cloud, "affinity", ["h20"]))
    assert len(recent_traces(made).list_newest_first()) == 1


def test_a_host_beyond_the_limit_is_not_called_full(cloud: Cloud, made: Scheduler) -> None:
    ask(made, join(cloud, "anti-affinity", ["h0"]))
    decision = build_decision(recent_traces(made).list_newest_first()[0], clock.utcnow())
    assert format_host_outcome(decision, "h20")["text"].startswith("It is beyond the limit of 6 candidates")
