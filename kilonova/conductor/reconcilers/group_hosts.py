"""Reconciler of server group host records: corrects members whose recorded hosts differ from their actual hosts.

Workflows release the hosts that they reserve, even after a crash. Records become wrong if a process was suspended while
another took over its work, or if a process of an older release placed a server without a record. The rows are not read
in one snapshot, so only members that were wrong in every run for GRACE_S seconds are corrected. Servers that are being
created or moved, or that have a workflow, are skipped.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.cells import group_hosts
from kilonova.compute.api_context import ApiContext
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each server group member whose recorded hosts are wrong."""
    for difference in group_hosts.find_differences(api.cells):
        actual_hosts = ", ".join(sorted(difference.actual)) or "no host"
        text = (
            f"Member {difference.server} of server group {difference.group} did not hold what it is on: {actual_hosts}"
        )
        yield Finding(difference.server, text, partial(_correct, api, difference))


def _correct(api: ApiContext, difference: group_hosts.Difference) -> bool:
    wrong = group_hosts.compare(api.cells, {difference.server: difference.group})
    group_hosts.apply(api.cells.api, wrong)
    return bool(wrong)
