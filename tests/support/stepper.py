"""A runtime without threads: background work runs in the test's thread, while the test or the product waits."""

import itertools
import math
from contextvars import copy_context

from oslo_context import context as oslo

from kilonova.core import log, seeded_random
from kilonova.core.concurrency import runtime
from kilonova.core.concurrency.periodic import PeriodicTasks
from kilonova.core.concurrency.pool import PoolClosed
from kilonova.core.context import preserved
from kilonova.sql.open_transaction import in_transaction

_MAX_STEPS = 100_000  # without a pause


class Stepper:
    """A `Runtime` on an AdjustableClock. Work runs in a fixed order, and its exceptions reach the caller.

    A function that waits lets other work run meanwhile, but cannot return to the test until it has ended.
    depth: the number of background functions that are running.
    """

    def __init__(self, clock):
        self.clock, self.depth = clock, 0
        self.queued, self.loops = [], []

    def create_pool(self, name, size=8, *, service=None):
        return _Pool(self, name, size, service)

    def create_loop(self, name, step):
        return _Loop(self, name, step)

    def wait(self, event, seconds):
        return self.run_until(event.is_set, seconds)

    def settle(self):
        """Run all work that is due, and the work that it causes."""
        self.advance(0)

    def advance(self, seconds):
        """Let time pass, and run each timer and periodic task when it is due."""
        self.run_until(lambda: False, seconds)

    def run(self, job):
        """Run the periodic tasks of this name now, and the work that they cause."""
        owners = [getattr(getattr(loop.step, "func", None), "__self__", None) for loop in self.loops]
        runners = [owner for owner in owners if isinstance(owner, PeriodicTasks)]
        names = {name for runner in runners for name in runner.tasks}
        assert job in names, f"The periodic tasks are: {', '.join(sorted(names))}"
        for runner in runners:
            if job in runner.tasks:
                runner.run_soon(job)
        self.settle()

    def run_until(self, condition, seconds):
        """Let up to `seconds` pass until `condition` is true, and return whether it is."""
        deadline, steps = self.clock.seconds + seconds, itertools.count()
        while not condition():
            if self._run_one():
                assert next(steps) < _MAX_STEPS, "The background work does not end."
                continue
            if self.clock.seconds >= deadline:
                return False
            due = [] if in_transaction() else [loop.due for loop in self.loops if not loop.running]
            self.clock.seconds, steps = min([deadline, *due]), itertools.count()
        return True

    def _run_one(self):
        if in_transaction():  # other threads would wait for its lock
            return False
        for index, (pool, function) in enumerate(self.queued):
            if pool.running < pool.size:
                del self.queued[index]
                self._call(pool, function)
                return True
        loop = min((loop for loop in self.loops if not loop.running), key=lambda loop: loop.due, default=None)
        if loop is None or loop.due > self.clock.seconds:
            return False
        self._call(loop, loop.iterate)
        return True

    def _call(self, worker, function):
        """Call a function as in a thread of its own: without the caller's request context, and with its own seed."""
        self.depth, worker.running = self.depth + 1, worker.running + 1
        self.clock.seconds += 1e-6
        service = log.enter(worker.service)
        try:
            with preserved():
                vars(oslo._request_store).clear()
                worker.context.copy().run(function)
        except PoolClosed:
            pass
        finally:
            log.leave(service)
            self.depth, worker.running = self.depth - 1, worker.running - 1

    def copy_context(self, name):
        """Return the context variables that a new thread of this name would get."""
        with seeded_random.use(seeded_random.derive_source("thread", name)), runtime.use(self):
            return copy_context()


class _Pool:
    def __init__(self, stepper, name, size, service):
        self._stepper, self._name, self.size, self.service = stepper, name, size, service
        self.running, self._closed, self.context = 0, False, None

    def submit(self, function, *arguments):
        if self._closed:
            raise PoolClosed(name=self._name)
        self.context = self.context or self._stepper.copy_context(f"{self._name}-0")
        self._stepper.queued.append((self, lambda: function(*arguments)))

    def close(self, seconds=5.0):
        self._closed = True
        self._stepper.run_until(lambda: all(pool is not self for pool, _ in self._stepper.queued), seconds)


class _Loop:
    service = None

    def __init__(self, stepper, name, step):
        self._stepper, self._name, self.step = stepper, name, step
        self.running, self.due = 0, math.inf

    def start(self):
        self.context = self._stepper.copy_context(self._name)
        self._stepper.loops.append(self)
        self.wake()

    def wake(self):
        self.due = min(self.due, self._stepper.clock.seconds)

    def join(self, seconds=None):
        self._stepper.run_until(
            lambda: self.running or self not in self._stepper.loops, 3600 if seconds is None else seconds
        )

    def iterate(self):
        self.due, pause = math.inf, 0
        try:
            pause = self.step()
        finally:
            if pause is None:
                self._stepper.loops.remove(self)
            else:
                self.due = min(self.due, self._stepper.clock.seconds + pause)
