"""Runs `kilonova up` as a child process for the duration of a benchmark."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.cloud_process import up


@dataclass(frozen=True, slots=True)
class StartedCloud:
    """A running `kilonova up` process.

    ready_s: seconds from its start until it printed "ready".
    login: the administrator's OS_* variables.
    started_at: the value of `time.perf_counter` at its start.
    """

    pid: int
    ready_s: float
    login: dict[str, str]
    started_at: float


@contextmanager
def run_cloud(
    state_dir: Path,
    hosts: int,
    checkout: Path | None = None,
    options: Sequence[str] = (),
    environment: Mapping[str, str] | None = None,
) -> Iterator[StartedCloud]:
    """Run `kilonova up` on a free port during the block, which starts once the cloud is ready.

    checkout: another checkout to run, with its own .venv.
    options: further options of the command.
    environment: further variables.
    """
    python = str(checkout / ".venv/bin/python") if checkout else sys.executable
    launch = {"command": [python, "-m", "kilonova.cmd.main"], "cwd": checkout, "env": os.environ | (environment or {})}
    started = time.perf_counter()
    with up(state_dir, "--hosts", str(hosts), *options, **launch) as cloud:
        ready_s = round(time.perf_counter() - started, 2)
        login = {f"OS_{name.upper()}": value for name, value in cloud.cloud("kilonova-admin")["auth"].items()}
        yield StartedCloud(cloud.process.pid, ready_s, login, started)


def cpu_seconds(pid: int) -> float:
    """Return the CPU seconds that a process has used."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
