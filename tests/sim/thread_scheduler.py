"""A deterministic thread scheduler: one thread runs at a time, and a seed picks the next at yield points.

Time is simulated too: it advances a little at each yield point, and jumps to the next deadline when all threads wait.

A thread works for the process on top of its stack: bus and HTTP calls run in the caller's thread, and each enters the
process that serves it. When a process is killed, its threads end at once with `Killed` and can no longer write or call
anything; their callers get an error.
"""

from __future__ import annotations

import heapq
import itertools
import random
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple

from kilonova.core import context, ids

START: Final = datetime(2026, 1, 1)
POINT_S: Final = 0.001
"""Seconds that pass at each point."""


class Killed(BaseException):
    """Ends a thread whose process was killed."""


class Deadlock(Exception):
    """Raised when every thread waits for another thread."""


class Point(NamedTuple):
    """One line of the trace: the time at which a thread reached a yield point."""

    seconds: float
    process: str
    thread: str
    what: str

    def __str__(self) -> str:
        return f"{self.seconds:9.3f}  {self.process:<13} {self.thread:<26} {self.what}"


@dataclass(eq=False, slots=True)
class Process:
    """A simulated process, killed or suspended as a whole. stalled_until: simulated seconds."""

    name: str
    alive: bool = True
    stalled_until: float = 0.0


class Worker(threading.Thread):
    """A thread that runs only when the scheduler picks it. open: its open write transactions."""

    def __init__(self, runner: ThreadScheduler, name: str, run: Callable[[], object], processes: list[Process]) -> None:
        super().__init__(name=name, daemon=True)
        self.runner, self._function = runner, run
        self.number = next(runner.numbers)
        self.processes = processes
        self.gate = threading.Lock()
        self.gate.acquire()
        self.open = 0
        self.waits_in: list[Worker] | None = None
        self.waits = 0  # counts its waits, so that a deadline of an earlier one is known for old
        self.is_late = False  # whether its last wait has ended by its deadline
        self.ended: list[Worker] = []
        self.is_over = False

    @property
    def doomed(self) -> bool:
        """Whether the process that it works for was killed, or the run is over."""
        return self.runner.is_over or (bool(self.processes) and not self.processes[-1].alive)

    def run(self) -> None:
        self.gate.acquire()
        ids.seed(self.runner.seed * 1_000_003 + self.number)
        try:
            if not self.doomed:
                with context.preserved():
                    self._function()
        except Killed:
            pass
        except BaseException as error:
            self.runner.errors.append((self.name, error))
        finally:
            self.runner.over(self)

    def join(self, timeout: float | None = None) -> None:
        """Wait for its end, in simulated time."""
        while not self.is_over and self.runner.wait(self.ended, timeout):
            pass


@dataclass(eq=False)
class ThreadScheduler:
    """The thread scheduler and clock of one run.

    restless: the probability of a thread switch at a yield point. errors: uncaught exceptions, with the names of their
    threads. at: functions to call at the n-th yield point of a kind. on_point: is called at each, with its description
    and kind.
    """

    seed: int
    restless: float = 0.5
    seconds: float = 0.0
    points: int = 0
    is_traced: bool = False
    is_over: bool = False
    trace: list[Point] = field(default_factory=list)
    errors: list[tuple[str, BaseException]] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    at: dict[tuple[str, int], Callable[[Worker], object]] = field(default_factory=dict)
    on_point: Callable[[str, str], object] | None = None

    def __post_init__(self) -> None:
        self.random = random.Random(self.seed)
        self.numbers = itertools.count()
        self._ready: list[Worker] = []
        self._all: list[Worker] = []
        self._deadlines: list[tuple[float, int, int, Worker]] = []
        self._finished = threading.Event()
        self._is_uninterrupted = False

    # -- from outside --------------------------------------------------------------------------------------------------

    def run(self, function: Callable[[], object], patience: float = 300.0) -> None:
        """Run `function` in a first thread until it returns, then end all others. Raises what it raised.

        patience: real seconds, after which something blocks that the simulation does not know.
        """
        main = Worker(self, "main", function, [])
        self._add(main)
        self._finished.clear()
        self._ready.remove(main)
        main.gate.release()
        if not self._finished.wait(patience):
            raise Deadlock("a thread blocks on something that is not simulated")
        for name, error in self.errors:
            if name == "main":
                raise error

    # -- for threads of the simulation ---------------------------------------------------------------------------------

    def start(self, name: str, run: Callable[[], object], process: Process | None = None) -> Worker:
        """A new thread, for the process of the one that starts it unless another is given."""
        me = threading.current_thread()
        inherited = me.processes[-1:] if isinstance(me, Worker) else []
        worker = Worker(self, name, run, [process] if process else list(inherited))
        self._add(worker)
        return worker

    def pause(self, what: str, kind: str = "") -> None:
        """Mark a yield point, at which other threads may run and faults may happen."""
        me = current()
        if me.doomed:
            raise Killed
        if self._is_uninterrupted:
            return
        self.note(me, what)
        self.counts[kind] += 1
        if self.on_point is not None:
            self.on_point(what, kind)
        action = self.at.pop((kind, self.counts[kind]), None)
        if action is not None:
            action(me)
        if me.doomed:
            raise Killed
        self._wake_due()
        self._ready.append(me)
        self._hand_over(me, self._choose(me))
        if me.doomed:
            raise Killed

    def wait(self, line: list[Worker], seconds: float | None = None) -> bool:
        """Wait in the queue `line` until `wake` is called for it; return False after a timeout of `seconds`."""
        me = current()
        if me.doomed:
            raise Killed
        me.waits += 1
        me.waits_in, me.is_late = line, False
        line.append(me)
        if seconds is not None:
            heapq.heappush(self._deadlines, (self.seconds + max(0.0, seconds), me.number, me.waits, me))
        self._hand_over(me, self._choose())
        if me.doomed:
            raise Killed
        return not me.is_late

    def wake(self, line: list[Worker], most: int | None = None) -> None:
        """Wake the threads that wait in the queue `line`, at most `most` of them."""
        for worker in line[:most]:
            self._wake(worker)

    def sleep(self, seconds: float) -> None:
        """Sleep for this many simulated seconds."""
        self.wait([], seconds)

    def happens(self, share: float) -> bool:
        """Return True with probability `share`."""
        return share > 0 and self.random.random() < share

    @contextmanager
    def inside(self, process: Process, unanswered: Callable[[], Exception]) -> Iterator[None]:
        """Work for another process. When that is killed meanwhile, the caller gets the exception `unanswered()`."""
        me = current()
        if not process.alive:
            raise unanswered()
        me.processes.append(process)
        try:
            yield
        except Killed:
            me.processes.pop()
            if me.doomed:
                raise
            raise unanswered() from None
        except BaseException:
            me.processes.pop()
            raise
        me.processes.pop()
        if me.doomed:
            raise Killed

    @contextmanager
    def uninterrupted(self) -> Iterator[None]:
        """Skip the yield points of the block, which must not wait."""
        self._is_uninterrupted = True
        try:
            yield
        finally:
            self._is_uninterrupted = False

    def kill(self, process: Process) -> None:
        """End a process: its threads run next, to their end, and nobody else before."""
        process.alive = False
        self._end_doomed()

    # -- the rest ------------------------------------------------------------------------------------------------------

    def _end_doomed(self) -> None:
        for worker in self._all:
            if worker.doomed and worker.waits_in is not None:
                self._wake(worker)

    def _wake(self, worker: Worker) -> None:
        assert worker.waits_in is not None
        worker.waits_in.remove(worker)
        worker.waits_in = None
        self._ready.append(worker)

    def over(self, worker: Worker) -> None:
        """Record that a thread has ended; the end of the first thread ends the run."""
        worker.is_over = True
        self._all.remove(worker)
        self.wake(worker.ended)
        if worker.number == 0:
            self.is_over = True
            self._end_doomed()
        if not self._all:
            self._finished.set()
            return
        following = self._choose()
        following.gate.release()

    def _add(self, worker: Worker) -> None:
        self._all.append(worker)
        self._ready.append(worker)
        worker.start()

    def note(self, me: Worker, what: str) -> None:
        """A line of the trace."""
        self.points += 1
        self.seconds += POINT_S
        if self.is_traced:
            process = me.processes[-1].name if me.processes else ""
            self.trace.append(Point(round(self.seconds, 6), process, me.name, what))

    def _hand_over(self, me: Worker, following: Worker) -> None:
        if following is not me:
            following.gate.release()
            me.gate.acquire()

    def _choose(self, me: Worker | None = None) -> Worker:
        """Pick the next thread: those of killed processes first, else `me` or a random other one."""
        while True:
            candidates = [worker for worker in self._ready if worker.doomed]
            candidates = candidates or [worker for worker in self._ready if self._can_go_on(worker)]
            if candidates:
                chosen = candidates[0]
                if me in candidates and self.random.random() >= self.restless:
                    chosen = me
                elif len(candidates) > 1:
                    chosen = self.random.choice(candidates)
                self._ready.remove(chosen)
                return chosen
            self._jump()

    def _can_go_on(self, worker: Worker) -> bool:
        """Return False while the thread's process is suspended, unless the thread holds a database lock."""
        return not worker.processes or worker.open > 0 or worker.processes[-1].stalled_until <= self.seconds

    def _jump(self) -> None:
        """Advance time to the next deadline, because no thread can run."""
        moments = [worker.processes[-1].stalled_until for worker in self._ready]
        if self._deadlines:
            moments.append(self._deadlines[0][0])
        if not moments:
            self.errors.append(("main", Deadlock(f"all wait for each other: {[worker.name for worker in self._all]}")))
            self.is_over = True
            self._end_doomed()
            return
        self.seconds = max(self.seconds, min(moments))
        self._wake_due()

    def _wake_due(self) -> None:
        while self._deadlines and self._deadlines[0][0] <= self.seconds:
            _, _, wait, worker = heapq.heappop(self._deadlines)
            if worker.waits_in is not None and worker.waits == wait:
                worker.is_late = True
                self._wake(worker)


def current() -> Worker:
    """The thread of a simulation that is running."""
    worker = threading.current_thread()
    assert isinstance(worker, Worker), f"{worker.name} is no thread of a simulation"
    return worker


class SimulatedClock:
    """A `core.clock.Clock` on the simulated time of a run. No two readings are equal."""

    def __init__(self, runner: ThreadScheduler) -> None:
        self._turns = runner

    def utcnow(self) -> datetime:
        self._turns.seconds += 1e-6
        return START + timedelta(seconds=self._turns.seconds)

    def monotonic(self) -> float:
        return self._turns.seconds

    def sleep(self, seconds: float) -> None:
        self._turns.sleep(seconds)


def caller() -> str:
    """The function of the product that is running, for the trace."""
    frame: Any = sys._getframe(1)
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        if module.startswith("kilonova.") and not module.startswith(("kilonova.sql", "kilonova.http")):
            return f"{module.removeprefix('kilonova.')}.{frame.f_code.co_name}"
        frame = frame.f_back
    return "?"
