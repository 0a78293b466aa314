"""The run token lets one thread compute at a time, and a thread that blocks releases it."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator

import pytest

from kilonova.core import clock
from kilonova.core.concurrency import run_token
from tests.support.concurrency import run_threads

pytestmark = pytest.mark.integration
LONG = 20.0  # seconds, more than any machine needs


@pytest.fixture(autouse=True)
def enabled() -> Iterator[None]:
    run_token.enable()
    yield
    run_token.disable()


class Holder:
    """A thread that holds the run token until `end` is set."""

    def __init__(self) -> None:
        self.began, self.end = threading.Event(), threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()
        assert self.began.wait(LONG)

    def _run(self) -> None:
        with run_token.hold():
            self.began.set()
            self.end.wait(LONG)


@pytest.mark.parametrize("gil", [True, False])
def test_free_threaded_python_does_not_use_the_token(monkeypatch, gil):
    monkeypatch.setattr(sys, "_is_gil_enabled", lambda: gil, raising=False)
    run_token.disable()
    run_token.enable_if_gil()
    assert run_token.is_enabled() is gil


def test_one_thread_at_a_time_holds_the_token(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_token, "MAX_HOLD_SECONDS", LONG)
    inside, most = 0, 0
    guard = threading.Lock()

    def work() -> None:
        nonlocal inside, most
        for _ in range(50):
            with run_token.hold():
                with guard:
                    inside += 1
                    most = max(most, inside)
                clock.SystemClock().utcnow()
                with guard:
                    inside -= 1

    run_threads([threading.Thread(target=work) for _ in range(4)])
    assert most == 1


def test_a_thread_that_takes_long_delays_the_others_once() -> None:
    holder = Holder()
    with run_token.hold():
        pass
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run_token, "MAX_HOLD_SECONDS", 86400)
        with run_token.hold():
            assert holder.thread.is_alive()
    holder.end.set()
    holder.thread.join()
    with run_token.hold():  # the late end of the other's turn does no harm
        pass


def test_a_waiting_thread_releases_the_token(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_token, "MAX_HOLD_SECONDS", LONG)
    done, asleep = threading.Event(), threading.Event()

    def sleep(_seconds: float) -> None:
        asleep.set()
        assert done.wait(LONG)

    monkeypatch.setattr("time.sleep", sleep)

    def sleeper() -> None:
        with run_token.hold(), run_token.release():
            clock.sleep(1)

    thread = threading.Thread(target=sleeper)
    thread.start()
    assert asleep.wait(LONG)
    with run_token.hold():
        done.set()
    thread.join()


def test_the_token_is_reentrant(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_token, "MAX_HOLD_SECONDS", LONG)
    with run_token.hold():
        with run_token.hold():
            pass
        other = threading.Thread(target=lambda: run_token.hold().__enter__(), daemon=True)
        other.start()
        other.join(0.05)
        assert other.is_alive()  # the outer turn still counts


def test_threads_run_concurrently_when_the_token_is_disabled() -> None:
    run_token.disable()
    holder = Holder()
    with run_token.hold():
        holder.end.set()
    holder.thread.join()


def test_a_thread_that_wakes_after_others_overtook_it_continues(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, a thread may learn so late that its time-out has passed that others have overtaken it."""
    holders = [Holder()]

    class SlowToWake:
        """A lock for which the thread of this test waits in vain once, while its turn begins and another ends it."""

        def __init__(self) -> None:
            self._lock, self.release = threading.Lock(), lambda: self._lock.release()

        def acquire(self, timeout: float = -1) -> bool:
            if timeout < 0 or threading.current_thread() is not threading.main_thread() or len(holders) > 1:
                return self._lock.acquire(timeout=timeout)
            holders[0].end.set()
            holders[0].thread.join()
            holders.append(Holder())
            return False

    monkeypatch.setattr(run_token, "MAX_HOLD_SECONDS", 0.0)
    monkeypatch.setattr(run_token, "_Waiter", SlowToWake)
    with run_token.hold():
        assert len(holders) == 2
    holders[1].end.set()
    holders[1].thread.join()
