"""Two schedulers and eight threads on nearly full hosts never over-allocate and lose no claim."""

from __future__ import annotations

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kilonova.bus.calls import SelectDestinations
from kilonova.cells import group_hosts
from kilonova.clients.placement import HttpPlacement
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import FlavorSpec, GroupSpec, Selection
from kilonova.scheduler.service import Scheduler
from kilonova.scheduler.settings import SchedulerSettings
from tests.scheduler.fake_cloud import Cloud, build_request_spec
from tests.scheduler.in_process_placement import add_host, own_placement

pytestmark = pytest.mark.integration
CONTEXT = Context(overwrite=False)
WRITERS = 8
UNIT = FlavorSpec(id=1, flavorid="1", name="unit", memory_mb=512, vcpus=1, root_gb=0)


class Region:
    """Two schedulers over the same databases and the same Placement."""

    def __init__(self, directory: Path, client: HttpPlacement, slots: list[int], **options: float) -> None:
        self.cloud, self.client = Cloud(directory), client
        self.uuids = [
            add_host(self.cloud, client, f"h{number}", memory_mb=UNIT.memory_mb * free, vcpus=64)
            for number, free in enumerate(slots)
        ]
        made = SchedulerSettings(**options)
        self.schedulers = [Scheduler(self.cloud, client, made) for _ in range(2)]

    def request(
        self, number: int, servers: int, group: GroupSpec | None = None
    ) -> tuple[tuple[str, ...], tuple[tuple[Selection, ...], ...]]:
        """The servers of one request and where they go; nowhere when there is no room."""
        mine = tuple(ids.new_uuid() for _ in range(servers))
        call = SelectDestinations(build_request_spec(UNIT, num_instances=servers, group=group), mine, alternates=False)
        try:
            return mine, self.schedulers[number % 2].select_destinations(CONTEXT, call).selections
        except NoValidHost:
            return mine, ()

    def held(self) -> dict[str, str]:
        """Which server holds room on which provider, by Placement's books."""
        return {consumer: uuid for uuid in self.uuids for consumer in self.client.get_provider_allocations(uuid)}


@settings(max_examples=12, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    slots=st.lists(st.integers(1, 3), min_size=1, max_size=5),
    requests=st.lists(st.integers(1, 4), min_size=4, max_size=16),
    packing=st.booleans(),
)
def test_what_two_schedulers_promise_is_what_placement_holds_and_no_more(
    tmp_path_factory: pytest.TempPathFactory,
    slots: list[int],
    requests: list[int],
    packing: bool,
) -> None:
    directory = tmp_path_factory.mktemp("region")
    with own_placement(directory) as client:
        region = Region(directory, client, slots, ram_weight_multiplier=-1.0 if packing else 1.0)
        try:
            with ThreadPoolExecutor(WRITERS) as threads:
                answers = list(threads.map(region.request, range(len(requests)), requests))
            promised = {
                server: row[0].provider_uuid for mine, rows in answers for server, row in zip(mine, rows, strict=False)
            }
            assert region.held() == promised
            taken = Counter(promised.values())
            assert all(taken[uuid] <= free for uuid, free in zip(region.uuids, slots, strict=True))
        finally:
            region.cloud.close()


@settings(max_examples=8, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(slots=st.lists(st.integers(1, 3), min_size=1, max_size=6), more=st.integers(-3, 6))
def test_single_servers_fill_the_last_slot_and_only_those_without_one_are_refused(
    tmp_path_factory: pytest.TempPathFactory,
    slots: list[int],
    more: int,
) -> None:
    directory = tmp_path_factory.mktemp("region")
    wanted = max(1, sum(slots) + more)
    with own_placement(directory) as client:
        region = Region(directory, client, slots)
        try:
            with ThreadPoolExecutor(WRITERS) as threads:
                answers = list(threads.map(region.request, range(wanted), [1] * wanted))
            assert sum(len(rows) for _, rows in answers) == min(wanted, sum(slots))
        finally:
            region.cloud.close()


@pytest.mark.parametrize(
    ("policy", "rules", "expected"),
    [
        ("anti-affinity", {}, [1, 1, 1, 1]),
        ("anti-affinity", {"max_server_per_host": 2}, [2, 2, 2, 2]),
        ("affinity", {}, [10]),
    ],
)
def test_members_of_a_group_that_two_schedulers_place_at_once_are_where_its_policy_allows(
    tmp_path: Path, policy: str, rules: dict[str, int], expected: list[int]
) -> None:
    with own_placement(tmp_path) as client:
        region = Region(tmp_path, client, [10] * 4)
        group = region.cloud.add_group(policy, **rules)
        try:
            with ThreadPoolExecutor(WRITERS) as threads:
                answers = list(threads.map(lambda number: region.request(number, 1, group), range(10)))
            hosts = Counter(row[0].host for _, rows in answers for row in rows)
            assert sorted(hosts.values()) == expected
            assert len(region.held()) == sum(expected)  # who was refused holds nothing
            assert Counter(host for _, host in group_hosts.list_member_hosts(region.cloud, group.uuid)) == hosts
        finally:
            region.cloud.close()
