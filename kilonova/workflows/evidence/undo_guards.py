"""The `Workflow.before_undo` hooks, which keep a rollback from removing a guest that a user may have worked with."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.compute.api_context import ApiContext
from kilonova.db.queries import servers
from kilonova.workflows.engine.step import AWAITED_HOST, AnyRun, Parked, StopUndo
from kilonova.workflows.evidence import history, removals

KEPT: Final = "kept"
"""The note of a rollback that has stopped: the host with the guest, and its power state, or None if the host is off."""
WAITED: Final = "waited_for_host"
"""The note of a workflow whose guest may have run while its host was silent."""
_POLL_S: Final = 10.0


def wait_for_host(run: AnyRun, host: str) -> Parked:
    """Return the outcome of a step that waits for a silent host, which may run the server's guest."""
    if WAITED not in run.notes:
        run.note(WAITED, True)
    return Parked(((AWAITED_HOST, host),), _POLL_S)


def guard(
    api: ApiContext, run: AnyRun, hosts: Sequence[str], *, may_run: bool = False, is_move: bool = False
) -> Parked | StopUndo | None:
    """Decide whether the next undo may run.

    hosts: those on which the workflow may have created a guest, beginning with that of its current attempt.
    may_run: by the journal, that host may have let the guest run.
    is_move: the source still has the server, so only a running guest on the destination stops the rollback.
    """
    if not hosts or not (may_run or run.epoch > 1):
        return None
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None or server.task_state == "deleting":
        return None
    is_outdated = history.is_restored(run.epoch) or WAITED in run.notes
    evidence = removals.check_undo(api, run.subject, hosts, may_run=may_run, resumed=run.epoch > 1, late=is_outdated)
    if evidence is None or (is_move and not (evidence.silent or evidence.is_on)):
        return None
    if evidence.silent:
        return wait_for_host(run, evidence.host)
    run.note(KEPT, [evidence.host, evidence.guest.power_state if evidence.guest else None])
    return StopUndo()
