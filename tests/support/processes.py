"""Starts, awaits, pauses and kills `kilonova` processes, and captures their output in files."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

ROOT = Path(__file__).parents[2]
START_WITHIN = 90.0  # seconds, on a machine that has other things to do
END_WITHIN = 40.0
KILONOVA = (sys.executable, "-m", "kilonova.cmd.main")


def command(*words: str, environment: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    """Run a command of `kilonova` to its end. environment: all its variables, where not the tests' own."""
    return subprocess.run([*KILONOVA, *words], cwd=ROOT, capture_output=True, text=True, timeout=60, env=environment)


class Process:
    """One service. words: the command line after `kilonova`, or after `command`. options: those of `Popen`."""

    def __init__(self, name: str, words: Iterable[str], directory: Path, command: Sequence[str] = KILONOVA, **options):
        self.name, self._words, self._path = name, list(words), directory / f"{name}.out"
        self._command, self._options = list(command), options
        self._process: subprocess.Popen[bytes] | None = None
        self._from = 0

    def start(self, **environment: str) -> None:
        """Start it; what it wrote before stays in its file. environment: variables beside those of the tests."""
        self._from = self._path.stat().st_size if self._path.exists() else 0
        with self._path.open("ab") as file:
            defaults = {"cwd": ROOT, "stdout": file, "stderr": file, "env": os.environ | environment}
            self._process = subprocess.Popen([*self._command, *self._words], **defaults | self._options)

    def more(self, *words: str) -> None:
        """Further words of its command line."""
        self._words += words

    @property
    def is_started(self) -> bool:
        """Whether it has ever been started."""
        return self._process is not None

    @property
    def pid(self) -> int:
        """Its id."""
        return self._process.pid

    @property
    def output(self) -> str:
        """The output of the process since its last start."""
        with self._path.open("rb") as file:
            file.seek(self._from)
            return file.read().decode()

    @property
    def code(self) -> int | None:
        """Its exit code, when it has ended."""
        return self._process.poll()

    @property
    def ready(self) -> bool:
        """Whether the process has logged that it is ready."""
        return "ready: " in self.output

    def says(self, words: str, within: float = START_WITHIN) -> None:
        """Wait until the output of the process contains `words`."""
        end = time.monotonic() + within
        while words not in self.output:
            assert self.code is None, f"{self.name} ended with {self.code}: {self.output[-2000:]}"
            assert time.monotonic() < end, f"{self.name} does not say “{words}” but: {self.output[-2000:]}"
            time.sleep(0.02)

    def ends(self, within: float = END_WITHIN) -> int:
        """Its exit code, once it has ended."""
        return self._process.wait(within)

    def terminate(self) -> None:
        """SIGTERM."""
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""
        self.send_signal(signal.SIGKILL)
        self.ends()

    def pause(self) -> None:
        """SIGSTOP."""
        self.send_signal(signal.SIGSTOP)

    def go_on(self) -> None:
        """SIGCONT."""
        self.send_signal(signal.SIGCONT)

    def send_signal(self, number: int) -> None:
        """Send a signal, unless the process has ended."""
        if self._process is not None and self._process.poll() is None:
            os.kill(self._process.pid, number)


def assert_no_thread_crashed(directory: Path) -> None:
    """Fail if the output or the log of a process in this directory has an exception that ended a thread or a task."""
    for path in (*directory.glob("*.out"), *directory.glob("*/*.log")):
        text = path.read_text(errors="replace")
        found = re.search(r"The thread \S+ failed and runs again|work in pool \S+ failed|Exception in thread", text)
        found = found or re.search(r"The periodic task \S+ failed\n.*\n(.*\]   .*\n)++.*?\] \w+Error\b", text)
        assert not found, f"{path.name}: {text[found.start() : found.start() + 4000]}"


def end(processes: Iterable[Process]) -> dict[str, int]:
    """Stop the processes together and return their exit codes. Kills those that outlast the timeout."""
    found = list(processes)
    for process in found:
        process.go_on()
        process.terminate()
    codes = {}
    for process in found:
        with suppress(subprocess.TimeoutExpired):
            process.ends()
        process.kill()
        codes[process.name] = process.ends()
    return codes
