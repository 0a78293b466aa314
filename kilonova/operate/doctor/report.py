"""Runs the health checks of `kilonova doctor`, each within a time limit, and collects their results."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field

from kilonova.conf.load import ConfigError
from kilonova.core.concurrency import runtime
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.operate.placement.status import Result
from kilonova.sql import error_kinds


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one health check of `kilonova doctor`.

    fix: the setting or command that corrects the problem; None if the check passed.
    """

    check: str
    result: Result
    details: str
    fix: str | None = None


class CheckFailed(Exception):
    """Raised by a check that fails. fix: overrides the check's default hint on how to fix the problem."""

    def __init__(self, details: str, fix: str | None = None) -> None:
        super().__init__(details)
        self.details, self.fix = details, fix


class CheckWarning(CheckFailed):
    """Raised by a check to report a warning: something is wrong, but servers can still be created."""


@dataclass
class Report:
    """Runs the checks of `kilonova doctor` and collects their findings.

    seconds: the timeout of each check.
    on_finding: called with each finding as soon as it is recorded.
    table: for each host of `--hosts`, the outcome of each step in a few words.
    """

    seconds: float
    on_finding: Callable[[Finding], None]
    findings: list[Finding] = field(default_factory=list)
    table: dict[str, dict[str, str]] = field(default_factory=dict)

    @property
    def result(self) -> Result:
        """The most severe result of the health checks that have run so far."""
        return max((finding.result for finding in self.findings), default=Result.SUCCESS)

    def add(self, finding: Finding) -> bool:
        """Record a health check's result. Return False if it failed, so that the caller can skip dependent checks."""
        self.findings.append(finding)
        self.on_finding(finding)
        return finding.result != Result.FAILURE

    def check(self, name: str, fix: str, probe: Callable[[], str], *, optional: bool = False) -> bool:
        """Run a check with a timeout and record its finding. Return False if it failed.

        probe: returns a description on success, or raises. It runs in a thread that is abandoned after the timeout,
        because some libraries block forever.
        optional: record nothing if the description is empty, because the check does not apply.
        """
        done: list[Finding] = []
        runtime.start("doctor", lambda: done.append(run_check(name, fix, probe))).join(self.seconds)
        finding = done[0] if done else Finding(name, Result.FAILURE, f"No answer within {self.seconds:g} seconds.", fix)
        return (optional and not finding.details) or self.add(finding)


def run_check(name: str, fix: str, probe: Callable[[], str]) -> Finding:
    """Run a check in the current thread, and convert its result or exception into a finding."""
    try:
        return Finding(name, Result.SUCCESS, probe())
    except CheckFailed as problem:
        result = Result.WARNING if isinstance(problem, CheckWarning) else Result.FAILURE
        return Finding(name, result, problem.details, problem.fix or fix)
    except Exception as error:
        return Finding(name, Result.FAILURE, format_error(error), fix)


def format_error(error: Exception) -> str:
    """Format an exception as the detail text of a failed health check."""
    if isinstance(error, KilonovaError):
        return error.text
    if error_kinds.is_database_error(error):
        return error_kinds.format_error(error)
    return str(error) if isinstance(error, ConfigError) else f"{type(error).__name__}: {error}"
