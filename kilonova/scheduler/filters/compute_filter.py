"""ComputeFilter: the host's compute service is enabled and up."""

from __future__ import annotations

import logging
from functools import partial

from kilonova.scheduler.host_state import HostSnapshot, HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail

LOG = logging.getLogger(__name__)


def _prepare(request: Request) -> Check | None:
    return partial(_check, request.snapshot)


def _check(snapshot: HostSnapshot, state: HostState) -> Verdict:
    row = state.row
    if row.service_disabled:
        LOG.debug("%s is disabled, reason: %s", row.host, row.service_disabled_reason or "not given")
        return fail("its compute service is disabled ({})", row.service_disabled_reason or "no reason given")
    if not state.alive:
        if row.forced_down:
            LOG.debug("%s is forced down", row.host)
            return fail("its compute service is forced down")
        LOG.warning("%s has not been heard from in a while", row.host)
        heard = snapshot.heard_from(row)
        return fail(
            "its compute service was last heard from at {}", f"{heard:%Y-%m-%d %H:%M:%S} UTC" if heard else "no time"
        )
    return PASS


FILTER = Filter("ComputeFilter", _prepare)
