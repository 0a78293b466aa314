"""Reconciler that archives deleted servers after `[archive] after_days` and purges them after `purge_after_days`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from kilonova.compute import archive
from kilonova.compute.api_context import ApiContext
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock

_DAY_S: Final = 86400
_PAUSE_S: Final = 0.1  # between transactions, so that requests do not wait
_MAX_SERVERS: Final = 2000  # servers in one run


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield the housekeeping tasks that archive deleted servers and purge the archive, each only if enabled."""
    after, purge_after = api.settings.archive_after_days, api.settings.purge_after_days
    if after:
        text = f"Servers that were deleted {after} days ago are archived"
        yield Finding("archive", text, partial(_archive, api, state, after), grace=0, routine=True)
    if purge_after:
        text = f"Archived servers that were deleted {purge_after} days ago are deleted from the archive"
        yield Finding("purge", text, partial(_purge, api, state, purge_after), grace=0, routine=True)


def _archive(api: ApiContext, state: ReconcilerState, days: int) -> bool:
    before = clock.after(-_DAY_S * days)
    return archive.archive(api.cells, before, _MAX_SERVERS, lambda: state.pause(_PAUSE_S)) > 0


def _purge(api: ApiContext, state: ReconcilerState, days: int) -> bool:
    return archive.purge(api.cells, clock.after(-_DAY_S * days), lambda: state.pause(_PAUSE_S)) > 0
