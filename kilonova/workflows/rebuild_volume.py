"""Workflow `rebuild_volume`, in the server's cell: rebuilds a volume-backed server by reimaging its root volume.

The volume service can only reimage a volume that is reserved and connected to no host. So the guest is powered off, and
a new attachment without a host reserves the volume. After a failure the volume is attached as before, and the server is
in ERROR. A hard reboot then starts the guest from the volume's current content.
"""

from __future__ import annotations

from typing import Any, Final

from kilonova.clients.volumes import VolumeNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.images import GIB
from kilonova.compute.servers.rebuild import RebuildParams
from kilonova.core import states
from kilonova.core.errors import KilonovaError
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    AnyRun,
    Done,
    Failure,
    NoState,
    Outcome,
    Parked,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.rebuild import (
    GUEST_UNCHANGED_CODES,
    SETTLE,
    RebuildRun,
    build_finish_step,
    get_host,
    mark_rebuild_start,
    on_done,
    rebuild_guest,
    set_state,
    store_image,
)
from kilonova.workflows.steps import agent_commands, disks, reattachment, user_token
from kilonova.workflows.steps.guest_spec import get_server
from kilonova.workflows.steps.image_check import ImageRefused, check_host

_EVENT: Final = "volume-reimaged"
_POLL_S: Final = 30.0  # interval for asking the volume service, in case an event was lost
_STARTED_NOTE: Final = "reimage"  # note
_MAX_REIMAGE_WAIT_S: Final = 3600.0  # how long an undo waits for a reimage that has timed out


@declare
def rebuild_volume() -> Workflow[RebuildParams, NoState]:
    """Have the volume service reimage a server's root volume, and restart the guest from it."""
    return Workflow(
        "rebuild_volume",
        RebuildParams,
        NoState,
        (
            SETTLE,
            Step(
                "check",
                check,
                NOTHING,
                why="The host must accept the image before anything is changed.",
                tries=TRIES,
            ),
            mark_rebuild_start(
                Step(
                    "release",
                    reattachment.build_release_step(_get_root_device, get_host),
                    NOTHING,
                    why="The guest writes its last data, and the host disconnects the volume until a hard reboot.",
                    task_state="rebuild_block_device_mapping",
                )
            ),
            Step(
                "reserve",
                reserve,
                attach_when_idle,
                why="Nobody else may take the volume. The undo connects it again once the volume service is done.",
                tries=TRIES,
            ),
            Step(
                "reimage",
                reimage,
                NOTHING,
                why="From here on the old content is gone, and the server has the new image.",
                tries=TRIES,
            ),
            Step(
                "connect",
                agent_commands.retry_while_unreachable(connect, get_host),
                NOTHING,
                why="The guest starts with the volume's new connection.",
                tries=TRIES,
            ),
            Step(
                "start",
                rebuild_guest,
                NOTHING,
                why="As in the rebuild of a server with a local root disk.",
                task_state="rebuild_spawning",
                tries=TRIES,
            ),
            build_finish_step(),
        ),
        last_return="reimage",
        on_done=on_done,
        on_failed=on_failed,
        on_error=on_error,
    )


class VolumeReimageFailed(KilonovaError):
    """The volume service could not replace the content of the volume, or not in time."""

    status, code, message = 500, "volume_not_reimaged", "Volume {volume} did not get the image {image}: {reason}"


def _get_root_device(api: ApiContext, run: AnyRun) -> BlockDevice:
    devices = block_devices.list_for_server(api.cells.database(run.database), run.subject)
    return next(device for device in devices if device.boot_index == 0)


def check(api: ApiContext, run: RebuildRun) -> None:
    """Raise ImageRefused if the server's host must not run the image."""
    if run.params.other_image:
        check_host(api, run, get_server(api, run), run.params.image)


# -- the volume gets the image ---------------------------------------------------------------------------------------


def reserve(api: ApiContext, run: RebuildRun) -> Done[NoState]:
    """Replace the root volume's attachment with a new attachment that has no host."""
    root = _get_root_device(api, run)
    volume, old = root.volume_id or "", root.attachment_id or ""
    others = [candidate for candidate in reattachment.list_attachment_ids(api, run, volume) if candidate != old]
    new = others[0] if others else reattachment.create_blank(api, run, volume)
    api.volumes.delete_attachment(run.ctx, old)
    return Done(write=lambda connection: block_devices.update(connection, root.uuid, attachment_id=new))


def reimage(api: ApiContext, run: RebuildRun) -> Outcome[NoState]:
    """Have the volume service reimage the root volume, and wait for the volume-reimaged event.

    The workflow stores a flag once reimaging has begun. The volume's image metadata cannot show that, because a rebuild
    may use the same image. If the flag is missing, the reimage request is repeated, which is harmless while the guest
    is off.
    """
    image, volume = run.params.image, _get_root_device(api, run).volume_id or ""
    details, event = api.volumes.show(run.ctx, volume), run.event(_EVENT, volume)
    status = details["status"]
    if status == "error" or (event is not None and event.payload.get("status") == "failed"):
        raise VolumeReimageFailed(volume=volume, image=image.id, reason="the volume service reports an error")
    begun = _STARTED_NOTE in run.notes
    if _has_image(details, run) and (event is not None or (begun and status != "downloading")):
        return Done(write=store_image(api, run))
    limit = api.settings.reimage_timeout_per_gb * max(1, -(-image.size // GIB))
    if run.elapsed >= limit:
        raise VolumeReimageFailed(volume=volume, image=image.id, reason=f"it has not within {limit} seconds")
    if status != "downloading":
        with user_token.as_user(api, run) as user:  # the volume service reads the image and its keys as the caller
            api.volumes.reimage(user, volume, image.id or "")
    if not begun:
        run.note(_STARTED_NOTE, True)
    return Parked([(_EVENT, volume)], min(limit - run.elapsed, _POLL_S))


def _has_image(volume: dict[str, Any], run: RebuildRun) -> bool:
    """Return whether the volume's image metadata names the image of this rebuild."""
    return bool((volume.get("volume_image_metadata") or {}).get("image_id") == run.params.image.id)


# -- the guest gets it back ------------------------------------------------------------------------------------------


def connect(api: ApiContext, run: AnyRun) -> Done[Any]:
    """Connect the volume to the server's host."""
    server, root = get_server(api, run), _get_root_device(api, run)
    attachment = disks.connect(api, run.ctx, server, root.attachment_id or "", root.device_name)
    return reattachment.complete(api, run, root, attachment)


def attach_when_idle(api: ApiContext, run: AnyRun) -> Outcome[Any]:
    """Reattach the root volume once the volume service has finished reimaging it.

    A reimage that timed out may still be running, and would overwrite the volume's status when it ends.
    """
    if servers.get(api.cells.database(run.database), run.subject) is None:
        return Done()
    volume = _get_root_device(api, run).volume_id or ""
    try:
        status = api.volumes.show(None, volume)["status"]
    except VolumeNotFound:  # a reconciler reports it
        return Done()
    if status == "downloading" and run.elapsed < _MAX_REIMAGE_WAIT_S:
        return Parked((), min(_POLL_S, 0.05 + run.elapsed / 2))
    if status in ("downloading", "error"):
        return Done()  # it stays reserved, and a reconciler connects it when it is usable
    return reattachment.reattach(api, run, _get_root_device)


# -- after a failure -------------------------------------------------------------------------------------------------


def on_failed(api: ApiContext, run: RebuildRun, failure: Failure) -> Write:
    """Set a volume-backed server to ERROR after a failed rebuild.

    The server keeps its state if the guest is known to be unchanged, unless the host was unsuitable for the new image.
    """
    untouched = failure.step in ("settle", "check") or (
        failure.step == "release" and failure.code in GUEST_UNCHANGED_CODES
    )
    if untouched and failure.code != ImageRefused.code:
        return set_state(api, run, {})
    set_error = set_state(api, run, {"vm_state": states.ERROR})
    if failure.step != "reimage" or not _has_image(
        api.volumes.show(run.ctx, _get_root_device(api, run).volume_id or ""), run
    ):
        return set_error
    store = store_image(api, run)

    def write(connection: Connection) -> None:
        store(connection)
        set_error(connection)

    return write


def on_error(api: ApiContext, run: RebuildRun, _failure: Failure) -> Write:
    """Reattach the root volume and set the server to ERROR, after a failure that followed the reimage."""
    attached = reattachment.reattach(api, run, _get_root_device).write
    set_error = set_state(api, run, {"vm_state": states.ERROR})

    def write(connection: Connection) -> None:
        set_error(connection)
        if attached is not None:
            attached(connection)

    return write
