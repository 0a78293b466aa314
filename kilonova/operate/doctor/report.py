"""Runs checks, each within a time limit, and collects their findings."""

from __future__ import annotations

import queue
from collections.abc import Callable
from dataclasses import dataclass, field

from kilonova.conf.load import ConfigError
from kilonova.core.concurrency import threads
from kilonova.core.errors import KilonovaError
from kilonova.operate.placement.status import Result
from kilonova.sql import connectivity


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check. fix: the setting or command that corrects it; None after a success."""

    check: str
    result: Result
    details: str
    fix: str | None = None


class Problem(Exception):
    """Raised by a check that fails. fix: takes the place of the check's usual one."""

    def __init__(self, details: str, fix: str | None = None) -> None:
        super().__init__(details)
        self.details, self.fix = details, fix


class Caution(Problem):
    """Raised by a check that finds something wrong with which servers can still be created."""


@dataclass
class Report:
    """seconds: the time limit of a check. on_finding: called with each finding at once."""

    seconds: float
    on_finding: Callable[[Finding], None]
    findings: list[Finding] = field(default_factory=list)

    @property
    def result(self) -> Result:
        """The worst result so far."""
        return max((finding.result for finding in self.findings), default=Result.SUCCESS)

    def add(self, finding: Finding) -> bool:
        """Record a finding. Returns False for a failure, after which the checks that depend on it are left out."""
        self.findings.append(finding)
        self.on_finding(finding)
        return finding.result != Result.FAILURE

    def check(self, name: str, fix: str, look: Callable[[], str]) -> bool:
        """Run a check, which returns what it has seen or raises an exception. Returns as `add` does.

        It runs in a thread that is abandoned after the time limit, because some libraries wait for ever.
        """
        done: queue.SimpleQueue[Finding] = queue.SimpleQueue()
        threads.start("doctor", lambda: done.put(finding_of(name, fix, look)))
        try:
            return self.add(done.get(timeout=self.seconds))
        except queue.Empty:
            return self.add(Finding(name, Result.FAILURE, f"No answer within {self.seconds:g} seconds.", fix))


def finding_of(name: str, fix: str, look: Callable[[], str]) -> Finding:
    """Run a check in this thread."""
    try:
        return Finding(name, Result.SUCCESS, look())
    except Problem as problem:
        result = Result.WARNING if isinstance(problem, Caution) else Result.FAILURE
        return Finding(name, result, problem.details, problem.fix or fix)
    except Exception as error:
        return Finding(name, Result.FAILURE, describe(error), fix)


def describe(error: Exception) -> str:
    """Return an error as the details of a finding."""
    if isinstance(error, KilonovaError):
        return error.text
    if connectivity.is_database_error(error):
        return connectivity.format_error(error)
    return str(error) if isinstance(error, ConfigError) else f"{type(error).__name__}: {error}"
