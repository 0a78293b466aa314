"""Workflows `attach_interface` and `detach_interface`, in the server's cell.

The API request has bound the port already, or marked the interface in the server's row as being detached
(`compute.servers.network.interfaces`).
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import msgspec

from kilonova.bus.guest import Vif
from kilonova.bus.guest_commands import CommandId, DeviceChange, guest_device
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network import network_info, port_allocations, port_binding
from kilonova.compute.servers.network.interfaces import ATTACHMENT_PROFILE_KEY, AttachInterface, DetachInterface
from kilonova.compute.servers.network.port_binding import change_vifs, exclude_vif, is_detaching
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    CommandFailed,
    Done,
    Failure,
    NoState,
    Outcome,
    Run,
    Step,
    StepFunction,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.steps import agent_commands, ports, unreleased_resources
from kilonova.workflows.steps.preempt import wait_for_workflows
from kilonova.workflows.steps.request_guard import require_response

AttachRun = Run[AttachInterface, NoState]
DetachRun = Run[DetachInterface, NoState]
InterfaceRun = AttachRun | DetachRun


@declare
def attach_interface() -> Workflow[AttachInterface, NoState]:
    """Attach a network interface to a guest.

    After a failure the port is deleted, or unbound if the user supplied it.
    """
    return Workflow(
        "attach_interface",
        AttachInterface,
        NoState,
        (
            Step(
                "plug",
                require_response(plug),
                undo_plug,
                why="The request has bound the port. The undo also covers an agent that reports too late.",
            ),
        ),
        on_failed=on_attach_failed,
    )


@declare
def detach_interface() -> Workflow[DetachInterface, NoState]:
    """Detach a network interface from a guest. After a failure the interface stays attached."""
    return Workflow(
        "detach_interface",
        DetachInterface,
        NoState,
        (
            Step(
                "wait",
                wait_for_workflows(lambda run: run.params.after),
                undo_unplug,
                why="The interface may still be on its way to the guest. The undo gives it back, because the guest may "
                "have lost it by now, also by a reboot.",
            ),
            Step(
                "unplug",
                unplug,
                NOTHING,
                why="The guest stops to use the addresses before another server can get them.",
            ),
            Step(
                "release",
                release,
                NOTHING,
                why="The guest has lost the interface. If the network service does not answer, a reconciler does this.",
                tries=10,
            ),
        ),
        last_return="unplug",
        on_done=on_detach_done,
        on_failed=on_detach_failed,
        on_error=on_detach_error,
    )


def _get_host(run: InterfaceRun) -> str | None:
    return run.order.host


def _build_request(run: InterfaceRun, ticket: CommandId, *, attach: bool) -> DeviceChange:
    return DeviceChange(ticket, vif=msgspec.convert(run.params.vif, Vif), attach=attach)


def _build_plug_request(api: ApiContext, run: InterfaceRun, ticket: CommandId) -> DeviceChange:
    network_info.load_floating_ips(api, run.database, run.subject, [run.params.vif])
    return _build_request(run, ticket, attach=True)


_PLUG = agent_commands.while_agent_up(
    command(
        guest_device,
        build=_build_plug_request,
        host=_get_host,
        seconds=600,
    ),
    _get_host,
    agent_commands.fail,
)
_UNPLUG = agent_commands.while_agent_up(
    command(
        guest_device,
        build=lambda _api, run, ticket: _build_request(run, ticket, attach=False),
        host=_get_host,
        seconds=600,
    ),
    _get_host,
    agent_commands.fail,
)


def _try_command(change: StepFunction[Any, NoState], api: ApiContext, run: InterfaceRun) -> Outcome[NoState]:
    """Run a plug or unplug command as an undo, ignoring failures such as a missing guest or unreachable agent."""
    try:
        return change(api, run)
    except CommandFailed:
        return Done()


# -- attach ------------------------------------------------------------------------------------------------------------


def plug(api: ApiContext, run: AttachRun) -> Outcome[NoState]:
    """Plug the interface into the guest. Raises BindingFailed if the port could not be bound."""
    ports.check_bound([run.params.vif])
    return _PLUG(api, run)


def undo_plug(api: ApiContext, run: AttachRun) -> Outcome[NoState]:
    """Unplug the interface, in case the failed attach has reached the guest."""
    return _try_command(_UNPLUG, api, run) if run.order.answered else Done()


def on_attach_failed(api: ApiContext, run: AttachRun, _failure: Failure) -> Write:
    """Release the port after a failed attach, including a port that the API request created but did not record."""
    vif = run.params.vif
    if vif and not vif["ours"]:
        port_allocations.release(api, api.cells.database(run.database), run.subject, vif)
        _unbind(api, run)
    else:
        for port in api.network.list_ports(device_id=run.subject):
            if (port.get("binding:profile") or {}).get(ATTACHMENT_PROFILE_KEY) == run.params.key:
                api.network.delete_port(port["id"])
    return lambda connection: change_vifs(connection, run.subject, lambda vifs: exclude_vif(vifs, vif.get("id")))


def _unbind(api: ApiContext, run: InterfaceRun) -> None:
    for port in api.network.list_ports(id=run.params.vif["id"], device_id=run.subject):
        port_binding.unbind(api, port)


# -- detach ------------------------------------------------------------------------------------------------------------


def _is_reattached(api: ApiContext, run: DetachRun) -> bool:
    """Return whether the user has attached the port again, after its first attachment had failed."""
    server = servers.get(api.cells.database(run.database), run.subject)
    vifs = server.network_info if server is not None else []
    return any(vif["id"] == run.params.vif["id"] and not is_detaching(vif) for vif in vifs)


def unplug(api: ApiContext, run: DetachRun) -> Outcome[NoState]:
    """Unplug the interface from the guest."""
    return Done() if _is_reattached(api, run) else _UNPLUG(api, run)


def undo_unplug(api: ApiContext, run: DetachRun) -> Outcome[NoState]:
    """Plug the interface into the guest again after a failed detach."""
    return Done() if _is_reattached(api, run) else _try_command(_PLUG, api, run)


def release(api: ApiContext, run: DetachRun) -> None:
    """Delete the port if it was created for the server, else unbind it."""
    if _is_reattached(api, run):
        return
    if run.params.vif["ours"]:
        api.network.delete_port(run.params.vif["id"])
    else:
        port_allocations.release(api, api.cells.database(run.database), run.subject, run.params.vif)
        _unbind(api, run)


def on_detach_done(_api: ApiContext, run: DetachRun) -> Write:
    """Remove the interface from the server's row."""
    port = run.params.vif["id"]

    def write(connection: Connection) -> None:
        change_vifs(
            connection, run.subject, lambda vifs: [vif for vif in vifs if vif["id"] != port or not is_detaching(vif)]
        )

    return write


def on_detach_error(api: ApiContext, run: DetachRun, _failure: Failure) -> Write:
    """Finish detaching an interface that is already unplugged, although deleting or unbinding its port failed.

    The port is tried once more. If that fails too, a periodic reconciler releases the port later.
    """
    with suppress(KilonovaError):
        release(api, run)
        return on_detach_done(api, run)

    def write(connection: Connection) -> None:
        on_detach_done(api, run)(connection)
        unreleased_resources.record(connection, run.subject, run.params.vif["id"])

    return write


def on_detach_failed(_api: ApiContext, run: DetachRun, _failure: Failure) -> Write:
    """Clear the interface's "detaching" mark after a failed detach."""
    port = run.params.vif["id"]

    def write(connection: Connection) -> None:
        change_vifs(
            connection,
            run.subject,
            lambda vifs: [
                {key: value for key, value in vif.items() if key != "detaching"} if vif["id"] == port else vif
                for vif in vifs
            ],
        )

    return write
