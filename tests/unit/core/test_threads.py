"""A background thread that ends by an exception runs again; one that cannot go on ends the process in order."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
from contextlib import suppress

import pytest

from kilonova.core.concurrency import threads
from tests.support.waiting import TIMEOUT


@pytest.mark.integration
@pytest.mark.background_errors
@pytest.mark.parametrize("error", [ValueError, MemoryError, SystemExit])
def test_a_thread_that_ends_by_an_exception_runs_again_and_is_counted(error: type[BaseException]) -> None:
    runs, done = [], threading.Event()

    def run() -> None:
        runs.append(threading.current_thread())
        if len(runs) < 3:
            raise error
        done.set()

    thread = threads.start("hen", run)
    assert done.wait(TIMEOUT)
    thread.join(TIMEOUT)
    assert not thread.is_alive()
    assert threads.restarts.pop("hen") == 2


@pytest.mark.integration
@pytest.mark.background_errors
def test_a_thread_runs_again_although_no_lock_can_be_allocated(monkeypatch) -> None:
    runs, allocate = [], threading._allocate_lock

    def allocate_for_others():
        if threading.current_thread() in runs:
            raise RuntimeError("can't allocate lock")
        return allocate()

    def run() -> None:
        runs.append(threading.current_thread())
        if len(runs) == 1:
            threading.Event().wait(0)

    monkeypatch.setattr(threading, "_allocate_lock", allocate_for_others)
    threads.start("hen", run).join(TIMEOUT)
    assert (len(runs), threads.restarts.pop("hen")) == (2, 1)


PROGRAM = """
import signal, threading
from kilonova.core.concurrency import threads
stopped = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopped.set())
def run():
    raise threads.ProcessMustEnd(reason="the nest is gone")
threads.start("hen", run)
assert stopped.wait(10)
try:
    threads.check()
except threads.ProcessMustEnd as error:
    print(error.text)
"""


@pytest.mark.integration
def test_a_thread_that_cannot_go_on_ends_the_process_with_a_sentence() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=30, check=True)
    assert done.stdout == "Kilonova ends, because it cannot go on: the nest is gone.\n"


@pytest.mark.integration
@pytest.mark.parametrize(("error", "raised"), [(ValueError("no grain"), ValueError), (SystemExit(0), RuntimeError)])
def test_a_thread_that_fails_interrupts_a_start_up_that_waits(error, raised, monkeypatch) -> None:
    monkeypatch.setattr(threads, "_fatal", [])
    started, waits_ended, waiting = [], [], threading.Event()

    def run() -> None:
        waiting.wait(60)
        raise error

    def start_up() -> None:
        started.append(threads.start("chick", run))
        with suppress(Exception):
            waiting.set()
            waits_ended.append(threading.Event().wait(60))

    with pytest.raises(raised) as caught:
        threads.guard_start_up(start_up)
    started[0].join(60)
    assert error in (caught.value, caught.value.__cause__)
    assert caught.value.__notes__ == ["The thread chick failed during start-up."]
    assert (waits_ended, started[0].is_alive()) == ([], False)


def test_without_a_failing_thread_a_start_up_has_its_own_result_or_error() -> None:
    before = signal.getsignal(signal.SIGURG)
    assert threads.guard_start_up(lambda: signal.raise_signal(signal.SIGURG) or "started") == "started"
    with pytest.raises(ZeroDivisionError):
        threads.guard_start_up(lambda: 1 / 0)
    assert signal.getsignal(signal.SIGURG) == before
