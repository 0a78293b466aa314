"""Tells a host that is down from one whose heartbeat is late because the control plane was down.

Conductors record the heartbeats. After a long outage of the conductors or the message bus, every host is therefore
shown as down until its next heartbeat, and the hosts return one by one. Workflows resume at the same time.
"""

from __future__ import annotations

from typing import Final

from kilonova.core.scheduling.errors import NoValidHost
from kilonova.workflows.engine.step import AnyRun, Parked

GRACE_S: Final = 30.0
"""Seconds to wait for late heartbeats: two default report intervals, and the cache of `AgentDirectory`."""
CELL_WAIT_S: Final = 300.0
"""Seconds for which a server without a host waits for the database of a cell."""

_CELL_MISSING: Final = "cell_missing"  # a note: the step's elapsed time when the scheduler last lacked a cell
_DELAYED_S: Final = 5.0
_RETRY_INTERVAL_S: Final = 2.0


def is_in_grace_period(run: AnyRun) -> bool:
    """Return whether the workflow was interrupted or has started late, and has resumed less than GRACE_S ago."""
    return (run.epoch > 1 or run.age - run.elapsed > _DELAYED_S) and run.elapsed < GRACE_S


def wait_for_hosts(run: AnyRun, error: NoValidHost) -> Parked | None:
    """Return a wait after which to schedule again, if an outage may explain the error; otherwise None."""
    if error.details.get("cell_missing"):
        run.note(_CELL_MISSING, run.elapsed)
        if run.elapsed >= CELL_WAIT_S:
            return None
    is_after_outage = is_in_grace_period(run) or run.elapsed - run.notes.get(_CELL_MISSING, -GRACE_S) < GRACE_S
    waits = (
        error.details.get("cell_missing"),
        error.details.get("heartbeats_missing") and is_after_outage,
        error.details.get("cell_silent") and run.elapsed < _DELAYED_S,
    )
    return Parked((), _RETRY_INTERVAL_S) if any(waits) else None
