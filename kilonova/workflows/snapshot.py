"""Workflows `snapshot` and `volume_image`, in the server's cell. Neither changes the server's vm_state."""

from __future__ import annotations

import logging
from contextlib import suppress

from kilonova.clients.images import ImageNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.snapshot import SnapshotParams
from kilonova.compute.servers.storage.volume_backed_snapshot import VolumeImageParams, discard, thaw
from kilonova.core.errors import Conflict, Forbidden
from kilonova.db.queries import servers
from kilonova.workflows.admin_password import on_done, on_failed
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    CommandFailed,
    Done,
    NoState,
    Outcome,
    Run,
    Step,
    StepFailed,
    Workflow,
    declare,
)
from kilonova.workflows.steps import root_image
from kilonova.workflows.steps.preempt import change_unless_overridden, wait_for_cancelled
from kilonova.workflows.steps.request_guard import require_response

LOG = logging.getLogger(__name__)

SnapshotRun = Run[SnapshotParams, NoState]


@declare
def snapshot() -> Workflow[SnapshotParams, NoState]:
    """Upload a server's root disk, as a snapshot or a backup, into the image that the API request has created."""
    return Workflow(
        "snapshot",
        SnapshotParams,
        NoState,
        (
            Step(
                "settle",
                require_response(settle),
                delete_unfinished,
                why="Waits for a workflow that a reset of the state has cancelled. The undo deletes the request's "
                "image unless it is active: its user may have deleted the server on seeing that.",
            ),
            Step(
                "upload",
                upload,
                NOTHING,
                why="Users stop a snapshot by deleting its image, which is no failure.",
                tries=TRIES,
            ),
            Step(
                "rotate",
                rotate,
                NOTHING,
                why="Old backups are deleted only when the new one is complete.",
                tries=TRIES,
                at_once=lambda api, run: Done() if run.params.rotation is None else None,
            ),
        ),
        last_return="upload",
        on_done=on_done,
        on_failed=on_failed,
    )


@declare
def volume_image() -> Workflow[VolumeImageParams, NoState]:
    """Record the result of a request to snapshot a volume-backed server, and clean up after a failure."""
    return Workflow(
        "volume_image",
        VolumeImageParams,
        NoState,
        (
            Step(
                "record",
                require_response(record),
                clean_up,
                why="The request has done the work. Unless it has succeeded, the undo thaws the guest, and deletes "
                "the image and the snapshots.",
            ),
        ),
    )


_OTHERS_END = wait_for_cancelled()
_UPLOAD = root_image.upload(lambda run: run.params.image, lambda _api, run: run.params.owner)


def settle(api: ApiContext, run: SnapshotRun) -> Outcome[NoState]:
    """Wait for the workflows that this snapshot cancelled to end, then set the task_state to image_uploading."""
    outcome = _OTHERS_END(api, run)
    if isinstance(outcome, Done):
        return Done(write=change_unless_overridden(api, run, {"task_state": "image_uploading"}))
    return outcome


def delete_unfinished(api: ApiContext, run: SnapshotRun) -> None:
    """Delete the image, unless it is already active or the user has protected it."""
    with suppress(ImageNotFound, Forbidden):
        if api.images.show(run.params.image)["status"] != "active":
            root_image.delete(api, run.params.image)


def upload(api: ApiContext, run: SnapshotRun) -> Outcome[NoState]:
    """Have the agent upload the root disk."""
    try:
        return _UPLOAD(api, run)
    except CommandFailed as error:
        # If the image can still be deleted, its user has not done that: the agent was denied access to it.
        if error.error_code != ImageNotFound.code or api.images.delete(run.params.image):
            raise
    LOG.warning("Image %s was deleted during the snapshot of server %s", run.params.image, run.subject)
    return Done()


def rotate(api: ApiContext, run: SnapshotRun) -> None:
    """Delete all but the newest `rotation` backups of the server.

    Only images of the owner's project count, because any project can give an image the same properties.
    """
    params = run.params
    if params.rotation is None:
        return
    filters = {"owner": params.owner, "status": "active", "image_type": "backup", "instance_uuid": run.subject}
    images = api.images.list_images(**filters, sort_key="created_at", sort_dir="desc")
    backups = [candidate["id"] for candidate in images if candidate.get("backup_type") == params.backup_type]
    for image in backups[params.rotation :]:
        try:
            root_image.delete(api, image)
        except (Conflict, Forbidden) as error:
            LOG.warning("The old backup %s of server %s stays: %s", image, run.subject, error.text)


def record(_api: ApiContext, run: Run[VolumeImageParams, NoState]) -> None:
    """Fail the workflow if the API request's snapshot of a volume-backed server has failed."""
    if run.params.error:
        raise StepFailed(run.params.error)


def clean_up(api: ApiContext, run: Run[VolumeImageParams, NoState]) -> None:
    """Thaw the guest, and delete the image and the volume snapshots, if the API request has failed or died."""
    if run.order.answered and not run.params.error:
        return
    server = servers.get(api.cells.database(run.database), run.subject)
    try:
        if server is not None and run.params.quiesce and server.task_state != "deleting":
            thaw(api, run.ctx, server)
    finally:
        discard(api, run.params)
