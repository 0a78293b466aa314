"""The thread pool: it has a bounded size and starts threads only when there is work."""

from __future__ import annotations

import sys
import threading

import pytest

import kilonova.core.concurrency.pool
from kilonova.core.concurrency.pool import Pool, failures
from kilonova.core.context import Context, current
from kilonova.core.errors import Unavailable
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.integration


def test_no_more_threads_than_its_size_and_all_work_is_done() -> None:
    pool, seen, together = Pool("sized", 3), [], threading.Barrier(3)

    def meet() -> None:
        together.wait(TIMEOUT)  # passes only if three run at once
        seen.append(threading.current_thread().name)

    for _ in range(9):
        pool.submit(meet)
    pool.close()
    assert len(seen) == 9
    assert len(set(seen)) == 3


def test_an_idle_thread_is_used_before_another_is_made() -> None:
    pool = Pool("reused", 8)
    for _ in range(20):
        done = threading.Event()
        pool.submit(done.set)
        assert done.wait(TIMEOUT)
        while pool._idle == 0:
            threading.Event().wait(0.001)
    assert len(pool._threads) == 1
    pool.close()


@pytest.mark.background_errors
def test_an_error_stops_neither_the_thread_nor_what_follows_and_no_context_leaks() -> None:
    pool, seen, done = Pool("failing", 1), [], threading.Event()

    def fail() -> None:
        Context(user_id="u")
        raise ZeroDivisionError

    pool.submit(fail)
    pool.submit(lambda: seen.append(current()))
    pool.submit(done.set)
    assert done.wait(TIMEOUT)
    assert seen == [None]
    pool.close()
    assert failures.pop("failing") == 1


def test_a_closed_pool_takes_nothing() -> None:
    pool = Pool("closed")
    pool.close()
    with pytest.raises(RuntimeError, match="closed"):
        pool.submit(print)


@pytest.mark.background_errors
def test_work_that_raises_system_exit_does_not_end_the_thread() -> None:
    pool, done = Pool("exiting", 1), threading.Event()
    pool.submit(sys.exit)
    pool.submit(done.set)
    assert done.wait(TIMEOUT)
    assert len(pool._threads) == 1
    pool.close()
    assert failures.pop("exiting") == 1


def test_work_waits_for_the_threads_there_are_when_the_system_has_no_more(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise RuntimeError("can't start new thread")

    pool, first, gate, done = Pool("starved", 4), threading.Event(), threading.Event(), threading.Event()
    pool.submit(lambda: (first.set(), gate.wait(TIMEOUT)))
    assert first.wait(TIMEOUT)
    monkeypatch.setattr("kilonova.core.concurrency.threads.start", refuse)
    pool.submit(done.set)
    gate.set()
    assert done.wait(TIMEOUT)
    pool.close()


@pytest.mark.background_errors
def test_tasks_that_end_with_an_exception_are_counted() -> None:
    pool = Pool("counted", 1)
    for task in (sys.exit, list, lambda: 1 / 0):
        pool.submit(task)
    pool.close(60)
    assert failures.pop("counted") == 2


def test_work_for_a_closed_pool_is_refused_as_unavailable_and_is_no_failure_of_its_sender():
    closed, sender = Pool("closed", 1), Pool("sender", 1)
    closed.close()
    with pytest.raises(Unavailable, match="pool closed is closed"):
        closed.submit(print)
    sender.submit(closed.submit, print)
    sender.close(60)
    assert kilonova.core.concurrency.pool.failures["sender"] == 0
