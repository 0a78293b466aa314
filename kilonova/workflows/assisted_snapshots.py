"""Workflow `assisted_snapshot`: creates or deletes a snapshot of an attached file-based volume.

The workflow runs in the server's cell. Its result is reported to the volume service. A failure does not affect the
server.
"""

from __future__ import annotations

import logging

import msgspec

from kilonova.bus.guest_commands import CommandId, VolumeSnapshot, guest_volume_snapshot
from kilonova.compute.api_context import ApiContext
from kilonova.compute.assisted_snapshots import AssistedSnapshot
from kilonova.core.errors import KilonovaError
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    AnyRun,
    CommandFailed,
    Done,
    Failure,
    Outcome,
    Run,
    Step,
    Workflow,
    declare,
)
from kilonova.workflows.steps import agent_commands

LOG = logging.getLogger(__name__)


class SnapshotState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of workflow `assisted_snapshot`.

    failed: the hypervisor could not create or merge the snapshot.
    """

    failed: bool = False


SnapshotRun = Run[AssistedSnapshot, SnapshotState]


@declare
def assisted_snapshot() -> Workflow[AssistedSnapshot, SnapshotState]:
    """Create or merge a snapshot of an attached file-based volume on behalf of the volume service."""
    return Workflow(
        "assisted_snapshot",
        AssistedSnapshot,
        SnapshotState,
        (
            Step("snapshot", snapshot, NOTHING, why="A snapshot that was taken stays: the volume service deletes it."),
            Step("report", report, NOTHING, why="The volume service completes the snapshot then.", tries=TRIES),
        ),
        on_failed=on_failed,
    )


def _get_host(run: AnyRun) -> str | None:
    return run.order.host


def _build_request(_api: ApiContext, run: SnapshotRun, ticket: CommandId) -> VolumeSnapshot:
    params = run.params
    return VolumeSnapshot(ticket, params.volume, params.take, params.merge, params.into)


_COMMAND = agent_commands.while_agent_up(
    command(guest_volume_snapshot, build=_build_request, host=_get_host, seconds=3600), _get_host, agent_commands.fail
)


def snapshot(api: ApiContext, run: SnapshotRun) -> Outcome[SnapshotState]:
    """Have the hypervisor create or merge the snapshot. A failure is stored in the workflow's state."""
    try:
        return _COMMAND(api, run)
    except CommandFailed as error:
        LOG.error("Snapshot %s of volume %s failed: %s", run.params.snapshot, run.params.volume, error.text)
        return Done(SnapshotState(failed=True))


def report(api: ApiContext, run: SnapshotRun) -> None:
    """Report the snapshot's status to the volume service. A rejected report is not retried."""
    _report(api, run, failed=run.state.failed)


def on_failed(api: ApiContext, run: SnapshotRun, _failure: Failure) -> None:
    """Report a failed snapshot after the server was deleted or the volume service was unreachable."""
    _report(api, run, failed=True)


def _report(api: ApiContext, run: SnapshotRun, *, failed: bool) -> None:
    taken = run.params.take is not None
    status = ("error" if taken else "error_deleting") if failed else ("creating" if taken else "deleting")
    try:
        api.volumes.report_snapshot(run.ctx, run.params.snapshot, status)
    except KilonovaError as error:
        if error.status >= 500:
            raise
        LOG.warning("The volume service refused the status of snapshot %s: %s", run.params.snapshot, error.text)
