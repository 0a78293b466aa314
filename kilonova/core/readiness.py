"""Readiness checks: probes of a process's dependencies, which run in threads so that no caller can hang."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import field
from functools import partial
from typing import Final

from kilonova.core import clock
from kilonova.core.concurrency import run_token, runtime
from kilonova.core.data_classes import dataclass

LOG = logging.getLogger(__name__)

TIMEOUT: Final = 2.0
"""Seconds after which a probe counts as failed. It is not repeated until it has returned."""
MAX_AGE: Final = 1.0
"""Seconds for which a result is reused, so that clients without a token cannot put load on a database."""
OK: Final = "ok"
UNREACHABLE: Final = "unreachable"
_TIMED_OUT: Final = "no response"
_FAILED: Final = "check failed, see the log"


@dataclass(frozen=True, slots=True)
class Check:
    """The check of one dependency.

    probe: returns OK or the cause of the failure. The cause is public, so it has no addresses or messages of drivers.
    redundant: the process is ready while any one of its redundant checks passes, such as those of the cells.
    """

    name: str
    probe: Callable[[], str]
    redundant: bool = False


@dataclass(frozen=True, slots=True)
class ReadinessReport:
    """The result of all checks. results: OK or the cause of the failure, by the check's name."""

    ready: bool
    results: Mapping[str, str]


@dataclass(slots=True)
class _Probe:
    """One call of a probe. Times are on the monotonic clock."""

    started: float
    ended: float = 0.0
    result: str = _TIMED_OUT
    done: threading.Event = field(default_factory=threading.Event)


class Readiness:
    """The readiness checks of a process. Thread-safe.

    list_checks: returns the current checks without blocking.
    latest: the report of the last run; None before the first.
    """

    def __init__(self, list_checks: Callable[[], Iterable[Check]]) -> None:
        self._list_checks = list_checks
        self._lock = threading.Lock()
        self._probes: dict[str, _Probe] = {}
        self.latest: ReadinessReport | None = None

    def run(self) -> ReadinessReport:
        """Run all checks in parallel, and return within TIMEOUT seconds."""
        probes = [(check, self._start(check)) for check in self._list_checks()]
        with run_token.release():
            for _, probe in probes:
                runtime.get().wait(probe.done, max(0.0, probe.started + TIMEOUT - clock.monotonic()))
        results = {check.name: probe.result for check, probe in probes}
        redundant = [results[check.name] == OK for check, _ in probes if check.redundant]
        required = [results[check.name] == OK for check, _ in probes if not check.redundant]
        self.latest = report = ReadinessReport(all(required) and (any(redundant) or not redundant), results)
        return report

    def _start(self, check: Check) -> _Probe:
        """Return the running or recent call of a check's probe, or else start a new one."""
        with self._lock:
            probe, now = self._probes.get(check.name), clock.monotonic()
            if probe is None or (probe.done.is_set() and now - probe.ended >= MAX_AGE):
                probe = _Probe(now)
                runtime.start("readiness", partial(_call, check, probe))
                self._probes[check.name] = probe
            return probe


def _call(check: Check, probe: _Probe) -> None:
    try:
        probe.result = check.probe()
    except Exception as error:
        probe.result = _FAILED
        LOG.warning("The readiness check of %s failed: %r", check.name, error)
    finally:
        probe.ended = clock.monotonic()
        probe.done.set()
