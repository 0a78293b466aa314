"""Deletes console tokens that have expired."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import remote_consoles
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield one housekeeping task that deletes all expired console tokens, if there are any."""
    if remote_consoles.has_expired_tokens(api):
        text = "Console tokens that have expired are deleted"
        yield Finding("expired", text, partial(remote_consoles.delete_expired, api), grace=0, routine=True)
