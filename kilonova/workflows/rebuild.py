"""Workflow `rebuild`, in the server's cell: the guest gets a new root disk on its host.

The server has its old image until the old disk is gone, and the new one from then on. If the host does not accept the
image, or the guest does not start with the new disk, the server is in ERROR, from which it can be rebuilt again.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

import msgspec

from kilonova.bus import guest_commands
from kilonova.bus.calls import DISK_KEPT, GUEST_UNHARMED
from kilonova.bus.guest import GuestSpec, Image
from kilonova.bus.guest_commands import CommandId, Power, guest_power, guest_rebuild
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.rebuild import RebuildParams, get_image_columns
from kilonova.core import clock, states
from kilonova.db.queries import block_devices, build_requests, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    AnyRun,
    AnyStep,
    Done,
    Failure,
    NoState,
    Outcome,
    Run,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.steps import guest_spec, vif_plugging
from kilonova.workflows.steps.guest_spec import get_server
from kilonova.workflows.steps.image_check import ImageRefused, check_host
from kilonova.workflows.steps.preempt import change_unless_overridden, wait_for_cancelled

RebuildRun = Run[RebuildParams, Any]
"""A run of this workflow, or of another one that ends with the same steps."""

GUEST_UNCHANGED_CODES = (GUEST_UNHARMED, "claim_refused")
"""Agent error codes which mean that the guest is unchanged."""


SETTLE: Final[Step[Any, Any]] = Step(
    "settle",
    wait_for_cancelled(starts=lambda run: True),
    NOTHING,
    why="Waits for a workflow that an administrator has cancelled by resetting the server's state.",
)


@declare
def rebuild() -> Workflow[RebuildParams, NoState]:
    """Start a guest with a new root disk on its host."""
    return Workflow(
        "rebuild",
        RebuildParams,
        NoState,
        (
            SETTLE,
            mark_rebuild_start(
                Step(
                    "start",
                    start,
                    NOTHING,
                    why="The host must accept another image before the guest loses its disk for good.",
                    task_state="rebuild_spawning",
                    tries=TRIES,
                )
            ),
            build_finish_step(),
        ),
        last_return="start",
        on_done=on_done,
        on_failed=on_failed,
        on_error=on_failed,
    )


def mark_rebuild_start(step: AnyStep) -> AnyStep:
    """Return `step` with the action event and notifications that mark the start of a rebuild or evacuation."""
    return replace(step, event="compute_rebuild_instance", notifies=("rebuild_scheduled", "rebuild.start"))


def build_finish_step() -> Step[RebuildParams, Any]:
    """Return the last step of every rebuild."""
    return Step(
        "finish",
        finish,
        NOTHING,
        why="The guest runs when its interfaces are plugged. That of a stopped server is off again.",
        tries=TRIES,
        at_once=skip_finish_if_running,
    )


def get_host(run: AnyRun) -> str | None:
    """Return the host of the guest."""
    return run.order.host


def _get_vifs(run: AnyRun) -> list[dict[str, Any]]:
    return guest_spec.get_current_vifs(run)


# -- the guest with its new disk -------------------------------------------------------------------------------------


def start(api: ApiContext, run: RebuildRun) -> Outcome[Any]:
    """Check that the host accepts the image, then have the agent rebuild the guest."""
    if run.params.other_image and not guest_spec.has_refreshed_connections(run):
        check_host(api, run, get_server(api, run), run.params.image)
    return rebuild_guest(api, run)


def rebuild_guest(api: ApiContext, run: RebuildRun) -> Outcome[Any]:
    """Have the agent start the guest with its new root disk, using current port bindings and volume connections."""
    guest_spec.refresh_connections(api, run)
    return _START(api, run)


def _build_rebuild_request(api: ApiContext, run: RebuildRun, ticket: CommandId) -> guest_commands.Rebuild:
    return guest_commands.Rebuild(
        ticket,
        build_guest_spec(api, run),
        guest_spec.get_stored_disks(api, run),
        keep_ephemeral=run.params.preserve_ephemeral,
        paused=run.params.stopped or vif_plugging.should_start_paused(api, _get_vifs(run)),
    )


def build_guest_spec(api: ApiContext, run: RebuildRun) -> GuestSpec:
    """Return the guest's specification with the new image, which is not stored in the server yet."""
    params = run.params
    password = api.passwords.open(params.sealed_password) if params.sealed_password else None
    guest = guest_spec.build_current_guest(api, run, password, verify_image=True)
    server = get_server(api, run)
    server = msgspec.structs.replace(server, **get_image_columns(server, params.image))
    guest = guest_spec.with_root_image(guest, Image(server.image_ref, server.image_properties))
    return msgspec.structs.replace(guest, config_drive=server.config_drive, replaces_disks=True)


def _on_guest_rebuilt(api: ApiContext, run: RebuildRun, result: dict[str, Any]) -> Done[Any]:
    store = store_image(api, run)
    topology = result.get("numa_topology")

    def write(connection: Connection) -> None:
        store(connection)
        if topology:
            servers.set_topology(connection, run.subject, topology)
        guest_spec.store_choices(connection, run.subject, result.get("choices"))

    return Done(write=write)


def store_image(api: ApiContext, run: RebuildRun) -> Write:
    """Store the new image in the request spec now, and return the SQL callback that stores it in the server."""
    image = run.params.image
    with api.cells.api.write() as connection:
        build_requests.update_spec(connection, run.subject, image=image)

    def write(connection: Connection) -> None:
        servers.lock(connection, run.subject)
        server = servers.read(connection, run.subject)
        if server is None:
            return
        servers.update(connection, run.subject, get_image_columns(server, image))
        for device in block_devices.read(connection, run.subject):
            if device.boot_index == 0 and device.destination_type == "local":
                block_devices.update(connection, device.uuid, image_id=image.id)

    return write


_START = command(guest_rebuild, build=_build_rebuild_request, host=get_host, seconds=3600, done=_on_guest_rebuilt)


# -- back to the state before ----------------------------------------------------------------------------------------


def finish(api: ApiContext, run: RebuildRun) -> Outcome[Any]:
    """Let the guest run, or switch it off if its server was stopped."""
    return (_STOP if run.params.stopped else _RUN)(api, run)


def skip_finish_if_running(api: ApiContext, run: RebuildRun) -> Done[Any] | None:
    """Skip the step `finish` if the guest was not started paused."""
    return None if run.params.stopped or vif_plugging.should_start_paused(api, _get_vifs(run)) else Done()


def _build_stop_request(_api: ApiContext, _run: AnyRun, ticket: CommandId) -> Power:
    return Power(ticket, "shutdown", timeout=0)


def _build_run_request(_api: ApiContext, _run: AnyRun, ticket: CommandId) -> Power:
    return Power(ticket, "running")


_STOP = command(guest_power, build=_build_stop_request, host=get_host, seconds=600)
_RUN = vif_plugging.wait_until_plugged(
    _get_vifs, command(guest_power, build=_build_run_request, host=get_host, seconds=3600)
)


def on_done(api: ApiContext, run: RebuildRun) -> Write:
    """Set the server to ACTIVE, or to STOPPED if it was stopped before the rebuild."""
    values: dict[str, Any] = {"vm_state": states.ACTIVE, "power_state": states.RUNNING, "launched_at": clock.utcnow()}
    if run.params.stopped:
        values |= {"vm_state": states.STOPPED, "power_state": states.SHUTDOWN}
    return set_state(api, run, values)


def on_failed(api: ApiContext, run: RebuildRun, failure: Failure) -> Write:
    """Set the server to ERROR after a failed rebuild.

    The server keeps its state if the guest is known to be unchanged, unless the host was unsuitable for the new image.
    """
    untouched = not guest_spec.has_refreshed_connections(run) or (
        failure.step == "start" and failure.code in GUEST_UNCHANGED_CODES
    )
    if untouched and failure.code != ImageRefused.code:
        return set_state(api, run, {})
    set_error = set_state(api, run, {"vm_state": states.ERROR})
    if untouched or failure.code == DISK_KEPT:
        return set_error
    store = store_image(api, run)

    def write(connection: Connection) -> None:
        store(connection)  # even if a later action has overridden the rebuild: the disk has been replaced
        set_error(connection)

    return write


def set_state(api: ApiContext, run: AnyRun, values: dict[str, Any]) -> Write:
    """Return the SQL callback that stores `values` in the server and clears its task_state."""

    def more(connection: Connection) -> None:
        guest_spec.store_connections(run, connection)

    return change_unless_overridden(api, run, {"task_state": None, **values}, more)
