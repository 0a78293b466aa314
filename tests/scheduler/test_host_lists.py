"""Decisions from a cached host list choose the same host as a scan of all hosts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from unittest.mock import patch

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kilonova.bus.calls import SelectDestinations, Simulate
from kilonova.clients.placement import HttpPlacement
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.core.scheduling.decision import Decision
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.db import api_schema, cell_schema
from kilonova.scheduler import host_cache, ranked_hosts, ranked_hosts_cache, registry
from kilonova.scheduler.decision_trace import Trace
from kilonova.scheduler.host_state import HostActivity
from kilonova.scheduler.ranked_hosts import HostRechecker
from kilonova.scheduler.service import Scheduler
from kilonova.scheduler.settings import SchedulerSettings
from tests.scheduler.fake_cloud import Cloud, build_request_spec, recent_traces
from tests.scheduler.host_states import request, state
from tests.scheduler.in_process_placement import add_host, own_placement

pytestmark = pytest.mark.slow(sample=2)
CONTEXT = Context(overwrite=False)
UNIT = FlavorSpec(id=1, flavorid="1", name="unit", memory_mb=512, vcpus=1, root_gb=1)
LARGE = FlavorSpec(id=2, flavorid="2", name="large", memory_mb=2048, vcpus=2, root_gb=5)
FAST = FlavorSpec(
    id=3,
    flavorid="3",
    name="fast",
    memory_mb=512,
    vcpus=1,
    root_gb=1,
    extra_specs={"trait:HW_CPU_X86_AVX2": "required"},
)
SSD = FlavorSpec(
    id=4, flavorid="4", name="ssd", memory_mb=512, vcpus=1, root_gb=1, extra_specs={"capabilities:disk": "ssd"}
)
REQUESTS = (
    build_request_spec(UNIT),
    build_request_spec(LARGE),
    build_request_spec(FAST),
    build_request_spec(UNIT, availability_zone="east"),
    build_request_spec(UNIT, scheduler_hints={"query": ['["<", "$num_instances", 2]']}),
    build_request_spec(SSD),
)
FILTERS = (
    *SchedulerSettings().enabled_filters,
    "AggregateNumInstancesFilter",
    "AggregateTypeAffinityFilter",
    "JsonFilter",
)


class Region:
    """Hosts with our Placement, a scheduler that keeps lists, and the servers that it placed."""

    def __init__(self, directory: Path, client: HttpPlacement, hosts: int, **options: object) -> None:
        self.cloud, self.client = Cloud(directory), client
        self.uuids: dict[str, str] = {}
        for number in range(hosts):
            self.add_host(number)
        self.zone = self.cloud.add_aggregate("east", ("h0",), availability_zone="east")
        self.client.set_aggregates(
            self.uuids["h0"], [self.zone], self.client.show_provider(self.uuids["h0"])["generation"]
        )
        self.settings = SchedulerSettings(**options)
        self.scheduler = Scheduler(self.cloud, client, self.settings)
        self.group = self.cloud.add_group("anti-affinity", max_server_per_host=2)
        self.servers: list[str] = []

    def place(self, spec: RequestSpec, servers: int = 1) -> Trace:
        """The trace of a decision for these servers. NoValidHost."""
        mine = tuple(ids.new_uuid() for _ in range(servers))
        self.scheduler.select_destinations(CONTEXT, SelectDestinations(spec, mine))
        self.servers += mine
        trace = recent_traces(self.scheduler).find_for_server(mine[0])
        assert trace is not None
        return trace

    def fresh_decision(self, spec: RequestSpec) -> Decision:
        """The decision of a scheduler that has just started, and knows only the other's unreported claims."""
        fresh = Scheduler(self.cloud, self.client, self.settings)
        fresh._hosts._unreported = dict(self.scheduler._hosts.get_unreported_claims())
        return fresh.simulate(CONTEXT, Simulate(spec, 1)).decision

    # -- what can happen between two requests; `number` selects a host or server

    def add_host(self, number: int) -> None:
        name = f"h{len(self.uuids)}"
        self.uuids[name] = add_host(self.cloud, self.client, name, memory_mb=2048 + 512 * (number % 3), vcpus=4)

    def add_provider_first(self, number: int) -> None:
        """A host that Placement knows before its compute service is known; the next call adds that."""
        name, table = f"h{len(self.uuids)}", cell_schema.services
        with self.cloud.cell.write() as connection:
            found = connection.execute(table.update().where(table.c.deleted).values(deleted=False)).rowcount
        if not found:
            self.add_host(number)
            with self.cloud.cell.write() as connection:
                connection.execute(table.update().where(table.c.host == name).values(deleted=True))

    def place_for_group(self, _number: int) -> None:
        with suppress(NoValidHost):
            self.place(build_request_spec(UNIT, group=self.group))

    def place_several(self, number: int) -> None:
        with suppress(NoValidHost):
            self.place(build_request_spec(UNIT, num_instances=2), servers=1 + number % 3)

    def claim_elsewhere(self, number: int) -> None:
        """Another scheduler's claim."""
        consumer, there = ids.new_uuid(), self.uuids[self._host(number)]
        wanted = {"allocations": {there: {"resources": {"MEMORY_MB": 512, "VCPU": 1}}}, "mappings": {"": [there]}}
        if self.client.claim(consumer, wanted, "p", "u"):
            self.servers.append(consumer)

    def change_zone(self, number: int) -> None:
        """Move a host into the aggregate of the zone, or out of it."""
        host, table = self._host(number), api_schema.aggregate_hosts
        uuid = self.uuids[host]
        members, generation = self.client.get_aggregates(uuid)
        self.client.set_aggregates(uuid, set(members) ^ {self.zone}, generation)
        with self.cloud.api.write() as connection:
            if not connection.execute(table.delete().where(table.c.host == host)).rowcount:
                connection.execute(table.insert().values(aggregate_id=1, host=host))

    def change_metadata(self, number: int) -> None:
        """Let the aggregate override a multiplier, a limit, or the flavors that it takes."""
        key, value = (("ram_weight_multiplier", "-2"), ("max_instances_per_host", "1"), ("instance_type", "unit"))[
            number % 3
        ]
        table = api_schema.aggregate_metadata
        with self.cloud.api.write() as connection:
            if not connection.execute(table.delete().where(table.c.key == key)).rowcount:
                connection.execute(table.insert().values(aggregate_id=1, key=key, value=value))

    def delete_server(self, number: int) -> None:
        if self.servers:
            self.client.delete_allocations(self.servers.pop(number % len(self.servers)))

    def disable(self, number: int) -> None:
        self.cloud.change_service(self._host(number), disabled=True)

    def enable(self, number: int) -> None:
        self.cloud.change_service(self._host(number), disabled=False, forced_down=False)

    def force_down(self, number: int) -> None:
        self.cloud.change_service(self._host(number), forced_down=True)

    def report_servers(self, number: int) -> None:
        """The agent's report: the row says how many servers the host has."""
        table = cell_schema.compute_nodes
        with self.cloud.cell.write() as connection:
            change = table.update().where(table.c.host == self._host(number))
            stats = '{"disk":"ssd"}' if number % 2 else "{}"
            connection.execute(change.values(running_vms=number % 4, stats=stats, updated_at=clock.utcnow()))

    def change_traits(self, number: int) -> None:
        uuid = self.uuids[self._host(number)]
        traits, generation = self.client.get_traits(uuid)
        self.client.set_traits(uuid, set(traits) ^ {"HW_CPU_X86_AVX2"}, generation)

    def change_inventory(self, number: int) -> None:
        uuid = self.uuids[self._host(number)]
        inventory, generation = self.client.get_inventory(uuid)
        inventory["MEMORY_MB"]["total"] = 2048 + 1024 * (number % 4)
        self.client.set_inventory(uuid, inventory, generation)

    def pause_agent(self, number: int) -> None:
        """Stop or resume the heartbeats of the agent of all hosts."""
        seen = clock.utcnow() - timedelta(seconds=number % 2 * 3600)
        with self.cloud.cell.write() as connection:
            connection.execute(cell_schema.agents.update().values(last_seen_up=seen))

    def _host(self, number: int) -> str:
        return f"h{number % len(self.uuids)}"


@contextmanager
def region(directory: Path, hosts: int, **options: object) -> Iterator[Region]:
    """A region whose scheduler looks for changed rows at every request, and not once a second."""
    with (
        patch.object(host_cache, "CHECK_EVERY", 0.0),
        patch.object(ranked_hosts, "COMPARE_EVERY", 0.0),
        own_placement(directory) as client,
    ):
        made = Region(directory, client, hosts, **options)
        try:
            yield made
        finally:
            made.cloud.close()


CHANGES = (
    Region.add_host,
    Region.add_provider_first,
    Region.place_for_group,
    Region.place_several,
    Region.claim_elsewhere,
    Region.change_zone,
    Region.change_metadata,
    Region.delete_server,
    Region.disable,
    Region.enable,
    Region.force_down,
    Region.report_servers,
    Region.change_traits,
    Region.change_inventory,
    Region.pause_agent,
)
steps = st.lists(
    st.one_of(
        st.tuples(st.just(None), st.integers(0, len(REQUESTS) - 1)),
        st.tuples(st.sampled_from(CHANGES), st.integers(0, 11)),
    ),
    min_size=10,
    max_size=40,
)


@pytest.mark.integration
@settings(max_examples=15, deadline=None, suppress_health_check=list(HealthCheck))
@given(steps=steps, packing=st.booleans())
def test_a_list_gives_the_host_that_a_look_at_all_hosts_gives(
    tmp_path_factory: pytest.TempPathFactory, steps: list[tuple[object, int]], packing: bool
) -> None:
    options = {
        "ram_weight_multiplier": -1.0 if packing else 1.0,
        "enabled_filters": FILTERS,
        "max_instances_per_host": 3,
    }
    with region(tmp_path_factory.mktemp("region"), 4, **options) as made:
        for change, number in steps:
            if change is not None:
                change(made, number)
                continue
            expected = made.fresh_decision(REQUESTS[number])
            try:
                trace = made.place(REQUESTS[number])
            except NoValidHost:
                assert not expected.winners
                continue
            weights = {row.host: row.total for row in expected.scores}
            assert {host: round(total, 6) for host, total, _ in trace.scores} == pytest.approx(weights)
            (winner,) = trace.winners.values()
            assert weights[winner] == pytest.approx(max(weights.values()))
            passed = {host for host, by in zip(trace.hosts, trace.dropped_by, strict=True) if not by}
            assert passed == weights.keys()


def test_equal_requests_share_a_list_whoever_makes_them(tmp_path: Path) -> None:
    with region(tmp_path, 5) as made:
        first = made.place(build_request_spec(UNIT))
        assert (first.listed_at, len(first.hosts)) == (None, 5)
        second = made.place(RequestSpec("another project", "another user", UNIT, num_instances=1))
        assert second.listed_at is not None
        assert second.looked_at == 1  # the host that got the first server
        assert second.winners.values() != first.winners.values()
        assert made.place(build_request_spec(LARGE)).listed_at is None


def test_a_list_serves_requests_for_several_servers(tmp_path: Path) -> None:
    with region(tmp_path, 5) as made:
        made.place(build_request_spec(UNIT))
        trace = made.place(build_request_spec(UNIT, num_instances=4), servers=4)
        assert trace.listed_at is not None
        assert len(set(trace.winners.values())) == 4


def test_a_host_whose_service_is_found_late_gets_into_the_list(tmp_path: Path) -> None:
    with region(tmp_path, 20) as made:
        made.add_provider_first(0)
        assert len(made.place(build_request_spec(UNIT)).hosts) == 20
        made.add_provider_first(0)
        trace = made.place(build_request_spec(UNIT))
        assert trace.listed_at is not None
        assert trace.hosts[-1] == "h20"


@pytest.mark.integration
def test_parallel_requests_fill_the_hosts_to_the_last_place(tmp_path: Path) -> None:
    with region(tmp_path, 5) as made:
        made.place(build_request_spec(UNIT))
        with ThreadPoolExecutor(4) as pool:
            traces = list(pool.map(lambda _: made.place(build_request_spec(UNIT)), range(23)))
        assert any(trace.listed_at for trace in traces)
        placed = Counter(host for server in made.servers for host in hosts_of(made, server))
        assert list(map(placed.get, made.uuids.values())) == [4, 5, 6, 4, 5]  # their memory in units of the flavor
        with pytest.raises(NoValidHost):
            made.place(build_request_spec(UNIT))


def hosts_of(made: Region, server: str) -> Iterable[str]:
    """The providers that a server has allocations on."""
    return list(made.client.get_allocations(server)["allocations"])


def test_a_cut_answer_of_placement_is_asked_for_again_when_its_hosts_fill_up(tmp_path: Path) -> None:
    with region(tmp_path, 5, max_placement_results=2) as made:
        for _ in range(4 + 5 + 6 + 4 + 5):  # their memory in units of the flavor
            made.place(build_request_spec(UNIT))
        with pytest.raises(NoValidHost):
            made.place(build_request_spec(UNIT))


def test_lists_are_few_and_have_a_limited_number_of_hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ranked_hosts_cache, "MAX_LISTS", 3)
    monkeypatch.setattr(ranked_hosts_cache, "MAX_HOSTS", 8)
    with region(tmp_path, 4) as made:
        for size in range(1, 5):
            made.place(build_request_spec(FlavorSpec(size, str(size), str(size), 64 * size, 1, 1)))
        assert made.place(build_request_spec(FlavorSpec(4, "4", "4", 256, 1, 1))).listed_at is not None
        assert made.place(build_request_spec(FlavorSpec(3, "3", "3", 192, 1, 1))).listed_at is not None
        assert made.place(build_request_spec(FlavorSpec(2, "2", "2", 128, 1, 1))).listed_at is None


def test_only_a_look_at_all_hosts_says_that_there_is_none(tmp_path: Path) -> None:
    with region(tmp_path, 2) as made:
        made.place(build_request_spec(UNIT))
        for number in range(2):
            made.disable(number)
        with pytest.raises(NoValidHost) as refused:
            made.place(build_request_spec(UNIT))
        assert "ComputeFilter left none of 2 hosts" in refused.value.details["explanation"]
        assert recent_traces(made.scheduler).list_newest_first()[0].listed_at is None


def test_a_host_that_went_down_after_the_list_was_compared_is_not_chosen() -> None:
    hosts, trace = [state("a"), state("b")], Trace(None, (), None, hosts=("a", "b"), dropped_by=bytearray(2))
    asked = request(hosts=[host.row for host in hosts])
    activity = HostActivity({}, lambda _last: False)
    present = HostRechecker(registry.load_enabled_filters(SchedulerSettings()), asked, activity, trace)
    assert not present.passes(1, hosts[1])
    assert [(row.name, row.before, row.after) for row in trace.filters] == [("ComputeFilter", 2, 1)]
    assert list(trace.dropped_by) == [0, 1]


@pytest.mark.parametrize(
    "spec",
    [
        build_request_spec(UNIT, force_hosts=("h1",)),
        build_request_spec(UNIT, ignore_hosts=("h1",)),
        build_request_spec(UNIT, scheduler_hints={"different_host": ["x"]}),
        build_request_spec(FlavorSpec(4, "4", "numa", 512, 2, 1, extra_specs={"hw:numa_nodes": "1"})),
    ],
    ids=["forced host", "ignored host", "hint that names servers", "NUMA topology"],
)
def test_requests_with_conditions_of_their_own_look_at_all_hosts(tmp_path: Path, spec: RequestSpec) -> None:
    with region(tmp_path, 3) as made:
        for _ in range(2):
            try:
                trace = made.place(spec)
            except NoValidHost:
                trace = recent_traces(made.scheduler).list_newest_first()[0]
            assert trace.listed_at is None
