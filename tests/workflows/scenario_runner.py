"""Runs the scenarios of `workflow_scenarios.py` and injects an event at one fault point of a scenario.

There is a fault point after each commit, and before and after each call that changes another service or a hypervisor.
No persistent state changes between two adjacent points. So a kill before a commit is equivalent to a kill at the
preceding point, and kills at all points cover both sides of each commit and side effect.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.conductor.reconciler_loop import RECONCILERS
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core import ids
from kilonova.core.errors import KilonovaError
from kilonova.db.queries.workflows.journal import Journal
from kilonova.workflows.engine import state_machine
from tests.workflows.checkpoint import Checkpoint, restore, save
from tests.workflows.cloud import Cloud
from tests.workflows.harness import Change, Faults
from tests.workflows.invariants import assert_stable, get_live_servers, providers, snapshots, volumes
from tests.workflows.scenarios import own_volumes
from tests.workflows.workflow_scenarios import BY_NAME, Scenario


class FaultPoints(Faults):
    """Records the fault points that a scenario passes, and calls `disturb` at point number `at` (from 1).

    repaired: reconcilers may repair the consequences of the disturbance. each: called at every point.
    """

    def __init__(
        self,
        at: int = 0,
        disturb: Callable[[], None] = lambda: None,
        *,
        repaired: bool = False,
        each: Callable[[], None] = lambda: None,
    ) -> None:
        super().__init__()
        self._at, self._disturb, self._each = at, disturb, each
        self.repaired = repaired
        self.passed: list[str] = []

    def committed(self, database: str) -> None:
        origin = _origin()
        if origin:
            self._pass(f"after the commit of {origin} to {database.rpartition('/')[2]}")

    def before_effect(self, what: str) -> None:
        self._pass(f"before {what}")

    def effect(self, what: str) -> None:
        self._pass(f"after {what}")

    def _pass(self, place: str) -> None:
        if not self.armed or self.fired:
            return
        self.passed.append(place)
        self._each()
        if len(self.passed) == self._at:
            self.fired = True
            self._disturb()


def _origin() -> str:
    """Return the Kilonova function that is committing; empty for lease renewals, which belong to no scenario."""
    origin = next(callers(), "")
    return "" if origin.endswith(":_lease") else origin


def callers() -> Iterator[str]:
    """Yield the Kilonova functions on the call stack as "path:name", innermost first."""
    frame = sys._getframe(1).f_back
    while frame is not None:
        _, inside, path = frame.f_code.co_filename.rpartition("/kilonova/")
        if inside:
            yield f"{path}:{frame.f_code.co_name}"
        frame = frame.f_back


class StateSummary(NamedTuple):
    """The deterministic part of the state that a scenario may change: a vm_state and resource counts."""

    vm_state: str | None
    attached: int
    interfaces: int
    volumes: int
    images: int
    providers: int
    aggregates: int


@dataclass(frozen=True, slots=True)
class ScenarioResult:
    """The result of one run of a scenario.

    points: the fault points passed, up to a disturbance. answered: how many of them came before the API response; None
    if the request failed. server: empty for scenarios without a server. runs: names of the workflows that ran, in order
    of completion, those in the API database first. failed: the workflows that did not succeed. steps: the names of
    their steps.
    """

    points: tuple[str, ...]
    answered: int | None
    before: StateSummary
    after: StateSummary
    server: str
    runs: tuple[str, ...]
    failed: tuple[str, ...]
    steps: frozenset[str]


class ScenarioRunner:
    """Runs scenarios in one cloud, and caches the checkpoints from which they start.

    server: the ID of the current scenario's server, once its user knows it.
    """

    def __init__(self, cloud: Cloud) -> None:
        self.cloud, self.server = cloud, ""
        self._empty = save(cloud)
        self._begins: dict[tuple[Any, ...], tuple[Checkpoint, str]] = {}
        self._plain: dict[str, ScenarioResult] = {}

    def begin(self, scenario: Scenario) -> tuple[Checkpoint, str]:
        """Return the starting checkpoint of a scenario and its server ID. Both are cached."""
        key = (scenario.prepare, *scenario.after)
        if key not in self._begins:
            if scenario.after:
                *before, last = scenario.after
                checkpoint, server = self.begin(replace(scenario, after=tuple(before)))
                restore(self.cloud, checkpoint)
                with _seeded(len(self._begins)):
                    server = BY_NAME[last].request(self.cloud, server) or server
                    self.cloud.run()
            else:
                restore(self.cloud, self._empty)
                with _seeded(len(self._begins)):
                    server = scenario.prepare(self.cloud)
                    self.cloud.run()
            self._begins[key] = save(self.cloud), server
        return self._begins[key]

    def plain(self, scenario: Scenario) -> ScenarioResult:
        """Return the cached result of the scenario without any disturbance."""
        if scenario.name not in self._plain:
            self._plain[scenario.name] = self.run(scenario, FaultPoints())
        return self._plain[scenario.name]

    def run(
        self, scenario: Scenario, faults: FaultPoints, *, change: Change | None = None, failed: bool = False
    ) -> ScenarioResult:
        """Run a scenario from its checkpoint to the end, and assert that no resource is leaked or missing.

        change: a modification of the steps of all workflows. failed: a workflow is expected to fail.
        """
        cloud = self.cloud
        checkpoint, self.server = self.begin(scenario)
        restore(cloud, checkpoint, change)
        before, known = _summarize_state(cloud, self.server), _workflows(cloud)
        cloud.faults, faults.armed = faults, True
        with _seeded(_SCENARIO_SEED):
            answered = self._request(scenario, faults)
            cloud.run()
        faults.armed = False
        if faults.lost_wakeups:  # a workflow that polls can end without its event, which conductors prune later
            database, tables = cloud.api.database(cloud.cell1)
            with database.write() as connection:
                Journal(database, tables, "pruning").prune(connection, 0, limit=0)
        self._end(scenario, failed=failed, repaired=faults.repaired)
        after = _summarize_state(cloud, self.server)
        ran = [found for id_, found in _workflows(cloud).items() if id_ not in known]
        runs, not_done = tuple(name for name, _, _ in ran), tuple(name for name, state, _ in ran if state != "done")
        steps = frozenset(step for _, _, log in ran for step in state_machine.decode(log).steps)
        return ScenarioResult(tuple(faults.passed), answered, before, after, self.server, runs, not_done, steps)

    def survive(
        self, scenario: Scenario, result: ScenarioResult, number: int, killed: Checkpoint, change: Change | None = None
    ) -> ScenarioResult:
        """Run the rest of a scenario whose process was killed at the fault point with this number."""
        restore(self.cloud, killed, change)
        answered = result.answered if result.answered is not None and result.answered < number else None
        self._end(scenario, failed=change is not None)
        return replace(
            result,
            points=result.points[:number],
            answered=answered,
            after=_summarize_state(self.cloud, result.server),
        )

    def _request(self, scenario: Scenario, faults: FaultPoints) -> int | None:
        """Send the request; return the number of fault points before its response, or None if a fault failed it."""
        try:
            self.server = scenario.request(self.cloud, self.server) or self.server
        except (KilonovaError, sa.exc.OperationalError):
            if not faults.fired:
                raise
            return None
        return len(faults.passed)

    def _end(self, scenario: Scenario, *, failed: bool, repaired: bool = False) -> None:
        """Assert the cloud's invariants. repaired: run the reconcilers first if the invariants do not hold yet."""
        cloud = self.cloud
        if failed and scenario.again:
            cloud.change = None
            cloud.kill(whole=True)
            cloud.run()
            if self.server in get_live_servers(cloud):
                scenario.request(cloud, self.server)
                cloud.run()
        changed = frozenset((self.server,)) if failed else frozenset()
        try:
            assert_stable(cloud, kept_volumes=own_volumes(cloud), failed=changed)
        except AssertionError:
            if not repaired:
                raise
            _reconcile(cloud)
            assert_stable(cloud, kept_volumes=own_volumes(cloud), failed=changed)


_SCENARIO_SEED: Final = 1000
"""The seed of every scenario, so that each run passes the same fault points. Lower seeds are for the setup."""


@contextmanager
def _seeded(seed: int) -> Iterator[None]:
    ids.seed(seed)
    try:
        yield
    finally:
        ids.seed(None)


def _reconcile(cloud: Cloud) -> None:
    """Let five minutes pass, in which the reconcilers repair what they find."""
    for _ in range(4):
        for row in RECONCILERS:
            cloud.rounds.run(row.name)
        cloud.clock.seconds += GRACE_S + 1
        cloud.run()


def _summarize_state(cloud: Cloud, uuid: str) -> StateSummary:
    _, server = get_live_servers(cloud).get(uuid, (None, None))
    attached, interfaces = (len(server.attachments), len(server.network_info)) if server else (0, 0)
    return StateSummary(
        server.vm_state if server else None,
        attached,
        interfaces,
        len(volumes(cloud)),
        len(snapshots(cloud)),
        *providers(cloud),
    )


def _workflows(cloud: Cloud) -> dict[str, tuple[str, str, str]]:
    """Return all journaled workflows as {id: (name, state, log)}, ordered by their last change."""
    found: dict[str, tuple[str, str, str]] = {}
    for database, tables in cloud.databases():
        with database.read() as connection:
            rows = connection.execute(tables.workflows.select().order_by(tables.workflows.c.updated_at))
            found |= {row.id: (row.name, row.state, row.log) for row in rows}
    return found
