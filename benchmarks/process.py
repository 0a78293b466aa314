"""Runs `kilonova up` as a child process for the duration of a benchmark."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class CloudProcess:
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
) -> Iterator[CloudProcess]:
    """Run `kilonova up` on a free port during the block, which starts once the cloud is ready.

    checkout: another checkout to run, with its own .venv.
    options: further options of the command.
    environment: further variables.
    """
    python = str(checkout / ".venv/bin/python") if checkout else sys.executable
    command = [python, "-m", "kilonova.cmd.main", "up", "--state-dir", str(state_dir), "--port", "0"]
    started = time.perf_counter()
    child = subprocess.Popen(
        [*command, "--hosts", str(hosts), *options],
        stdout=subprocess.PIPE,
        text=True,
        cwd=checkout,
        env={**os.environ, **(environment or {})},
    )
    try:
        ready = _wait_until_ready(child)
        yield CloudProcess(child.pid, round(ready - started, 2), _read_credentials(state_dir), started)
    finally:
        child.terminate()
        child.wait(60)


def cpu_seconds(pid: int) -> float:
    """Return the CPU seconds that a process has used."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _wait_until_ready(child: subprocess.Popen[str]) -> float:
    assert child.stdout is not None
    for line in child.stdout:
        if line.startswith("ready"):
            return time.perf_counter()
    raise RuntimeError(f"kilonova up ended with {child.wait()} before it was ready")


def _read_credentials(state_dir: Path) -> dict[str, str]:
    url = json.loads((state_dir / "process.json").read_text())["url"]
    secrets = json.loads((state_dir / "secrets.json").read_text())
    return {
        "OS_AUTH_URL": f"{url}/identity",
        "OS_USERNAME": "admin",
        "OS_PASSWORD": secrets["admin_password"],
        "OS_PROJECT_NAME": "admin",
        "OS_USER_DOMAIN_ID": "default",
        "OS_PROJECT_DOMAIN_ID": "default",
    }
