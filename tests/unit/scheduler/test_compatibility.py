"""Plug-ins read a server group as either release described it, and former names take their former arguments."""

from dataclasses import replace

import pytest

from kilonova.core.scheduling.request_spec import GroupSpec
from kilonova.scheduler import aggregate_values, host_state, registry
from kilonova.scheduler import request as requests
from kilonova.scheduler.ranked_hosts_cache import HostListCache
from tests.scheduler.host_states import SMALL, WHEN, aggregate, request, row, state

APART = GroupSpec(uuid="g", policy="anti-affinity")
HOSTS = {"one": "a", "two": "a", "three": "b"}


def test_placed_members_are_a_mapping_from_member_to_host():
    placed = request(group=APART, placed=HOSTS).group.placed
    assert (placed["one"], placed.get("three"), placed.get("four"), placed.get("four", "-")) == ("a", "b", None, "-")
    assert ("one" in placed, "four" in placed, len(placed)) == (True, False, 3)
    assert placed == {**placed} == dict(placed.items()) == HOSTS
    assert (placed.keys(), sorted(placed.values())) == (HOSTS.keys(), ["a", "a", "b"])
    assert {placed[member] for member in placed if member != "three"} == {"a"}
    with pytest.raises(KeyError):
        placed["four"]


def test_placed_members_are_a_set_of_pairs_with_both_hosts_of_a_moving_member():
    placed = request(group=APART, placed=HOSTS).placed("three", "c").group.placed
    pairs = {*HOSTS.items(), ("three", "c")}
    assert placed == pairs == {(member, host) for member, host in placed} == set(iter(placed))
    assert (("three", "c") in placed, ("one", "c") in placed, hash(placed)) == (True, False, hash(frozenset(pairs)))
    assert placed - {("three", "c")} == set(HOSTS.items())
    assert placed["three"] == "b"


def test_a_group_has_its_hosts_and_counts_their_members():
    group = request(group=APART, placed=HOSTS).group
    assert (group.hosts, [group.members_on(host) for host in "abc"]) == ({"a", "b"}, [2, 1, 0])
    assert requests.group_of(request(group=APART).spec, HOSTS) == group
    assert isinstance(group, requests.Group)


def test_a_group_made_with_the_former_constructor_works_with_todays_filters():
    asked = replace(request(group=APART), group=requests.Group("g", "anti-affinity", 1, {"one": "a"}, frozenset("ab")))
    check = registry.FILTERS["ServerGroupAntiAffinityFilter"].prepare(asked)
    assert [check(state(host)).passed for host in "abc"] == [False, False, True]
    assert asked.placed("two", "c").group.placed == {"one": "a", "two": "c"}


def test_former_functions_take_their_former_arguments():
    snapshot, usages = request(hosts=[row()]).snapshot, {"uuid-h": {}}
    consumed, is_fresh = {"uuid-h": host_state.Consumed(WHEN).plus(SMALL, WHEN)}, lambda _seen: True
    (today,) = host_state.states_of(snapshot, usages, activity=host_state.HostActivity(consumed, is_fresh))
    assert today.num_instances == 1
    assert host_state.states_of(snapshot, usages, consumed, is_fresh) == [today]
    assert host_state.states_of(snapshot, usages, consumed=consumed, is_fresh=is_fresh) == [today]
    assert host_state.shift(today, SMALL, -1).num_instances == 0
    assert host_state.names([today]) == "[(h, h.node)]"
    limited = state(aggregates=(aggregate("1", "h", metadata={"most": "10"}),))
    assert aggregate_values.override(limited, "most", 5, read=lambda text: int(text, 16)) == 16


def test_a_copy_of_a_built_in_filter_shares_no_results_between_projects():
    ours, asked = registry.FILTERS["ComputeFilter"], request()
    other = replace(asked, spec=requests.RequestSpec(project_id="other", user_id="user", flavor=asked.spec.flavor))
    for plugin, kinds in ((ours, 1), (replace(ours, prepare=lambda _request: None), 2)):
        lists = HostListCache(None, [plugin])
        assert len({lists.build_key("", asked), lists.build_key("", other)}) == kinds
