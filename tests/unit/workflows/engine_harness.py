"""A harness for the workflow engine: one conductor, a manual clock, a recorder, and traced steps."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.bus.calls import Event
from kilonova.core.errors import Conflict
from kilonova.db.queries.workflows import journal as sql
from kilonova.sql.engine import Database
from kilonova.workflows.engine.settings import EngineSettings
from kilonova.workflows.engine.step import Done, Failure, Parked, Run, Step, Workflow
from tests.support.clock import AdjustableClock
from tests.workflows.harness import ConductorRunner, Faults, WorkflowSetup
from tests.workflows.toy_cloud import CELL, SERVER, begin, make_toy_context, rows, untyped

Seen = list[Any]


class FakeRecorder:
    """A workflow recorder that stores each call with the number of the commit it belongs to."""

    def __init__(self, faults: Faults) -> None:
        self.faults, self.seen = faults, []
        self.refuse: set[str] = set()

    def attempt_started(self, connection: Any, run: Run) -> None:
        """Every attempt begins with a step, which is remembered."""

    def step_started(self, connection: Any, run: Run, step: Step) -> None:
        if step.name in self.refuse:
            raise Conflict(f"not {step.name}")
        self.seen.append((self.faults.commits, "started", step.name))

    def step_finished(self, connection: Any, run: Run, step: Step, error: Failure | None) -> None:
        self.seen.append((self.faults.commits, "finished", step.name, error and error.code))

    def workflow_finished(self, connection: Any, run: Run, workflow: Workflow, error: Failure | None) -> None:
        self.seen.append((self.faults.commits, "over", workflow.name, error and error.code))


class EngineHarness:
    """One conductor on one cell database, running workflows that the test defines."""

    def __init__(self, cell: Database, jumping: AdjustableClock) -> None:
        self.faults = Faults()
        self.api, self.pool = make_toy_context(cell, self.faults)
        self.clock, self.recorder = jumping, FakeRecorder(self.faults)

    def open(self, *workflows: Workflow, unjournaled_s: float = 0.0) -> ConductorRunner:
        stage = WorkflowSetup(
            self.api,
            workflows,
            lambda: None,
            lambda: None,
            self.pool,
            self.api.bus,
            recorder=self.recorder,
            settings=EngineSettings(unjournaled_s=unjournaled_s),
        )
        self.driver = ConductorRunner(stage, self.clock)
        self.engine = self.driver.engine
        self.engine.recover()
        return self.driver

    def open_steps(self, *steps: Step, **options: Any) -> ConductorRunner:
        """Start the conductor with one workflow, `w`, that has these steps and options."""
        return self.open(untyped("w", steps, **options))

    def begin(self, name: str = "w", id_: str = "w1", subject: str = SERVER) -> None:
        begin(self.api, ["host-1"], id_=id_, name=name, subject=subject)
        self.engine.wake(CELL, id_)
        self.pool.run()

    def event(self, name: str, key: str = "", subject: str = SERVER) -> None:
        self.engine.deliver([Event(CELL, subject, name, key)])
        self.pool.run()

    def row(self, id_: str = "w1") -> sql.Row:
        database, tables = self.api.database(CELL)
        with database.read() as connection:
            found = sql.Journal(database, tables, "test").load(connection, id_)
        assert found is not None
        return found

    @property
    def states(self) -> dict[str, str]:
        return rows(self.api)


def traced_function(seen: Seen, word: str, result: Any = None) -> Callable[[Any, Run], Any]:
    """Return a step function that logs `word` in `seen`, and then returns or raises `result`."""

    def function(_world: Any, run: Run) -> Any:
        seen.append(word)
        if isinstance(result, Exception):
            raise result
        return result

    return function


def waiting(seen: Seen, *waits: tuple[str, str], seconds: float = 60) -> Callable[[Any, Run], Any]:
    """Return a step function that finishes when all the given events have arrived."""

    def function(_world: Any, run: Run) -> Any:
        seen.append(("expired" if run.expired else "called", len(run.events)))
        if all(run.event(*wait) for wait in waits):
            return Done()
        return None if run.expired else Parked(waits, seconds)

    return function


def steps(seen: Seen, *names: str, **failures: Exception) -> tuple[Step, ...]:
    """Return steps that log their names, with undos that log `-name`. failures: exceptions to raise."""
    return tuple(Step(n, traced_function(seen, n, failures.get(n)), undo=traced_function(seen, f"-{n}")) for n in names)
