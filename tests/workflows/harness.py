"""A harness that kills toy or real workflows at every possible point and then runs them to completion.

Write a function `make(faults, folder) -> WorkflowSetup`: a fresh setup whose databases are `FaultyDatabase`, the
workflows, a `begin` that inserts the journal row, and a `check` that raises on an unstable end state or a leak. Then:

    assert_survives_crashes(make, tmp_path)                      kill before and after each commit and each effect
    assert_survives_crashes(make, tmp_path, fail="spawn")        the same while step "spawn" fails: crashes in undo
    assert_survives_failures(make, tmp_path)                     fail at each step, before and after its work
    assert_repeats_are_harmless(make, tmp_path)                  every do and every undo twice

Everything runs in one thread under a clock that jumps to the next deadline. Fakes of outside services call
`faults.effect("what")` after each side effect. That is a crash point between a remote success and our own database
write. Casts between conductor and agents go through a LocalBus over `stage.pool`; a crash loses those on their way.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any, Literal

import sqlalchemy as sa

from kilonova.bus.interface import Bus
from kilonova.conductor.service import Conductor
from kilonova.core import clock
from kilonova.core.context import preserved
from kilonova.db.queries.workflows import journal as sql
from kilonova.db.queries.workflows import journal_statements
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.workflows.engine.context import NullRecorder, Recorder
from kilonova.workflows.engine.engine import Engine
from kilonova.workflows.engine.settings import EngineSettings
from kilonova.workflows.engine.step import Alternates, Done, Step, Workflow
from kilonova.workflows.engine.timers import Timer, TimerHeap
from tests.support.clock import AdjustableClock

When = Literal["before", "after", "effect"]


class Crash(BaseException):
    """Raised to simulate a kill of the process."""


@dataclass
class Faults:
    """Counts commits and effects; raises Crash at the chosen one. `fired` says whether it did."""

    at: int = 0
    when: When = "before"
    commits: int = 0
    effects: int = 0
    armed: bool = False
    fired: bool = False
    lost_wakeups: bool = False

    def committing(self) -> None:
        """A transaction is about to be committed."""
        self.commits += 1
        if self.when == "before" and self.commits == self.at:
            self.fire()

    def committed(self, _database: str) -> None:
        """A transaction has just been committed."""
        if self.when == "after" and self.commits == self.at:
            self.fire()

    def transport_fault(self, _kind: str, _what: str) -> str:
        """Return the transport fault to inject here (see `transport_faults.py`), or an empty string for none."""
        return ""

    def before_effect(self, _what: str) -> None:
        """Hook called before an external side effect."""

    def effect(self, _what: str) -> None:
        """Hook called after an external side effect; raises Crash if it is the chosen crash point."""
        self.effects += 1
        if self.when == "effect" and self.effects == self.at:
            self.fire()

    def fire(self) -> None:
        if self.armed and not self.fired:
            self.fired = True
            raise Crash()


class FaultyDatabase:
    """A Database wrapper that makes each commit a possible crash point, counted across all databases."""

    def __init__(self, database: Database, faults: Faults) -> None:
        self._database, self._faults = database, faults
        self.dialect, self.url = database.dialect, database.url
        self.read, self.now, self.dispose = database.read, database.now, database.dispose

    @contextmanager
    def write(self) -> Iterator[Connection]:
        faults = self._faults
        with self._database.write() as connection:
            yield connection
            faults.committing()
            transport_fault = faults.transport_fault("commit", "")
            if transport_fault == "rolled back":
                raise _connection_lost()
        faults.committed(str(self.url.database))
        if transport_fault:
            raise _connection_lost()


def _connection_lost() -> Exception:
    return sa.exc.OperationalError("COMMIT", None, OSError("connection lost"), connection_invalidated=True)


class ManualPool:
    """An Executor that runs tasks only on demand, in the order of submission."""

    def __init__(self) -> None:
        self.tasks: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()

    def submit(self, function: Callable[..., object], *arguments: Any) -> None:
        self.tasks.append((function, arguments))

    def close(self, seconds: float = 5.0) -> None:
        self.tasks.clear()

    def run_one(self) -> bool:
        if not self.tasks:
            return False
        function, arguments = self.tasks.popleft()
        with preserved():
            function(*arguments)
        return True

    def run(self, most: int = 100_000) -> bool:
        """Run tasks until none is left; return whether any ran."""
        count = 0
        while self.run_one():
            count += 1
            assert count < most, "tasks without end"
        return count > 0


class ManualTimers:
    """Timers that fire when the clock is made to jump."""

    def __init__(self, jumping: AdjustableClock) -> None:
        self._heap, self._clock = TimerHeap(), jumping

    def after(self, seconds: float, function: Callable[..., object], *arguments: Any) -> Timer:
        return self._heap.push(self._clock.monotonic() + seconds, function, arguments)[0]

    def close(self) -> None:
        pass

    def fire(self) -> None:
        """Run the timers that are due."""
        for function, arguments in self._heap.pop(self._clock.monotonic()):
            function(*arguments)

    def jump(self) -> bool:
        """Go to the next deadline and do what is due; False when there is none."""
        while (due := self._heap.next_due()) is not None:
            self._clock.seconds = max(self._clock.seconds, due)
            ripe = self._heap.pop(self._clock.monotonic())
            for function, arguments in ripe:
                function(*arguments)
            if ripe:
                return True
        return False


@dataclass
class WorkflowSetup:
    """The setup of one crash test: API context, workflows, and callbacks that start and check the run.

    pump: lets external services act once when nothing else can run; returns False if they are idle.
    """

    api: Any
    workflows: Sequence[Workflow]
    begin: Callable[[], None]
    check: Callable[[], None]
    pool: ManualPool
    bus: Bus
    pump: Callable[[Engine], bool] = lambda _engine: False
    recorder: Recorder = field(default_factory=NullRecorder)
    restarted: Callable[[], None] = lambda: None
    settings: EngineSettings = field(default_factory=EngineSettings)


Make = Callable[[Faults, Path], WorkflowSetup]
Change = Callable[[Step], Step]


class ConductorRunner:
    """Runs the workflows of a setup to completion, starting a new conductor after each crash."""

    def __init__(self, stage: WorkflowSetup, jumping: AdjustableClock, change: Change | None = None) -> None:
        self.stage, self._clock, self._number = stage, jumping, 0
        self._workflows = [_changed(workflow, change) for workflow in stage.workflows] if change else stage.workflows
        self._stop: Callable[[], None] = lambda: None
        self.start("conductor-0")

    def start(self, me: str) -> None:
        """Start a new conductor, discarding the previous one's memory and in-flight messages."""
        self._stop()
        self.stage.pool.tasks.clear()
        self.timers = ManualTimers(self._clock)
        conductor = Conductor(
            self.stage.api,
            self._workflows,
            self.stage.recorder,
            me=me,
            pool=self.stage.pool,
            timers=self.timers,
            settings=self.stage.settings,
        )
        self.engine = conductor.engine
        self._stop = self.stage.bus.serve("conductor", conductor.handlers(), address=me)

    def crash(self, *, same_id: bool) -> None:
        """Kill the conductor, and start another: with its id, or with another one after its lease is over."""
        if not same_id:
            self._number += 1
            for name in self.stage.api.databases():
                expire_leases(*self.stage.api.database(name))
        self.start(f"conductor-{self._number}")
        self.stage.restarted()

    def run(self, *, same_id: bool = True, most: int = 5000) -> None:
        """Run all workflows to completion, through at most one crash (a Faults fires once)."""
        recovered = False
        for _ in range(most):
            try:
                if not recovered:
                    self.engine.recover()
                    recovered = True
                if self._once():
                    return
            except Crash:
                recovered = False
                self.crash(same_id=same_id)
        raise AssertionError("the workflows do not come to an end")

    def _once(self) -> bool:
        """Run one round of pending work and return whether all workflows have finished."""
        if self.stage.pool.run() or self.engine.poll() or self.stage.pump(self.engine):
            return False
        if not self.engine.live and not live_rows(self.stage.api):
            return True
        assert self.timers.jump(), f"stuck with {live_rows(self.stage.api)}"
        self.engine.renew()  # as housekeeping would have meanwhile
        return False


def live_rows(api: Any) -> list[tuple[str, str]]:
    """Return (id, state) of every unfinished workflow, including held ones."""
    found = []
    for name in api.databases():
        database, tables = api.database(name)
        with database.read() as connection:
            w = tables.workflows
            rows = connection.execute(
                w.select().where(w.c.state.in_((*journal_statements.LIVE, journal_statements.HELD)))
            )
            found += [(row.id, row.state) for row in rows]
    return found


def expire_leases(database: Any, tables: journal_statements.JournalTables) -> None:
    """Expire the leases of all conductors. This write is not a crash point."""
    real = getattr(database, "_database", database)
    with real.write() as connection:
        connection.execute(tables.conductors.update().values(lease_until=0))


def end_holds(database: Any, tables: journal_statements.JournalTables) -> bool:
    """Expire the holds that API requests have on workflows; return whether there were any."""
    real = getattr(database, "_database", database)
    held = (tables.workflows.c.state == journal_statements.HELD) & tables.workflows.c.wake_at.is_not(None)
    with real.write() as connection:
        if connection.execute(tables.workflows.select().where(held)).first() is None:
            return False
        sql.end_holds(connection, tables)
    return True


@contextmanager
def jumping_clock() -> Iterator[AdjustableClock]:
    """Take time from a clock that jumps, in this thread only: threads of earlier tests may still be ending."""
    jumping = AdjustableClock(datetime(2026, 1, 1))
    with clock.use(jumping):
        yield jumping


def drive(
    make: Make, folder: Path, faults: Faults, *, same_id: bool = True, change: Change | None = None
) -> WorkflowSetup:
    """Build a setup, start its workflow, run it to completion through the fault, and check the result."""
    folder.mkdir(parents=True)
    with jumping_clock() as jumping:
        stage = make(faults, folder)
        driver = ConductorRunner(stage, jumping, change)
        stage.begin()
        faults.commits = faults.effects = 0
        faults.armed = True
        driver.run(same_id=same_id)
        stage.check()
        for name in stage.api.databases():
            stage.api.database(name)[0].dispose()
    return stage


def assert_survives_crashes(
    make: Make, folder: Path, *, fail: str | None = None, same_id: Sequence[bool] = (True, False)
) -> int:
    """Run the workflow with a kill at each crash point in turn. Return the number of runs."""
    change = failing(fail, after=True) if fail else None
    plain = Faults()
    drive(make, folder / "plain", plain, change=change)
    points: list[tuple[When, int]] = []
    for when in ("before", "after"):
        points += [(when, at) for at in range(1, plain.commits + 1)]
    points += [("effect", at) for at in range(1, plain.effects + 1)]
    for when, at in points:
        for same in same_id:
            faults = Faults(at, when)
            where = f"killed {when} {'effect' if when == 'effect' else 'commit'} {at}, {'same' if same else 'other'} id"
            try:
                drive(make, folder / f"{when}-{at}-{same}", faults, same_id=same, change=change)
            except Exception as error:
                raise AssertionError(f"{where}, failing {fail}: {error!r}") from error
            assert faults.fired, where
    return len(points) * len(same_id)


def assert_survives_failures(make: Make, folder: Path) -> None:
    """Fail at each step in turn, before its work and after it, for good and retriably."""
    for name in step_names(make, folder / "names"):
        for after in (False, True):
            for retriable in (False, True):
                change = failing(name, after=after, retriable=retriable)
                try:
                    drive(make, folder / f"{name}-{after}-{retriable}", Faults(), change=change)
                except Exception as error:
                    raise AssertionError(f"failing {name} {'after' if after else 'before'} its work") from error


def assert_repeats_are_harmless(make: Make, folder: Path) -> None:
    """Every do and every undo twice: in success, and with each step failing."""
    for name in (None, *step_names(make, folder / "names")):
        change = twice if name is None else lambda step, n=name: failing(n, after=True)(twice(step))
        drive(make, folder / f"twice-{name}", Faults(), change=change)


def step_names(make: Make, folder: Path) -> list[str]:
    """Return the names of all steps of a setup's workflows."""
    folder.mkdir(parents=True)
    stage = make(Faults(), folder)
    return [step.name for workflow in stage.workflows for step in _flat(workflow)]


def failing(name: str | None, *, after: bool, retriable: bool = False) -> Change:
    """Make the step of that name raise, instead of its work or when its work is done."""

    def change(step: Step) -> Step:
        if step.name != name:
            return step

        def do(api: Any, run: Any) -> Any:
            outcome = step.do(api, run) if after else None
            if outcome is None or isinstance(outcome, Done):
                raise InjectedFailure(f"injected into {name}", retriable=retriable)
            return outcome

        return dataclasses.replace(step, do=do)

    return change


def twice(step: Step) -> Step:
    """Make do and undo run again when they are done, as after a crash before the commit."""

    def repeat(function: Any) -> Any:
        def again(api: Any, run: Any) -> Any:
            outcome = function(api, run)
            return function(api, run) if outcome is None or isinstance(outcome, Done) else outcome

        return again

    if step.undo.__name__ == "NOTHING":
        return dataclasses.replace(step, do=repeat(step.do))
    return dataclasses.replace(step, do=repeat(step.do), undo=repeat(step.undo))


class InjectedFailure(Exception):
    """A step failure injected by the harness."""

    def __init__(self, text: str, *, retriable: bool) -> None:
        super().__init__(text)
        self.retriable = retriable


def _flat(workflow: Workflow) -> list[Step]:
    return [s for item in workflow.steps for s in (item.steps if isinstance(item, Alternates) else (item,))]


def _changed(workflow: Workflow, change: Change) -> Workflow:
    steps = tuple(
        dataclasses.replace(item, steps=tuple(change(step) for step in item.steps))
        if isinstance(item, Alternates)
        else change(item)
        for item in workflow.steps
    )
    return dataclasses.replace(workflow, steps=steps)
