"""Claiming hosts: concurrent decisions, multi-server requests and moves."""

from __future__ import annotations

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from kilonova.bus.calls import Destinations
from kilonova.cells import group_hosts
from kilonova.clients.placement import AllocationRefused, ConsumerConflict
from kilonova.clients.rest import RemoteInvalid, RemoteUnavailable
from kilonova.core import ids
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import Destination, FlavorSpec
from kilonova.scheduler import pipeline, registry
from kilonova.scheduler.claim import release
from kilonova.scheduler.host_selector import HostSelector
from kilonova.scheduler.in_flight_claims import InFlightClaims
from kilonova.scheduler.plugins import Filter
from tests.scheduler.destinations import ask, scheduler
from tests.scheduler.fake_cloud import SMALL, Cloud, build_request_spec, recent_traces

pytestmark = pytest.mark.slow(sample=2)


def winners(found: Destinations) -> list[str]:
    return [row[0].host for row in found.selections]


def several(number: int) -> tuple[str, ...]:
    return tuple(ids.new_uuid() for _ in range(number))


# -- at the same moment ----------------------------------------------------------------------------------------------


def together(cloud: Cloud, number: int) -> None:
    """Hold Placement's responses until `number` decisions have queried it, so none sees another's claims."""
    barrier, answer = threading.Barrier(number), cloud.placement.get_allocation_candidates

    def held(query: str, version: str = "1.36") -> Any:
        found = answer(query, version)
        barrier.wait(30)
        return found

    cloud.placement.get_allocation_candidates = held


@pytest.mark.integration
def test_decisions_made_at_the_same_moment_spread_over_equal_hosts(cloud: Cloud) -> None:
    names = [f"h{number:02}" for number in range(12)]
    cloud.add_hosts(*names)
    made = scheduler(cloud)
    together(cloud, 12)
    with ThreadPoolExecutor(12) as threads:
        found = [host for (host,) in threads.map(lambda _: winners(ask(made, build_request_spec())), range(12))]
    assert sorted(found) == names
    assert cloud.placement.puts == 12, "nobody was refused"


@pytest.mark.integration
def test_several_servers_in_each_of_several_decisions_spread_as_well(cloud: Cloud) -> None:
    cloud.add_hosts(*(f"h{number}" for number in range(8)))
    made = scheduler(cloud)
    together(cloud, 4)
    with ThreadPoolExecutor(4) as threads:
        found = threads.map(lambda _: winners(ask(made, build_request_spec(num_instances=4), *several(4))), range(4))
        assert set(Counter(host for row in found for host in row).values()) == {2}


def test_a_choice_that_was_refused_is_left_to_others(cloud: Cloud) -> None:
    cloud.add_hosts("a", "b")
    in_flight = InFlightClaims()
    with in_flight.track_decision() as one, in_flight.track_decision() as other:
        with one.exclusive():
            one.add("a", SMALL)
        with other.exclusive() as changes:
            assert changes == [("a", SMALL, 1)]
        one.withdraw_pending()
        with other.exclusive() as changes:
            assert changes == [("a", SMALL, -1)]


def _fails_halfway(in_flight: InFlightClaims) -> None:
    with in_flight.track_decision() as one:
        with one.exclusive():
            one.add("a", SMALL)
        one.confirm()
        with one.exclusive():
            one.add("b", SMALL)
        raise RuntimeError


def test_what_a_failed_decision_had_chosen_and_claimed_is_left_to_others() -> None:
    in_flight = InFlightClaims()
    with in_flight.track_decision() as other:
        with pytest.raises(RuntimeError):
            _fails_halfway(in_flight)
        with other.exclusive() as changes:
            assert sorted(provider for provider, _, sign in changes if sign > 0) == ["a", "b"]
            assert sorted(provider for provider, _, sign in changes if sign < 0) == ["a", "b"]
    assert not in_flight.running


def test_a_decision_that_begins_later_learns_of_what_is_not_claimed_yet_and_no_more() -> None:
    in_flight = InFlightClaims()
    with in_flight.track_decision() as one:
        with one.exclusive():
            one.add("claimed", SMALL)
        one.confirm()
        with one.exclusive():
            one.add("open", SMALL)
        with in_flight.track_decision() as other, other.exclusive() as changes:
            assert changes == [("open", SMALL, 1)]


# -- several by one request ------------------------------------------------------------------------------------------


def test_servers_of_one_request_are_claimed_by_one_post(cloud: Cloud) -> None:
    cloud.add_hosts("a", "b", "c")
    mine = several(6)
    found = ask(scheduler(cloud), build_request_spec(num_instances=6), *mine)
    assert Counter(winners(found)) == {"a": 2, "b": 2, "c": 2}
    assert (cloud.placement.posts, set(cloud.placement.consumers)) == (1, set(mine))


def test_more_servers_than_one_post_takes_are_claimed_by_several(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipeline, "CLAIM_BATCH_SIZE", 4)
    cloud.add_hosts("tight", memory_mb=6 * SMALL.memory_mb)
    cloud.add_hosts("wide", memory_mb=10**6, local_gb=10**4)
    mine = several(10)
    made = scheduler(cloud, ram_weight_multiplier=-1.0, weight_classes=("RAMWeigher",))
    found = ask(made, build_request_spec(num_instances=10), *mine)
    assert Counter(winners(found)) == {"tight": 6, "wide": 4}
    assert (cloud.placement.posts, set(cloud.placement.consumers)) == (3, set(mine)), "no post was refused"


def test_hosts_that_fill_up_within_a_request_are_passed_over_and_the_post_is_not_refused(cloud: Cloud) -> None:
    cloud.add_hosts("tight", memory_mb=3 * SMALL.memory_mb)
    cloud.add_hosts("wide", memory_mb=10**6, local_gb=10**4)
    made = scheduler(cloud, ram_weight_multiplier=-1.0)
    found = ask(made, build_request_spec(num_instances=8), *several(8))
    assert Counter(winners(found)) == {"tight": 3, "wide": 5}
    assert (cloud.placement.posts, cloud.placement.puts) == (1, 8)


def test_a_refused_post_is_followed_by_single_claims_that_pass_over_the_full_host(cloud: Cloud) -> None:
    cloud.add_hosts("a", "b", "c", memory_mb=4 * SMALL.memory_mb)
    calls: list[str] = []

    def somebody_is_faster(_consumer: str, provider: str) -> None:
        calls.append(provider)
        if len(calls) == 2:
            cloud.provider("b").used["MEMORY_MB"] = 4 * SMALL.memory_mb

    cloud.placement.before_claim = somebody_is_faster
    made, mine = scheduler(cloud), several(4)
    found = ask(made, build_request_spec(num_instances=4), *mine)
    assert Counter(winners(found)) == {"a": 2, "c": 2}
    assert cloud.placement.posts == 1
    assert set(cloud.placement.consumers) == set(mine)
    assert len(recent_traces(made).list_newest_first()[0].attempts) >= 4
    assert list(recent_traces(made).list_newest_first()[0].winners) == list(mine)


def test_what_others_chose_during_a_refused_post_counts_once(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    cloud.add_hosts("a", memory_mb=20 * 1024)
    cloud.add_hosts("b", memory_mb=10 * 1024)
    refused: list[int] = []

    def refuse(body: dict[str, Any], version: str = "1.36") -> None:
        refused.append(len(body))
        raise AllocationRefused(consumer="all", reason="somebody was faster")

    cloud.placement.post_allocations = refuse
    large = FlavorSpec(id=5, flavorid="5", name="large", memory_mb=6 * 1024, vcpus=1, root_gb=1)

    def meanwhile(_request: object) -> None:
        if not refused and not news:
            with made._in_flight.track_decision() as other, other.exclusive():
                other.add(cloud.uuid_of("a"), large)
                news.append("told")

    news: list[str] = []
    monkeypatch.setattr(registry, "FILTERS", {"Busy": Filter("Busy", meanwhile, once=False)})
    made = scheduler(cloud, enabled_filters=("Busy",), weight_classes=("RAMWeigher",))
    found = ask(made, build_request_spec(num_instances=2), *several(2))
    assert winners(found) == ["a", "a"]  # 14 and then 12 GiB are free there; counted twice it were 8
    assert refused == [2]


def test_members_of_a_group_are_kept_apart_within_one_post(cloud: Cloud) -> None:
    cloud.add_hosts("a", "b", "c")
    asked = build_request_spec(num_instances=3, group=cloud.add_group("anti-affinity"))
    assert sorted(winners(ask(scheduler(cloud), asked, *several(3)))) == ["a", "b", "c"]
    assert cloud.placement.posts == 1


def test_a_post_whose_answer_got_lost_leaves_nothing_claimed(cloud: Cloud) -> None:
    cloud.add_hosts("a", "b")
    post = cloud.placement.post_allocations

    def lost(body: dict[str, Any], version: str = "1.36") -> None:
        post(body, version)
        raise RemoteUnavailable(service="placement", reason="timed out")

    cloud.placement.post_allocations = lost
    with pytest.raises(RemoteUnavailable):
        ask(scheduler(cloud), build_request_spec(num_instances=2), *several(2))
    assert (cloud.placement.consumers, cloud.placement.used()) == ({}, 0)


def test_a_claim_whose_answer_got_lost_leaves_nothing_claimed(cloud: Cloud) -> None:
    cloud.add_hosts("a")
    claim = cloud.placement.claim

    def lost(*words: Any, **more: Any) -> bool:
        claim(*words, **more)
        raise RemoteUnavailable(service="placement", reason="timed out")

    cloud.placement.claim = lost
    with pytest.raises(RemoteUnavailable):
        ask(scheduler(cloud), build_request_spec())
    assert (cloud.placement.consumers, cloud.placement.used()) == ({}, 0)


@pytest.mark.parametrize("error", [RemoteUnavailable, RemoteInvalid])
def test_a_failed_release_is_logged_with_a_traceback_unless_placement_is_down(cloud: Cloud, caplog, error) -> None:
    def fail(*_words: Any, **_more: Any) -> bool:
        raise error(service="placement", reason="no")

    cloud.add_hosts("a")
    cloud.placement.claim = cloud.placement.delete_allocations = fail
    with pytest.raises(error):
        ask(scheduler(cloud), build_request_spec())
    release(cloud.placement, several(2))
    records = [record for record in caplog.records if record.getMessage().startswith("Failed to release")]
    assert [bool(record.exc_info) for record in records] == [error is RemoteInvalid] * 3


# -- moves -----------------------------------------------------------------------------------------------------------


def test_an_evacuated_server_keeps_what_it_holds_on_its_source(cloud: Cloud) -> None:
    cloud.add_hosts("source", "other")
    made, server = scheduler(cloud), ids.new_uuid()
    ask(made, build_request_spec(ignore_hosts=("other",)), server)
    found = ask(made, build_request_spec(ignore_hosts=("source",)), server, operation="move", alternates=False)
    assert winners(found) == ["other"]
    held = cloud.placement.consumers[server]["allocations"]
    assert set(held) == {cloud.uuid_of("source"), cloud.uuid_of("other")}


def test_a_failed_move_leaves_the_server_what_it_held_before(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    cloud.add_hosts("source", "other")
    made, server = scheduler(cloud), ids.new_uuid()
    ask(made, build_request_spec(ignore_hosts=("other",)), server)
    held = dict(cloud.placement.consumers[server]["allocations"])
    monkeypatch.setattr(HostSelector, "build_selections", lambda *_, **__: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        ask(made, build_request_spec(ignore_hosts=("source",)), server, operation="move")
    assert cloud.placement.consumers[server]["allocations"] == held
    assert cloud.placement.used() == 1


def test_a_server_that_is_built_and_holds_something_is_somebody_elses(cloud: Cloud) -> None:
    cloud.add_hosts("a", "b")
    made, server = scheduler(cloud), ids.new_uuid()
    ask(made, build_request_spec(), server)
    with pytest.raises(ConsumerConflict):
        ask(made, build_request_spec(), server)
    assert cloud.placement.used() == 1


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        ({"ignore_hosts": ("a", "B")}, "c"),  # resize, evacuation, live migration: away from source and hosts tried
        ({"requested_destination": Destination(host="B")}, "b"),  # any move to a host that was named
        ({"requested_destination": Destination(node="b.example")}, "b"),
        ({"requested_destination": Destination(host="b", cell="other")}, None),
        ({"requested_destination": Destination(host="b"), "ignore_hosts": ("b",)}, None),
        ({"availability_zone": "west"}, "c"),  # unshelving to a zone
        ({"availability_zone": "west", "requested_destination": Destination(host="a")}, None),
    ],
)
def test_every_kind_of_move_is_a_variant_of_the_request(
    cloud: Cloud, asked: dict[str, Any], expected: str | None
) -> None:
    cloud.add_hosts("a", "b", "c")
    cloud.add_aggregate("west", ("c",), availability_zone="west")
    made = scheduler(cloud)
    if expected is None:
        with pytest.raises(NoValidHost):
            ask(made, build_request_spec(**asked), operation="move")
        assert cloud.placement.consumers == {}
    else:
        assert winners(ask(made, build_request_spec(**asked), operation="move")) == [expected]


# -- rebuild ---------------------------------------------------------------------------------------------------------


def rebuilt(cloud: Cloud, properties: dict[str, str], **options: Any) -> Destinations:
    from kilonova.core.scheduling.request_spec import ImageSpec

    asked = build_request_spec(
        image=ImageSpec(id="i", properties=properties), force_hosts=("a",), force_nodes=("a.example",)
    )
    return ask(scheduler(cloud, **options), asked, operation="rebuild", alternates=False)


def test_a_rebuild_asks_only_filters_that_look_at_images_and_claims_nothing(cloud: Cloud) -> None:
    cloud.add_hosts("a", "b")
    cloud.change_service("a", disabled=True)  # a server stays where it is
    cloud.provider("a").used["MEMORY_MB"] = 16384
    assert winners(rebuilt(cloud, {"hw_architecture": "x86_64"})) == ["a"]
    assert (cloud.placement.queries, cloud.placement.puts) == ([], 0)


def test_a_rebuild_with_an_image_that_the_host_cannot_run_is_refused(cloud: Cloud) -> None:
    cloud.add_hosts("a")
    with pytest.raises(NoValidHost):
        rebuilt(cloud, {"hw_architecture": "aarch64"})
    with pytest.raises(NoValidHost):
        rebuilt(cloud, {}, enabled_filters=("IsolatedHostsFilter",), isolated_hosts=("a",))


def test_a_rebuild_on_a_host_that_is_gone_is_refused(cloud: Cloud) -> None:
    with pytest.raises(NoValidHost):
        rebuilt(cloud, {})


# -- groups ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("policy", "options", "missing"),
    [
        ("affinity", {"enabled_filters": ("ComputeFilter",)}, "ServerGroupAffinityFilter"),
        ("anti-affinity", {"enabled_filters": ("ComputeFilter",)}, "ServerGroupAntiAffinityFilter"),
        ("soft-affinity", {"weight_classes": ("RAMWeigher",)}, "ServerGroupSoftAffinityWeigher"),
        ("soft-anti-affinity", {"weight_classes": ("RAMWeigher",)}, "ServerGroupSoftAntiAffinityWeigher"),
    ],
)
def test_a_policy_that_nothing_keeps_is_refused(
    cloud: Cloud, policy: str, options: dict[str, Any], missing: str
) -> None:
    cloud.add_hosts("a")
    asked = build_request_spec(group=cloud.add_group(policy))
    with pytest.raises(NoValidHost, match=missing):
        ask(scheduler(cloud, **options), asked)
    assert cloud.placement.queries == []
    assert winners(ask(scheduler(cloud), asked)) == ["a"]


def test_a_host_that_another_scheduler_gives_to_a_member_meanwhile_is_left_for_the_next(cloud: Cloud) -> None:
    cloud.add_hosts("a", "b")
    made, of = scheduler(cloud), cloud.add_group("anti-affinity")
    rivals: list[str] = []

    def meanwhile(_consumer: str, provider: str) -> None:
        if not rivals:
            rivals.append(next(host for host in ("a", "b") if cloud.uuid_of(host) == provider))
            group_hosts.reserve(cloud, of.uuid, {ids.new_uuid(): rivals[0]})

    cloud.placement.before_claim = meanwhile
    (winner,) = winners(ask(made, build_request_spec(group=of)))
    assert {winner, *rivals} == {"a", "b"}
    assert len(cloud.placement.consumers) == 1
    assert [trace.outcome.value for trace in recent_traces(made).list_newest_first()] == ["placed", "outdated"]


# -- pinned CPUs -----------------------------------------------------------------------------------------------------

PINNED = FlavorSpec(
    id=3, flavorid="3", name="pinned", memory_mb=512, vcpus=2, root_gb=1, extra_specs={"hw:cpu_policy": "dedicated"}
)


def test_pinned_cpus_are_looked_for_a_second_time_as_vcpu_after_those_that_report_pcpu(cloud: Cloud) -> None:
    cloud.add_hosts("old", "new", memory_mb=4096)
    cloud.provider("new").capacity = {"PCPU": 8, "MEMORY_MB": 4096, "DISK_GB": 200}
    made = scheduler(cloud, enabled_filters=())
    found = ask(made, build_request_spec(PINNED), *several(1))
    assert {row.host for row in found.selections[0]} == {"old", "new"}
    assert ["PCPU%3A2" in query for query in cloud.placement.queries] == [True, False]
    cloud.placement.queries.clear()
    ask(scheduler(cloud, enabled_filters=(), disable_fallback_pcpu_query=True), build_request_spec(PINNED), *several(1))
    assert len(cloud.placement.queries) == 1
