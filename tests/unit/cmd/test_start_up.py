"""Real processes: a thread that fails ends the start-up, and SIGUSR2 logs the stacks of all threads."""

import re
import signal
import subprocess
import sys

import pytest

pytestmark = pytest.mark.integration
# Without its periodic tasks the agent never becomes ready, and `up` would wait for that.
UP_WITH_A_FAILING_THREAD = """
from kilonova.core.concurrency import periodic
from kilonova.cmd.main import script
from kilonova.all_in_one import assembly
assembly._READY_TIMEOUT = 3600
periodic.PeriodicTasks.run_due = lambda self, thread: 1 / 0 if thread == "agent-timetable" else None
script()
"""

SERVICE = """
import sys, threading
from kilonova.cmd.main import script
from kilonova.core.concurrency import threads
from kilonova.wiring import process_components, scheduler

def wait_for_ever():
    print("waiting", flush=True)
    threading.Event().wait()

def fail():
    raise {error}

def start():
    {start}

part = process_components.Part(start, lambda: print("stopped"))
scheduler.create_scheduler_service = lambda *_, **__: process_components.create_process([part], [])
script()
"""


def run(program, *arguments):
    return subprocess.run([sys.executable, "-c", program, *arguments], capture_output=True, text=True, timeout=100)


@pytest.mark.parametrize("mode", [pytest.param((), marks=pytest.mark.full), ("--detach",)], ids=str)
def test_up_ends_with_the_error_of_a_thread(tmp_path, mode):
    done = run(UP_WITH_A_FAILING_THREAD, "up", "--port=0", f"--state-dir={tmp_path}/state", *mode)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.splitlines()[-2:] == [
        "ZeroDivisionError: division by zero",
        "The thread agent-timetable failed during start-up.",
    ]
    assert not (tmp_path / "state/process.json").exists()


@pytest.mark.parametrize(
    ("error", "message"),
    [
        ("OSError('no grain')", "OSError: no grain\nThe thread hen failed during start-up.\n"),
        ("threads.ProcessMustEnd(reason='no grain')", "kilonova: Kilonova ends, because it cannot go on: no grain.\n"),
    ],
    ids=["unexpected", "fatal"],
)
def test_a_service_stops_its_parts_and_ends_with_the_error_of_a_thread(error, message):
    done = run(SERVICE.format(error=error, start="threads.start('hen', fail); threading.Event().wait()"), "scheduler")
    assert (done.returncode, done.stdout) == (1, "stopped\n")
    assert message in done.stderr


def test_sigusr2_logs_the_stacks_of_all_threads_and_the_service_continues():
    program = SERVICE.format(error="None", start="threads.start('hen', wait_for_ever)")
    with subprocess.Popen(
        [sys.executable, "-c", program, "scheduler"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as service:
        try:
            assert "waiting" in service.stdout.readline() + service.stdout.readline()
            service.send_signal(signal.SIGUSR2)
            first = next((line for line in service.stderr if "SIGUSR2" in line), "")
        finally:
            service.terminate()
        log = service.stderr.read()
    assert service.returncode == 0
    assert "WARNING kilonova-scheduler kilonova.core.stack_dump [-] Stacks of 2 threads" in first
    stacks = dict(re.findall(r"^Thread (\S+):\n((?:  .*\n)+)", log, re.MULTILINE))
    assert "in wait_for_ever" in stacks["hen"]
    assert "in script" in stacks["MainThread"]
