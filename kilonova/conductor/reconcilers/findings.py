"""What reconcilers find: the difference in a sentence, and a function that repairs it.

Finding and repairing are apart, so that an operator can see what a reconciler would do (`kilonova reconcile NAME
--dry-run`), and so that a difference can be watched for some time before it is repaired.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from kilonova.compute.settings import ComputeSettings
from kilonova.conductor.reconcilers.idle_servers import GRACE_S

NO_REPAIR: Final = "no automatic repair"
NO_EVIDENCE: Final = "missing evidence"
OVER_LIMIT: Final = "too many servers"
REPORT_ONLY: Final = "report-only mode"


@dataclass(frozen=True, slots=True)
class Finding:
    """A difference, or something that is due.

    key: stays the same from run to run, as long as the repair does. text: what was found, and what the repair does.
    repair: does it, after it has checked again; returns whether there was something to do. None if Kilonova has no
    repair. grace: seconds for which every run must find it first; 0 repairs it at once. routine: it is no fault, so it
    is not counted as a repair.

    unproven: the repair removes something only because something else is absent, so an operator must apply it.
    affects: the running server from which the repair removes something, which counts against `max_affected_servers`.
    None if the repair completes what Kilonova has recorded.
    """

    key: str
    text: str
    repair: Callable[[], bool] | None
    grace: float = GRACE_S
    routine: bool = False
    unproven: bool = False
    affects: str | None = None

    @property
    def id(self) -> str:
        """The id by which an operator chooses the repair. It is the same on all conductors."""
        return hashlib.sha256(self.key.encode()).hexdigest()[:12]


def held_back(findings: Collection[Finding], settings: ComputeSettings) -> dict[str, str]:
    """Return the findings of a run that are not repaired automatically: the reason, by key."""
    too_many = exceeds_limit([one for one in findings if not one.unproven], settings)
    reasons = {one.key: _reason(one, report_only=settings.report_only, too_many=too_many) for one in findings}
    return {key: reason for key, reason in reasons.items() if reason}


def exceeds_limit(findings: Collection[Finding], settings: ComputeSettings) -> bool:
    """Return whether the repairs would remove something from more running servers than `max_affected_servers`."""
    return 0 <= settings.max_affected_servers < len({one.affects for one in findings if one.affects and one.repair})


def _reason(finding: Finding, *, report_only: bool, too_many: bool) -> str:
    if finding.repair is None:
        return NO_REPAIR
    if finding.unproven:
        return NO_EVIDENCE
    if finding.affects and too_many:
        return OVER_LIMIT
    return REPORT_ONLY if report_only else ""
