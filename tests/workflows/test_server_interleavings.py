"""Random interleavings of user requests, agent restarts, outages and kills end without leaked resources."""

from __future__ import annotations

import shutil
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from kilonova.conductor.reconciler_loop import RECONCILERS
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core.context import preserved, service_context
from kilonova.core.errors import KilonovaError
from tests.workflows.cloud import HOSTS, new_cloud
from tests.workflows.harness import Crash, Faults, When
from tests.workflows.invariants import assert_stable, violated_groups
from tests.workflows.scenarios import attach, boot, detach, from_volume, remove, request_action, server_group, volume
from tests.workflows.temp_folders import create_fast_temp_folder

pytestmark = pytest.mark.full

POLICIES: tuple[tuple[str, dict[str, int]], ...] = (
    ("anti-affinity", {}), ("anti-affinity", {"max_server_per_host": 2}), ("affinity", {}), ("soft-anti-affinity", {}),
)  # fmt: skip


class Interleavings(RuleBasedStateMachine):
    """Up to a handful of servers, in groups and alone; time passes, casts run one by one, and anything may die."""

    @initialize(slow=st.booleans(), bad=st.sets(st.integers(1, HOSTS), max_size=3))
    def new(self, slow: bool, bad: set[int]) -> None:
        self.folder = create_fast_temp_folder()
        self.cloud = new_cloud(self.folder / "cloud", slow_plug=slow)
        self.cloud.bad_hosts = {f"sim-000{number}" for number in bad}
        self.servers: list[str] = []
        self.disk = volume(self.cloud)
        self.cloud.own_volumes = frozenset((self.disk,))
        self.groups = [[server_group(self.cloud, policy, **rules)] for policy, rules in POLICIES]

    def _do(self, whole: bool, action: Any) -> None:
        """Run an action, and restart the process if it hits the injected kill."""
        try:
            with preserved():
                service_context()
                action()
        except Crash:
            self.cloud.kill(whole=whole)

    @rule(
        count=st.integers(1, 3),
        volumes=st.booleans(),
        networks=st.sampled_from([None, "none"]),
        group=st.integers(0, len(POLICIES)),
        whole=st.booleans(),
    )
    def create(self, count: int, volumes: bool, networks: Any, group: int, whole: bool) -> None:
        if len(self.servers) < 6:
            wanted = {"devices": from_volume() if volumes else None, "networks": networks}
            hints = {"group": self.groups[group]} if group < len(POLICIES) else {}
            self._do(whole, lambda: self.servers.extend(boot(self.cloud, count, hints=hints, **wanted)))

    @invariant()
    def no_group_policy_is_violated(self) -> None:
        assert not hasattr(self, "cloud") or violated_groups(self.cloud) == {}

    @precondition(lambda self: self.servers)
    @rule(which=st.integers(0, 5), whole=st.booleans())
    def delete(self, which: int, whole: bool) -> None:
        self._do(whole, lambda: remove(self.cloud, self.servers[which % len(self.servers)]))

    @precondition(lambda self: self.servers)
    @rule(which=st.integers(0, 5), action=st.sampled_from(["pause", "unpause", "reboot-hard"]), whole=st.booleans())
    def power(self, which: int, action: str, whole: bool) -> None:
        self._ask(whole, lambda: request_action(self.cloud, self.servers[which % len(self.servers)], action))

    @precondition(lambda self: self.servers)
    @rule(which=st.integers(0, 5), ask=st.sampled_from([attach, detach]), whole=st.booleans())
    def change_volumes(self, which: int, ask: Any, whole: bool) -> None:
        self._ask(whole, lambda: ask(self.cloud, self.servers[which % len(self.servers)], self.disk))

    def _ask(self, whole: bool, request: Any) -> None:
        """A request that may well be refused in the state that the server is in."""
        with suppress(KilonovaError):
            self._do(whole, request)

    @rule(tasks=st.integers(1, 6), whole=st.booleans())
    def work(self, tasks: int, whole: bool) -> None:
        for _ in range(tasks):
            self._do(whole, self.cloud.process.pool.run_one)

    @rule(whole=st.booleans())
    def run(self, whole: bool) -> None:
        self._do(whole, self.cloud.pump)

    @rule(whole=st.booleans())
    def wait(self, whole: bool) -> None:
        self._do(whole, self.cloud.process.timers.jump)
        self._do(whole, self.cloud.beat)

    @rule(when=st.sampled_from(["before", "after", "effect"]), soon=st.integers(1, 8))
    def order_a_kill(self, when: When, soon: int) -> None:
        self.cloud.faults = Faults(soon, when)
        self.cloud.faults.armed = True

    @rule(whole=st.booleans())
    def kill(self, whole: bool) -> None:
        self.cloud.kill(whole=whole)

    @rule()
    def agent_dies_or_comes_back(self) -> None:
        if self.cloud.process.agent is None:
            self.cloud.start_agent()
        else:
            self.cloud.stop_agent()

    @rule(service=st.sampled_from(["network", "volume", "placement"]), whole=st.booleans())
    def a_service_is_away_for_a_moment(self, service: str, whole: bool) -> None:
        self.cloud.away = {service}
        self._do(whole, self.cloud.process.pool.run_one)
        self.cloud.away = set()

    def teardown(self) -> None:
        if not hasattr(self, "cloud"):
            return
        cloud = self.cloud
        try:
            cloud.faults = Faults()
            if cloud.process.agent is None:
                cloud.start_agent()
            cloud.run()
            cloud.rounds.run("guests")  # an agent may have been down while its guests' servers went
            cloud.run()
            assert_stable(cloud, kept_volumes=cloud.own_volumes)
            for _ in range(2):
                cloud.clock.seconds += GRACE_S + 1000
                cloud.work()
                assert [cloud.rounds.run(row.name) for row in RECONCILERS] == [0] * len(RECONCILERS)
            alive = assert_stable(cloud, kept_volumes=cloud.own_volumes)
            for uuid in alive:  # those too whose request was killed before it was answered
                remove(cloud, uuid)
            cloud.run()
            assert assert_stable(cloud, kept_volumes=cloud.own_volumes) == {}
        finally:
            cloud.close()
            shutil.rmtree(self.folder, ignore_errors=True)


TestInterleavings = Interleavings.TestCase
TestInterleavings.settings = settings(
    max_examples=40,
    stateful_step_count=25,
    deadline=None,
    suppress_health_check=list(HealthCheck),
    database=None,
    phases=(Phase.generate,),  # shrinking takes minutes: run it by hand
)
