"""Workflows `shelve` and `offload`, in the server's cell.

A shelved server is off, and an image has the content of its root disk. When it is offloaded, it has no host and no
allocations. Its ports keep their addresses, and its volumes are reserved for it.
"""

from __future__ import annotations

from dataclasses import replace

import msgspec

from kilonova.bus.guest_commands import CommandId, Destroy, Power, guest_destroy, guest_power
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import shelved_images
from kilonova.compute.servers.action_start import start_follow_up
from kilonova.compute.servers.migration_setup import Move
from kilonova.compute.servers.shelve import SHELVED_AT, SHELVED_IMAGE, ShelveParams, build_offload_params
from kilonova.core import clock, states
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    Done,
    Failure,
    Outcome,
    Parked,
    Run,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.engine.step_runner import Cancelled
from kilonova.workflows.moves import finish_on_destination
from kilonova.workflows.moves.connect_destination import CONNECT
from kilonova.workflows.moves.finish_on_destination import SWITCH
from kilonova.workflows.moves.scheduling import SETTLE
from kilonova.workflows.moves.state import MoveRun, MoveState, get_source_host
from kilonova.workflows.moves.sync_services import set_group_hosts, sync_if_lease_lost
from kilonova.workflows.moves.unshelve import check_image
from kilonova.workflows.steps import agent_commands, root_image
from kilonova.workflows.steps.guest_spec import get_server
from kilonova.workflows.steps.preempt import change_unless_overridden, is_overridden, wait_for_all_others


class ShelveState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of workflow `shelve`.

    off: the workflow has powered the guest off.
    """

    off: bool = False


ShelveRun = Run[ShelveParams, ShelveState]


@declare
def shelve() -> Workflow[ShelveParams, ShelveState]:
    """Power a guest off and upload its root disk as an image. After a failure a guest that was running is restarted."""
    steps = (
        Step("settle", wait_for_all_others, NOTHING, why="Volumes and interfaces finish coming or going first."),
        Step(
            "image",
            create_image,
            lambda api, run: shelved_images.delete(api.images, run.params.image),
            why="If the project may have no more images, the guest is not disturbed.",
            tries=TRIES,
        ),
        Step(
            "stop",
            agent_commands.build_command_step(
                guest_power,
                _build_power_off_request,
                _get_host,
                agent_commands.fail,
                done=lambda *_: Done(ShelveState(off=True)),
            ),
            undo_stop,
            why="The image must have all that the guest has written.",
            task_state="shelving_image_pending_upload",
        ),
        Step(
            "upload",
            upload,
            NOTHING,
            why="The image is then protected from deletion. A root disk that is a volume needs no image.",
            task_state="shelving_image_uploading",
            tries=TRIES,
        ),
    )
    return Workflow("shelve", ShelveParams, ShelveState, steps, on_done=on_shelve_done, on_failed=on_shelve_failed)


@declare
def offload() -> Workflow[Move, MoveState]:
    """Remove a shelved server from its host. After a failure it stays shelved on that host."""
    steps = (
        SETTLE,
        Step("image", check_image, NOTHING, why="Without the image, the host has the only root disk.", tries=TRIES),
        replace(CONNECT, why="Ports lose their host. Volumes get an attachment without a host, which reserves them."),
        SWITCH,
        Step(
            "destroy",
            agent_commands.build_command_step(
                guest_destroy, _build_destroy_request, get_source_host, agent_commands.leave_guest
            ),
            NOTHING,
            why="The guest is deleted only when the server cannot go back to it. An agent that is down does it later.",
        ),
        Step("release", sync_if_lease_lost(release), NOTHING, why="The room on the host becomes available.", tries=10),
    )
    return Workflow("offload", Move, MoveState, steps, "switch", on_offload_done, on_offload_failed, on_offload_error)


# -- shelve ----------------------------------------------------------------------------------------------------------


def _get_host(run: ShelveRun) -> str | None:
    return run.order.host


def create_image(api: ApiContext, run: ShelveRun) -> None:
    """Create the image record in the image service, without data."""
    image = run.params.image
    if image is not None:
        root_image.create(api, run, image, f"{get_server(api, run).display_name[:247]}-shelved")


_UPLOAD = root_image.upload(lambda run: run.params.image, lambda api, run: get_server(api, run).project_id)


def upload(api: ApiContext, run: ShelveRun) -> Outcome[ShelveState]:
    """Have the agent upload the root disk, and then protect the image."""
    outcome: Outcome[ShelveState] = _UPLOAD(api, run)
    if run.params.image and not isinstance(outcome, Parked):
        shelved_images.protect(api.images, run.params.image)
    return outcome


def _build_power_off_request(api: ApiContext, run: ShelveRun, ticket: CommandId) -> Power:
    if get_server(api, run).power_state == states.RUNNING:
        return Power(ticket, "shutdown")
    return Power(ticket, "shutdown", timeout=0)  # a guest that is paused cannot shut down by itself


_RUN = agent_commands.build_command_step(
    guest_power, lambda _api, _run, ticket: Power(ticket, "running"), _get_host, agent_commands.leave_guest
)


def undo_stop(api: ApiContext, run: ShelveRun) -> Outcome[ShelveState]:
    """Roll back the power-off of a failed shelve: restart the guest if it was running.

    A paused or suspended guest has lost its memory, so its server is marked as stopped instead.
    """
    if get_server(api, run).power_state == states.RUNNING:
        return _RUN(api, run)
    stopped = {"vm_state": states.STOPPED, "power_state": states.SHUTDOWN}
    return Done(write=change_unless_overridden(api, run, stopped) if run.state.off else None)


def on_shelve_done(api: ApiContext, run: ShelveRun) -> Write:
    """Set the server to SHELVED, and offload it if it boots from a volume or `shelved_offload_time` is 0."""

    def write(connection: Connection) -> None:
        server = None if is_overridden(api, run, connection) else servers.read(connection, run.subject)
        if server is None:
            raise Cancelled  # the undo deletes the image, which no server would refer to
        metadata = server.system_metadata | {SHELVED_AT: clock.utcnow().isoformat(), SHELVED_IMAGE: run.params.image}
        values = {"vm_state": states.SHELVED, "power_state": states.SHUTDOWN, "system_metadata": metadata}
        if run.params.image is None or api.settings.shelved_offload_time == 0:
            start_follow_up(
                connection, api, run.ctx, run.database, server, run.order, "shelveOffload", build_offload_params(server)
            )
            servers.update(connection, run.subject, values)
        else:
            servers.update(connection, run.subject, values | {"task_state": None})

    return write


def on_shelve_failed(api: ApiContext, run: ShelveRun, _failure: Failure) -> Write:
    """Clear the task_state after a failed shelve. The server keeps its vm_state."""
    return change_unless_overridden(api, run, {"task_state": None})


# -- offload ---------------------------------------------------------------------------------------------------------


def _build_destroy_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> Destroy:
    return Destroy(ticket, run.state.source_disks)


def release(api: ApiContext, run: MoveRun) -> None:
    """Release the server's connections, accelerators, allocation and server group reservation on its former host."""
    finish_on_destination.disconnect_source(api, run)
    finish_on_destination.release_source_accelerators(api, run)
    api.placement.delete_allocations(run.subject)
    set_group_hosts(api, run.state.group, run.subject)


def on_offload_done(api: ApiContext, run: MoveRun) -> Write:
    """Set the server to SHELVED_OFFLOADED."""
    return finish_on_destination.end_task(
        api, run, {"vm_state": states.SHELVED_OFFLOADED, "power_state": states.SHUTDOWN}
    )


def on_offload_error(api: ApiContext, run: MoveRun, _failure: Failure) -> Write:
    """Set the server to SHELVED_OFFLOADED although releasing its resources on its former host failed.

    The release is tried once more.
    """
    agent_commands.send_once(api, run, guest_destroy, _build_destroy_request, get_source_host(run))
    finish_on_destination.try_once(api, run, release)
    return on_offload_done(api, run)


def on_offload_failed(api: ApiContext, run: MoveRun, _failure: Failure) -> Write:
    """Clear the task_state after a failed offload. The server stays SHELVED."""
    return finish_on_destination.end_task(api, run, {})
