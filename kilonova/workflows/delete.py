"""Workflow `delete`, in the server's cell: waits for the server's other workflows to end, then deletes it.

No step is undone. After a failure the server is in ERROR with a fault, and can be deleted again.
"""

from __future__ import annotations

from dataclasses import replace

import msgspec

from kilonova.bus.guest_commands import CommandId, Destroy, guest_destroy
from kilonova.cells import group_hosts
from kilonova.compute.accelerators import get_port_profiles, has_devices
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock, states
from kilonova.core.context import Context
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import block_devices, build_requests, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    Done,
    Failure,
    NoParams,
    Outcome,
    Run,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.moves import unshelve
from kilonova.workflows.moves.confirm_resize import DROP_ORIGINAL
from kilonova.workflows.steps import accelerators, agent_commands, disks, guest_spec, ports, share_access
from kilonova.workflows.steps.preempt import wait_for_cancelled


class DeleteState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of workflow `delete`.

    resized: the server's vm_state (resized or error) means that it may have an unconfirmed resize.
    host: the host of the guest, if it was known at the start. Otherwise the note `host` has it.
    """

    resized: bool = False
    host: str | None = None


DeleteRun = Run[NoParams, DeleteState]


@declare
def delete() -> Workflow[NoParams, DeleteState]:
    """Wait for the server's other workflows to end, then destroy the guest and release its resources."""
    return Workflow(
        "delete",
        NoParams,
        DeleteState,
        (
            Step(
                "settle",
                wait_for_cancelled(all_before=True),
                NOTHING,
                why="The workflows that the deletion has cancelled undo their steps first.",
                at_once=find_host_at_once,
            ),
            Step(
                "destroy",
                destroy,
                NOTHING,
                why="The guest uses the resources that are released next. An agent that is down removes it later.",
                tries=TRIES,
                notifies=("shutdown.start",),
            ),
            Step(
                "release",
                release,
                NOTHING,
                why="Ports, volumes, accelerators, the allocation and the host in the server group become available.",
                tries=10,
                notifies=("shutdown.end",),
            ),
            replace(
                DROP_ORIGINAL, at_once=lambda _api, run: None if run.state.resized or run.order.overrides else Done()
            ),
        ),
        last_return="settle",
        on_done=on_done,
        on_error=on_failed,
        on_failed=on_failed,
    )


def _get_host(run: DeleteRun) -> str | None:
    host: str | None = run.notes.get("host", run.state.host)
    return host


def _build_destroy_request(api: ApiContext, run: DeleteRun, ticket: CommandId) -> Destroy:
    return Destroy(ticket, guest_spec.get_stored_disks(api, run))


_destroy_guest = agent_commands.while_agent_up(
    command(guest_destroy, build=_build_destroy_request, host=_get_host),
    _get_host,
    agent_commands.leave_guest,
    wait_if_unserved=False,
)


def _get_server(api: ApiContext, run: DeleteRun) -> Server | None:
    return servers.get(api.cells.database(run.database), run.subject)


def find_host_at_once(api: ApiContext, run: DeleteRun) -> Done[DeleteState] | None:
    """Finish the first step if there is no workflow to wait for, and store the host if its agent is up."""
    if run.order.overrides != ():
        return None
    server = _get_server(api, run)
    agent = api.agent_of(server.host) if server is not None and server.host else None
    return Done(DeleteState(host=server.host) if server and agent and agent.up else None)


def destroy(api: ApiContext, run: DeleteRun) -> Outcome[DeleteState]:
    """Have the agent destroy the guest, unless the server has no host or the agent is down."""
    if _get_host(run) is None:
        server = _get_server(api, run)
        host = server.host if server is not None else None
        if host is None:
            return Done()
        agent = api.agent_of(host)
        if agent is None or not (agent.up or run.epoch > 1):  # after a restart the first heartbeat may be late
            agent_commands.send_once(
                api, run, guest_destroy, _build_destroy_request, host
            )  # it may only be forced down
            return agent_commands.leave_guest(run, host)
        run.note("host", host)
    return _destroy_guest(api, run)


def release(api: ApiContext, run: DeleteRun) -> Done[DeleteState]:
    """Release the server's ports, volumes, shares, accelerators, allocation and server group reservation."""
    database = api.cells.database(run.database)
    server = servers.get(database, run.subject, deleted=True)
    spec = build_requests.get_specs(api.cells.api, [run.subject]).get(run.subject)
    if server is not None:
        _release_ports(api, server, spec)
        unshelve.delete_image(api, server)
        owner = Context(user_id=server.user_id, project_id=server.project_id, overwrite=False)
        disks.release(api, owner, run.subject, block_devices.list_for_server(database, run.subject))
        if has_devices(server) or (spec is not None and get_port_profiles(spec.requested_networks)):
            accelerators.delete_bound(api, run.subject)
    share_access.release(api, database, run.subject)
    api.placement.delete_allocations(run.subject)
    if spec is not None and spec.group is not None:
        group_hosts.release(api.cells.api, [run.subject])
    return Done(DeleteState(resized=server is not None and server.vm_state in (states.RESIZED, states.ERROR)))


def _release_ports(api: ApiContext, server: Server, spec: RequestSpec | None) -> None:
    """Release the ports in the server's network info, and any ports left by a build that could not be undone."""
    requested = spec.requested_networks if spec is not None else ()
    if server.network_info or requested:
        user_ports = [vif["id"] for vif in server.network_info if not vif["ours"]]
        user_ports += [entry["port"] for entry in requested if entry["port"]]
        created_ports = [vif["id"] for vif in server.network_info if vif["ours"]]
        ports.release(
            api,
            server.uuid,
            server.project_id,
            user_ports,
            created_ports,
            building=() if server.launched_at else requested,
        )


def on_done(api: ApiContext, run: DeleteRun) -> Write:
    """Mark the server's row as deleted, and delete its block devices."""
    mapping = build_requests.get_mapping(api.cells.api, run.subject)
    if mapping is not None and not mapping.queued_for_delete:  # the API request has usually done that
        with api.cells.api.write() as connection:
            build_requests.queue_delete(connection, run.subject)

    def write(connection: Connection) -> None:
        before = servers.read_before_change(connection, run.subject)
        block_devices.delete_for_server(connection, run.subject)
        servers.mark_deleted(connection, run.subject, clock.utcnow())
        servers.report_change(connection, before)

    return write


def on_failed(api: ApiContext, run: DeleteRun, failure: Failure) -> Write:
    """Set the server to ERROR, so that it can be deleted again, and count it against quotas again."""
    with api.cells.api.write() as connection:
        build_requests.queue_delete(connection, run.subject, queued=False)

    def write(connection: Connection) -> None:
        servers.update(connection, run.subject, {"vm_state": states.ERROR, "task_state": None})

    return write
