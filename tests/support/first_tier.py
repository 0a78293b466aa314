"""A pytest plugin that fails a stepped test that starts a thread or a process, opens a socket, or sleeps."""

import itertools
import os
import socket
import subprocess
import threading
import time
import traceback
from collections import Counter

import psycopg
import pytest

from tests.support.stepping import get_stepper

_violations = None  # a list while a test runs


def _refuse(action):
    if _violations is None or not get_stepper() or threading.current_thread() is not threading.main_thread():
        return
    if any(frame.f_code.co_name == "_find_and_load" for frame, _ in traceback.walk_stack(None)):
        return  # some libraries probe the system when they are imported
    _violations.append(f"A stepped test must not {action}: see docs/contributing/writing-tests.md.")
    pytest.fail(_violations[-1])


def _guard(owner, name, action):
    original = getattr(owner, name)

    def guarded(*arguments, **options):
        if action != "sleep" or arguments[-1] != 0:
            _refuse(action)
        return original(*arguments, **options)

    setattr(owner, name, guarded)


_guard(socket.socket, "__init__", "open a socket")
_guard(psycopg, "connect", "open a socket")  # in C
_guard(subprocess.Popen, "__init__", "start a process")
for _name in ("fork", "forkpty", "posix_spawn", "posix_spawnp", "system"):
    _guard(os, _name, "start a process")
_guard(threading.Thread, "start", "start a thread")
_guard(threading.Condition, "wait", "sleep")  # events, queues and semaphores use it
_guard(time, "sleep", "sleep")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    global _violations
    _violations = found = []
    try:
        result = yield
    finally:
        _violations = None
    if found:  # the code under test has caught the first failure
        pytest.fail(found[0], pytrace=False)
    return result


pytest_runtest_setup = pytest_runtest_teardown = pytest_runtest_call


def pytest_terminal_summary(terminalreporter, config):
    """Show where the first tier spends its time. Its tests never wait, so this is CPU time on an idle machine."""
    if config.getoption("--tier") == ["fast"] and not config.option.collectonly:
        seconds = Counter()
        for report in itertools.chain(*terminalreporter.stats.values()):
            if isinstance(report, pytest.TestReport):
                seconds[report.nodeid.removeprefix("tests/").partition("/")[0]] += report.duration
        text = ", ".join(f"{folder} {spent:.0f} s" for folder, spent in seconds.most_common())
        terminalreporter.line(text or "A path does not exist, or has only tests of later tiers: see make list-parts.")
