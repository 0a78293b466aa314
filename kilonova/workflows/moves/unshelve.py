"""Workflows `unshelve` and `unshelve_on_host`, in the server's cell. After a failure the server is still shelved."""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import replace
from functools import partial

from kilonova.clients.images import ImageNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import shelved_images
from kilonova.compute.servers.migration_setup import Move
from kilonova.compute.servers.shelve import SHELVED_AT, SHELVED_IMAGE
from kilonova.core import clock, states
from kilonova.core.errors import Conflict, Forbidden, Unavailable
from kilonova.core.server import Server
from kilonova.db.queries import build_requests, servers
from kilonova.sql.connection import Connection
from kilonova.workflows import soft_delete
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    AnyRun,
    Failure,
    NoParams,
    NoState,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.moves import finish_on_destination
from kilonova.workflows.moves.connect_destination import CONNECT
from kilonova.workflows.moves.finish_on_destination import ACCELERATORS, PLUG, RUN, SPAWN, SWITCH
from kilonova.workflows.moves.scheduling import SCHEDULE, SETTLE, try_on_each_host
from kilonova.workflows.moves.state import MoveRun, MoveState, get_destination_host
from kilonova.workflows.moves.sync_services import sync_if_lease_lost
from kilonova.workflows.steps import guest_spec
from kilonova.workflows.steps.guest_spec import get_server
from kilonova.workflows.steps.preempt import wait_for_all_others

LOG = logging.getLogger(__name__)


@declare
def unshelve() -> Workflow[Move, MoveState]:
    """Build an offloaded server from the image of its root disk, on a host that the scheduler selects."""
    steps = (
        SETTLE,
        Step("image", check_image, NOTHING, why="No host is claimed for a server that has lost its disk.", tries=TRIES),
        replace(SCHEDULE, why="The undo releases any host that was claimed.", event="schedule_instances"),
        try_on_each_host(
            ACCELERATORS,
            replace(
                CONNECT,
                event="compute_unshelve_instance",
                event_host=get_destination_host,
                notifies=("unshelve.start",),
            ),
            replace(SPAWN, task_state="spawning"),
            PLUG,
        ),
        SWITCH,
        RUN,
        Step(
            "release",
            sync_if_lease_lost(release),
            NOTHING,
            why="The image and the reservations of volumes are not needed any more. The requested zone is pinned.",
            tries=10,
        ),
    )
    return Workflow(
        "unshelve",
        Move,
        MoveState,
        steps,
        "switch",
        on_unshelve_done,
        on_failed,
        on_unshelve_error,
        before_undo=finish_on_destination.guard_undo,
    )


@declare
def unshelve_on_host() -> Workflow[NoParams, NoState]:
    """Start the guest of a shelved server that was not offloaded."""
    steps = (
        Step("settle", wait_for_all_others, NOTHING, why="The guest starts with the volumes that are being attached."),
        Step("start", soft_delete.start, NOTHING, why="The guest still has its disks.", tries=TRIES),
        Step("release", _delete_image, NOTHING, why="The image is deleted only when the guest runs.", tries=10),
    )
    return Workflow("unshelve_on_host", NoParams, NoState, steps, "start", on_start_done, on_failed, on_start_error)


class ShelvedImageMissing(Conflict):
    """The image that holds the root disk of a shelved server has been deleted."""

    code, message = "shelved_image_missing", "The image {image} with the root disk of the shelved server is gone."


def check_image(api: ApiContext, run: AnyRun) -> None:
    """Raise ShelvedImageMissing if the image of the server's root disk no longer exists, and protect it otherwise."""
    image = get_server(api, run).system_metadata.get(SHELVED_IMAGE)
    try:
        if image:
            shelved_images.protect(api.images, image)
    except ImageNotFound:
        raise ShelvedImageMissing(image=image) from None


def delete_image(api: ApiContext, server: Server) -> None:
    """Delete a shelved server's image, if it has one. An image stays that its owner protects, or that is in use."""
    try:
        shelved_images.delete(api.images, server.system_metadata.get(SHELVED_IMAGE))
    except (Conflict, Forbidden) as error:
        LOG.warning("The image of shelved server %s stays: %s", server.uuid, error.text)


def _delete_image(api: ApiContext, run: AnyRun) -> None:
    server = get_server(api, run)
    run.note("image", server.system_metadata.get(SHELVED_IMAGE))  # fails if the image may belong to a later shelve
    delete_image(api, server)


def release(api: ApiContext, run: MoveRun) -> None:
    """Pin the server to the requested zone, and delete its volume reservations and its shelved image."""
    with api.cells.api.write() as connection:
        build_requests.update_spec(connection, run.subject, availability_zone=run.params.zone or None)
    finish_on_destination.disconnect_source(api, run)
    _delete_image(api, run)


def _clear_shelve_metadata(uuid: str, connection: Connection) -> None:
    server = servers.read(connection, uuid)
    if server is not None:
        metadata = {
            key: value for key, value in server.system_metadata.items() if key not in (SHELVED_AT, SHELVED_IMAGE)
        }
        servers.update(connection, uuid, {"system_metadata": metadata})


def on_unshelve_done(api: ApiContext, run: MoveRun) -> Write:
    """Set the server to ACTIVE, and remove the shelving keys from its system metadata."""
    values = finish_on_destination.get_final_state(run) | {"launched_at": clock.utcnow()}
    return finish_on_destination.end_task(api, run, values, partial(_clear_shelve_metadata, run.subject))


def on_unshelve_error(api: ApiContext, run: MoveRun, failure: Failure) -> Write:
    """Finish an unshelve that failed after the server was assigned to its new host in the database.

    If the guest is not running, the server is set to ERROR and keeps its shelved image.
    """
    if failure.step == RUN.name:
        finish_on_destination.try_once(api, run, finish_on_destination.disconnect_source)
        return finish_on_destination.end_task(api, run, finish_on_destination.get_final_state(run, failure))
    finish_on_destination.try_once(api, run, release)
    return on_unshelve_done(api, run)


def on_failed(api: ApiContext, run: AnyRun, _failure: Failure) -> Write:
    """Clear the task_state after a failed unshelve.

    The server stays shelved even if its image is missing, because the image may only be hidden temporarily.
    """
    return finish_on_destination.end_task(api, run, {})


def on_start_done(api: ApiContext, run: AnyRun) -> Write:
    """Set the server to ACTIVE after its guest was started on its existing host."""
    values = {"vm_state": states.ACTIVE, "power_state": states.RUNNING}
    more = (partial(guest_spec.store_connections, run), partial(_clear_shelve_metadata, run.subject))
    return finish_on_destination.end_task(api, run, values, *more)


def on_start_error(api: ApiContext, run: AnyRun, _failure: Failure) -> Write:
    """Set an unshelved server to ACTIVE although deleting its shelved image failed.

    The deletion is tried once more. If that fails too, the image remains.
    """
    with suppress(Unavailable):
        _delete_image(api, run)
    return on_start_done(api, run)
