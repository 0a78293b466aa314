"""Repairs the host records of server groups: members that hold a host on which they are not, or do not hold their own.

Workflows release the hosts that they took, also after a crash. Records are wrong if a process was suspended while
another one did its work, or if a process of an older release placed a server without a record. Rows are not read at one
moment, so only members that were wrong in every run for GRACE_S seconds are corrected. Servers that are being created
or moved, or that have a workflow, are left alone.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.cells import group_hosts
from kilonova.compute.api_context import ApiContext
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.memory import Memory


def find(api: ApiContext, _memory: Memory) -> Iterator[Finding]:
    """Yield the members whose records are wrong."""
    for one in group_hosts.differences(api.cells):
        held = ", ".join(sorted(one.actual)) or "no host"
        text = f"Member {one.server} of server group {one.group} did not hold what it is on: {held}"
        yield Finding(one.server, text, partial(_correct, api, one))


def _correct(api: ApiContext, found: group_hosts.Difference) -> bool:
    wrong = group_hosts.compare(api.cells, {found.server: found.group})
    group_hosts.apply(api.cells.api, wrong)
    return bool(wrong)
