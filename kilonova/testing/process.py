"""Runs `kilonova up` as a child process that exits with its parent, even if the parent is killed."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from kilonova.cmd.main import script
from kilonova.cmd.support.credentials import DEMO, read_entry
from kilonova.conf.all_in_one import Secrets
from kilonova.conf.clouds_yaml import build_client_entries
from kilonova.core.concurrency import threads
from kilonova.testing.lab import Lab, LabError


@contextmanager
def running(directory: Path, config_files: Iterable[Path] = ()) -> Iterator[Lab]:
    """Run `kilonova up` on a free port during the block, and yield its main cloud.

    directory: an empty directory for the cloud's files. Raises LabError if the cloud does not start.
    """
    state, errors = directory / "state", directory / "stderr.txt"
    command = [sys.executable, "-m", __name__, "up", "--port=0", f"--state-dir={state}"]
    command += [f"--config-file={path}" for path in config_files]
    with (
        errors.open("wb") as stderr,
        # In a session of its own, so that it still serves the teardown of the tests after Ctrl-C.
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr, start_new_session=True
        ) as child,
    ):
        try:
            if not any(line.startswith(b"ready") for line in child.stdout or ()):
                raise LabError(f"Kilonova could not start:\n{errors.read_text()}")
            yield main_cloud(state)
        finally:
            child.terminate()
            child.wait()


def main_cloud(state_dir: Path) -> Lab:
    """Return a `Lab` client for the `kilonova up` process that is running in a state directory."""
    url = json.loads((state_dir / "process.json").read_bytes())["url"]
    secrets = Secrets(**json.loads((state_dir / "secrets.json").read_bytes()))
    demo = read_entry(state_dir, DEMO)
    return Lab(url, build_client_entries(url, secrets, None, demo["auth"]["project_name"], demo["region_name"]))


def _end_with_parent() -> None:
    os.read(sys.stdin.fileno(), 1)  # the parent writes nothing, so this returns when the pipe is closed
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    threads.start("parent-watch", _end_with_parent)
    script()
