"""Starts and restarts the daemons of the rootless namespace. Their state is in files, to survive a crash."""

from __future__ import annotations

import json
import os
import threading
from contextlib import suppress
from pathlib import Path

from kilonova.rootless import processes
from kilonova.rootless.paths import OUTER_NETWORK, PRIVATE, Layout

_RECORDS = PRIVATE / "daemons"
_RESTART_INTERVAL = 1.0  # seconds from one start of a daemon to the next, at least


def get_namespace_file(netns: str | None) -> Path:
    """Return the file of a named network namespace; for None, that of the rootless namespace's main one."""
    return Path("/run/netns", netns) if netns else OUTER_NETWORK


def _get_spec_path(name: str) -> Path:
    return _RECORDS / f"{name}.json"


def _get_record_path(name: str) -> Path:
    return _RECORDS / f"{name}.process"


class Daemons:
    """The supervised daemons of the rootless namespace. Files hold each daemon's command and process id."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._lock = threading.RLock()
        _RECORDS.mkdir(exist_ok=True)

    def ensure(self, name: str, argv: list[str], netns: str | None, env: dict[str, str]) -> None:
        spec = {"argv": argv, "env": env, "netns": netns, "inode": get_namespace_file(netns).stat().st_ino}
        with self._lock:
            if not _get_spec_path(name).exists() or json.loads(_get_spec_path(name).read_text()) != spec:
                self.stop(name)
                processes.write_json(_get_spec_path(name), spec)
            if not processes.find_running(_get_record_path(name)):
                self._start(name)

    def stop(self, name: str) -> None:
        with self._lock:
            processes.terminate([processes.find_running(_get_record_path(name))])
            for file in (_get_spec_path(name), _get_record_path(name), self._layout.get_log_path(name)):
                file.unlink(missing_ok=True)

    def signal(self, name: str, number: int) -> None:
        if process := processes.find_running(_get_record_path(name)):
            process.signal(number)

    def get_pids(self) -> dict[str, int]:
        with self._lock:
            by_name = {
                file.stem: processes.read_record(_get_record_path(file.stem)) for file in _RECORDS.glob("*.json")
            }
        return {name: process.pid for name, process in by_name.items() if process}

    def supervise(self) -> None:
        """Restart the daemons that have died. A daemon that fails to start is retried at the next call."""
        processes.reap()
        with self._lock:
            for name in [file.stem for file in _RECORDS.glob("*.json")]:
                with suppress(OSError):
                    last = processes.read_record(_get_record_path(name))
                    if last is None or (not last.is_running() and last.age() > _RESTART_INTERVAL):
                        self._start(name)
                    processes.limit_log(self._layout.get_log_path(name))

    def _start(self, name: str) -> None:
        spec = json.loads(_get_spec_path(name).read_text())
        argv = ["nsenter", f"--net={get_namespace_file(spec['netns'])}", "--", *spec["argv"]]
        processes.start(argv, _get_record_path(name), self._layout.get_log_path(name), os.environ | spec["env"])
