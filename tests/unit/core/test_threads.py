"""A background thread that ends by an exception runs again; one that cannot go on ends the process in order."""

from __future__ import annotations

import subprocess
import sys
import threading

import pytest

from kilonova.core import threads


@pytest.mark.background_errors
@pytest.mark.parametrize("error", [ValueError, MemoryError, SystemExit])
def test_a_thread_that_ends_by_an_exception_runs_again_and_is_counted(error: type[BaseException]) -> None:
    before, runs, done = threads.restarts["hen"], [], threading.Event()

    def run() -> None:
        runs.append(threading.current_thread())
        if len(runs) < 3:
            raise error
        done.set()

    thread = threads.start("hen", run)
    assert done.wait(5)
    thread.join(5)
    assert not thread.is_alive()
    assert threads.restarts["hen"] - before == 2


PROGRAM = """
import signal, threading
from kilonova.core import threads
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


def test_a_thread_that_cannot_go_on_ends_the_process_with_a_sentence() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=30, check=True)
    assert done.stdout == "Kilonova ends, because it cannot go on: the nest is gone.\n"
