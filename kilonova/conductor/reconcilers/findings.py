"""Findings: the inconsistencies that reconcilers detect, each with a description and a repair function.

Finding and repairing are separate, so that an operator can see what a reconciler would do (`kilonova reconcile NAME
--dry-run`), and so that an inconsistency can be observed for a grace period before it is repaired.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from kilonova.compute.settings import ComputeSettings
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core.data_classes import dataclass

if TYPE_CHECKING:
    from kilonova.workflows.evidence.removals import Objection

NO_REPAIR: Final = "no automatic repair"
NO_EVIDENCE: Final = "missing evidence"
OVER_LIMIT: Final = "too many servers"
REPORT_ONLY: Final = "report-only mode"
WAITING: Final = "waiting for a host"
NEWER_THAN_BACKUP: Final = "newer than the backup"


@dataclass(frozen=True, slots=True)
class Finding:
    """An inconsistency or an overdue task that a reconciler has found, with its repair.

    key: identifies the problem across reconciler runs, as long as its repair is the same.
    text: describes the problem and the repair.
    repair: a function that checks again, repairs, and returns whether there was anything to do; None if there is no
        repair.
    grace: seconds for which the problem must persist before it is repaired; 0 repairs it immediately.
    routine: the task is normal housekeeping, and is not counted as a repair.
    unproven: the repair removes a resource only because a record is missing, so an operator must approve it.
    affects: the running server that would lose a resource, counted against `max_affected_servers`; None if the repair
        only completes a recorded operation.
    hold: another reason why the repair is not automatic.
    """

    key: str
    text: str
    repair: Callable[[], bool] | None
    grace: float = GRACE_S
    routine: bool = False
    unproven: bool = False
    affects: str | None = None
    hold: str = ""

    @property
    def id(self) -> str:
        """The id by which an operator selects this inconsistency for repair. It is the same on all conductors."""
        return hashlib.sha256(self.key.encode()).hexdigest()[:12]


def apply_objection(finding: Finding, objection: Objection | None) -> Finding:
    """Return a finding whose repair waits, or is left to an operator, if `evidence.removals` has objected to it."""
    if objection is None:
        return finding
    if objection.in_use:
        problem = finding.text.partition(" Repair")[0].removesuffix(".")
        text = f"{problem}. It stays, because {objection.reason}"
        return replace(finding, key=f"{finding.key} in use", text=text, repair=None)
    text = f"{finding.text}. That is not done automatically, because {objection.reason}"
    return replace(finding, text=text, hold=WAITING if objection.host else NO_EVIDENCE)


def get_hold_reasons(findings: Collection[Finding], settings: ComputeSettings) -> dict[str, str]:
    """Return why repairs are not made automatically, keyed by `Finding.key`. Automatic repairs are omitted."""
    too_many = exceeds_limit([finding for finding in findings if not (finding.unproven or finding.hold)], settings)
    reasons = {
        finding.key: _get_hold_reason(finding, report_only=settings.report_only, too_many=too_many)
        for finding in findings
    }
    return {key: reason for key, reason in reasons.items() if reason}


def exceeds_limit(findings: Collection[Finding], settings: ComputeSettings) -> bool:
    """Return whether these repairs would take resources from more running servers than `max_affected_servers`."""
    return (
        0
        <= settings.max_affected_servers
        < len({finding.affects for finding in findings if finding.affects and finding.repair})
    )


def _get_hold_reason(finding: Finding, *, report_only: bool, too_many: bool) -> str:
    if finding.repair is None:
        return NO_REPAIR
    if finding.hold or finding.unproven:
        return finding.hold or NO_EVIDENCE
    if finding.affects and too_many:
        return OVER_LIMIT
    return REPORT_ONLY if report_only else ""
