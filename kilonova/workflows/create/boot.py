"""Workflow `boot`, in the API database: schedules the servers of one request and hands each over to its cell.

The hand-over writes to two databases, in a fixed order:

1. In the cell: insert the server and its workflow `build`, marked as not yet runnable (on hold).

2. In the API database: delete the build request and set the cell in the instance mapping.

3. In the cell: allow the workflow `build` to start.

A build request that is missing in part 2 was deleted by the user, so part 1 is undone and the allocation deleted. A
server without a host goes to cell0 in the same way, in ERROR with a fault. Each part is idempotent, so the step can be
repeated after a crash.

If the API database was restored from an earlier moment than the cells, a server may be in a cell although its build
request still exists. Such a server is not scheduled again, but mapped to the cell that it is in.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import msgspec

from kilonova.bus.calls import SelectDestinations, select_destinations
from kilonova.bus.notification_payloads import ErrorFault
from kilonova.cells import group_hosts
from kilonova.cells.cell_databases import CELL0
from kilonova.clients.placement import ConsumerConflict
from kilonova.compute.accelerators import get_port_profiles, get_profile_name
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import get_host_zone
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.notifications import server_changes
from kilonova.compute.servers.actions import CREATE
from kilonova.compute.servers.create import BootParams
from kilonova.compute.servers.storage import block_device_volumes, boot_volumes
from kilonova.core import clock, ids, states, tracing
from kilonova.core.context import Context
from kilonova.core.errors import Unavailable
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import GroupSpec, RequestSpec, Selection
from kilonova.core.server import Server
from kilonova.db.queries import actions, block_devices, servers
from kilonova.db.queries import build_requests as request_queries
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import ActionRecord, NewWorkflow
from kilonova.sql.connection import Connection
from kilonova.workflows import failure_notifications
from kilonova.workflows.create.build_parameters import WITH_ACCELERATORS, Build
from kilonova.workflows.engine.step import NOTHING, Done, Outcome, Run, Step, Workflow, declare
from kilonova.workflows.steps import late_heartbeats
from kilonova.workflows.steps.request_guard import RequestLost

LOG = logging.getLogger(__name__)

_OLD_REQUEST_AGE_S: Final = 30.0
"""Build requests older than this many seconds may come from a restored backup, so they are looked up in the cells."""


class DuplicateClaim(Unavailable):
    """A server has two Placement claims, because a stalled scheduler also completed an earlier try of its boot.

    The next try releases both claims.
    """

    code, message = "claimed_twice", "An earlier request has claimed a host for the same server: {reason}"


class BootState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of workflow `boot`.

    selections: the selected hosts by server uuid, the claimed host first, then the alternates.
    fault: the reason why scheduling failed.
    """

    selections: dict[str, tuple[Selection, ...]] = {}
    fault: dict[str, Any] | None = None


BootRun = Run[BootParams, BootState]


@declare
def boot() -> Workflow[BootParams, BootState]:
    """Schedule the servers of one request, and hand each server over to the cell of its host."""
    return Workflow(
        "boot",
        BootParams,
        BootState,
        (
            Step(
                "schedule",
                schedule,
                NOTHING,
                why="All servers of the request get a host, or none does. Eight tries bridge 90 s without a scheduler.",
                tries=8,
            ),
            Step(
                "hand_over",
                hand_over,
                NOTHING,
                why="The row moves to the host's cell, or to cell0 when there is no host. A deletion meanwhile wins.",
                tries=5,
            ),
        ),
        on_failed=on_failed,
    )


def schedule(api: ApiContext, run: BootRun) -> Outcome[BootState]:
    """Have the scheduler select and claim hosts for all servers or for none.

    A request that already failed, with `fault` in the parameters or while it reserved volumes, is not scheduled.
    """
    uuids = run.params.servers
    if run.params.fault is not None:
        return Done(BootState(fault=run.params.fault))
    if not run.order.answered:
        return Done(BootState(fault={"code": 500, "text": RequestLost().text}))
    run.on_lease_lost(lambda: _release_unused_claims(api, uuids), at_end=True)
    pending, specs = request_queries.get_with_specs(api.cells.api, uuids)
    placed = _find_in_cells(api, pending, is_resumed=_is_resumed(run))
    if run.epoch > 1 or run.tries:  # an earlier call may have claimed hosts without storing them
        _release_unused_claims(api, [uuid for uuid in uuids if uuid not in placed])
    unplaced = [uuid for uuid in uuids if uuid in pending and uuid not in placed]
    if not unplaced:
        return Done(BootState(placed))
    spec = specs[unplaced[0]]
    if spec.group is not None:
        spec = msgspec.structs.replace(spec, group=_add_member_hosts(api, spec.group))
    request = SelectDestinations(msgspec.structs.replace(spec, num_instances=len(unplaced)), tuple(unplaced))
    started_at = clock.monotonic()
    try:
        response = api.bus.call(select_destinations, request, ctx=run.ctx)
    except NoValidHost as error:
        if (wait := late_heartbeats.wait_for_hosts(run, error)) is not None:
            return wait
        tracing.record_error(error)  # the step itself succeeds, so that the next one stores the servers in cell0
        LOG.error("Failed to schedule instances %s: %s", ", ".join(unplaced), error.text)
        details = str(error.details.get("explanation", ""))
        return Done(BootState(placed, fault={"code": 500, "error": error.code, "text": error.text, "details": details}))
    except ConsumerConflict as error:
        raise DuplicateClaim(reason=error.text) from error
    LOG.debug("Took %.2f seconds to select hosts for %d instances", clock.monotonic() - started_at, len(unplaced))
    for uuid, (first, *alternates) in zip(unplaced, response.selections, strict=True):
        LOG.debug(
            "[instance: %s] Selected host: %s; Selected node: %s; Alternates: %s",
            uuid,
            first.host,
            first.node,
            [(row.host, row.node) for row in alternates],
        )
    return Done(BootState(placed | dict(zip(unplaced, response.selections, strict=True))))


def _is_resumed(run: BootRun) -> bool:
    """Return whether the workflow may come from a restored backup."""
    return run.epoch > 1 or run.age > _OLD_REQUEST_AGE_S


def _find_in_cells(
    api: ApiContext, pending: Mapping[str, request_queries.BuildRequest], *, is_resumed: bool
) -> dict[str, tuple[Selection, ...]]:
    """Return the hosts of the `pending` servers that already exist in a cell, even as deleted servers.

    Normally a server with a build request is in no cell, but a restored API database can break this rule. Only the
    servers of a resumed workflow are looked up.
    """
    old = list(pending) if is_resumed else []
    placed: dict[str, tuple[Selection, ...]] = {}
    for cell in api.cells.list_all() if old else ():
        for server in servers.get_many(cell.database, old):
            host, node, provider = server.host or "", server.node or "", server.compute_id or ""
            placed[server.uuid] = (Selection(host, node, provider, cell.uuid, allocation_request=""),)
    return placed


def _release_claims(api: ApiContext, uuids: Collection[str]) -> None:
    """Delete the servers' Placement allocations and their host reservations in server groups."""
    for uuid in uuids:
        api.placement.delete_allocations(uuid)
    group_hosts.release(api.cells.api, uuids)


def _add_member_hosts(api: ApiContext, group: GroupSpec) -> GroupSpec:
    """Return the server group with the hosts of its members filled in."""
    hosts = {host for _, host in group_hosts.list_member_hosts(api.cells, group.uuid)}
    return msgspec.structs.replace(group, hosts=tuple(sorted(hosts)))


def hand_over(api: ApiContext, run: BootRun) -> Done[BootState]:
    """Move every server to its host's cell, or to cell0 when it has no host. Servers deleted meanwhile are removed."""
    selections, fault = run.state.selections, run.state.fault
    pending, specs = request_queries.get_with_specs(api.cells.api, run.params.servers)
    by_cell: dict[str, list[request_queries.BuildRequest]] = {}
    for uuid, request in pending.items():
        if uuid in selections or fault is not None:
            by_cell.setdefault(_get_cell(selections.get(uuid)), []).append(request)
    for request in by_cell.get(CELL0, ()):
        boot_volumes.release_volumes(api, run.ctx, request.server, request.devices, unless_used=_is_resumed(run))
    for cell, build_requests in by_cell.items():
        _insert_servers(api, run, cell, build_requests, selections, specs, fault)
    mapped = _map_to_cells(api, run, selections)
    _remove_unmapped(api, run, selections, mapped)
    _release_claims(api, set(selections) - mapped)
    _release_builds(api, run, {uuid: _get_cell(selections[uuid]) for uuid in selections if uuid in mapped})
    return Done()


def _get_cell(selections: tuple[Selection, ...] | None) -> str:
    return selections[0].cell_uuid if selections else CELL0


def get_build_id(run_id: str, server: str) -> str:
    """Return the id of a server's `build` workflow. It is deterministic, so retries insert no duplicate."""
    return ids.derived_uuid(run_id, server)


def _insert_servers(
    api: ApiContext,
    run: BootRun,
    cell: str,
    build_requests: list[request_queries.BuildRequest],
    selections: Mapping[str, tuple[Selection, ...]],
    specs: dict[str, RequestSpec],
    fault: dict[str, Any] | None,
) -> None:
    """Insert servers with their workflows `build` into a cell, or in ERROR when they have no host."""
    database, tables = api.database(cell)
    sealed = _get_sealed_password(api, run)
    zones = {
        request.server.uuid: get_host_zone(api, selections[request.server.uuid][0].host)
        for request in build_requests
        if request.server.uuid in selections
    }

    def insert(connection: Connection, *, may_exist: bool) -> None:
        for request in build_requests:
            uuid = request.server.uuid
            if may_exist and servers.read(connection, uuid, deleted=True) is not None:
                continue
            if uuid not in selections:
                _insert_failed(api, connection, run.ctx, request, fault or {})
                continue
            first = selections[uuid][0]
            server = msgspec.structs.replace(
                request.server,
                host=first.host,
                node=first.node,
                launched_on=first.host,
                compute_id=first.provider_uuid,
                availability_zone=zones[uuid],
                created_at=request.server.created_at,
            )
            servers.insert(connection, server, request.extra, request.tags)
            block_devices.insert(connection, uuid, request.devices)
            server_changes.send_update(api, connection, server, server, source="conductor")
            actions.start(connection, uuid, "create", run.ctx, first=True)
            volumes = bool(block_device_volumes.select_volume_devices(request.devices))
            row = _create_build_workflow(run, server, specs[uuid], selections[uuid], sealed, has_volumes=volumes)
            journal.insert(connection, tables, row, held=True)

    try:
        with database.write() as connection:
            insert(connection, may_exist=run.epoch > 1 or run.tries > 0)
    except Exception as error:
        if not servers.is_duplicate(error):
            raise
        # A conductor that has lost the workflow without knowing it has inserted some of them: insert the others.
        with database.write() as connection:
            insert(connection, may_exist=True)


def _create_build_workflow(
    run: BootRun,
    server: Server,
    spec: RequestSpec,
    selections: tuple[Selection, ...],
    sealed: str | None,
    *,
    has_volumes: bool,
) -> NewWorkflow:
    """Return the workflow that builds a server on its selected hosts."""
    profile, port_profiles = get_profile_name(spec.flavor.extra_specs), get_port_profiles(spec.requested_networks)
    params = Build(
        selections,
        interfaces=spec.requested_networks,
        groups=spec.security_groups,
        sealed_password=sealed,
        group=None if spec.group is None else spec.group.uuid,
        device_profile=profile or "",
        port_profiles=port_profiles,
        project_id=server.project_id if profile or port_profiles else "",
        has_volumes=has_volumes,
    )
    order = ActionRecord(
        CREATE.name, CREATE.action, CREATE.event, selections[0].host, sealed_token=run.order.sealed_token
    )
    return NewWorkflow(
        id=get_build_id(run.id, server.uuid),
        name=WITH_ACCELERATORS if profile or port_profiles else "build",
        subject=server.uuid,
        params=params,
        context=run.ctx.to_message(),
        order=order,
    )


def _get_sealed_password(api: ApiContext, run: BootRun) -> str | None:
    """Return the encrypted administrator password for the guests.

    A password that release 0.1.0 journaled in plain text is encrypted here.
    """
    plain = run.params.password
    if plain and api.passwords:
        return api.passwords.seal(plain)
    return run.params.sealed_password


def _insert_failed(
    api: ApiContext, connection: Connection, ctx: Context, request: request_queries.BuildRequest, fault: dict[str, Any]
) -> None:
    """Insert a server without a host, in ERROR, with a fault and a failed action."""
    server = msgspec.structs.replace(request.server, vm_state=states.ERROR, task_state=None)
    servers.insert(connection, server, request.extra, request.tags)
    block_devices.insert(connection, server.uuid, request.devices)
    actions.start(connection, server.uuid, "create", ctx)
    event = "conductor_schedule_and_build_instances"
    actions.open_event(connection, server.uuid, "create", ctx.request_id, event, api.settings.host)
    text, details = str(fault.get("text", "")), str(fault.get("details", ""))
    action = actions.close_events(
        connection,
        server.uuid,
        "create",
        ctx.request_id,
        traceback="\n".join(filter(None, (text, details))),
        details=text[:255],
    )
    if action is not None:
        actions.close(connection, action, failed=True)
    status = int(fault.get("code", 500))
    servers.add_fault(connection, server.uuid, status, text, details, None)
    server_changes.send_update(api, connection, request.server, server)
    reason = ErrorFault("schedule", str(fault.get("error", "build_failed")), text, status, details)
    failure_notifications.send_task_error(api, connection, ctx, "build_instances", server, reason)


def _map_to_cells(api: ApiContext, run: BootRun, selections: Mapping[str, tuple[Selection, ...]]) -> set[str]:
    """Write each server's selected cell into its instance mapping, and delete its build request.

    Returns the servers that are now mapped to their selected cell. A server is missing from the result if it was
    deleted, or if another conductor mapped it to a different cell.
    """
    cells = {uuid: _get_cell(selections.get(uuid)) for uuid in run.params.servers}
    mapped: set[str] = set()
    with api.cells.api.write() as connection:
        for uuid, cell in cells.items():
            if request_queries.delete_request(connection, uuid) and request_queries.set_cell(connection, uuid, cell):
                mapped.add(uuid)
                if cell == CELL0:
                    connection.announce(uuid)
        if others := [uuid for uuid in cells if uuid not in mapped]:  # an earlier try may have mapped them
            mappings = request_queries.get_mappings(connection, others)
            mapped.update(uuid for uuid, mapping in mappings.items() if mapping.cell_uuid == cells[uuid])
    return mapped


def _remove_unmapped(
    api: ApiContext, run: BootRun, selections: Mapping[str, tuple[Selection, ...]], mapped: set[str]
) -> None:
    """Delete each server's rows from its selected cell if its instance mapping does not name that cell."""
    for uuid in run.params.servers:
        if uuid not in mapped:
            _remove_from_cell(api, run, _get_cell(selections.get(uuid)), uuid)


def _remove_from_cell(api: ApiContext, run: BootRun, cell: str, uuid: str) -> None:
    database, tables = api.database(cell)
    with database.write() as connection:
        journal.discard(connection, tables, get_build_id(run.id, uuid))
        if not servers.mark_deleted(connection, uuid, clock.utcnow()):
            return
        block_devices.delete_for_server(connection, uuid)
        text = "The server was not handed over to this cell."
        action = actions.close_events(connection, uuid, "create", run.ctx.request_id, traceback=text, details=text)
        if action is not None:
            actions.close(connection, action, failed=True)


def _release_builds(api: ApiContext, run: BootRun, cells: dict[str, str]) -> None:
    """Start the servers' `build` workflows, which were held back until the servers were mapped to their cells.

    cells: the cell uuid by server uuid.
    """
    for cell in sorted(set(cells.values())):
        database, tables = api.database(cell)
        held = [get_build_id(run.id, uuid) for uuid in cells if cells[uuid] == cell]
        with database.write() as connection:
            released = [workflow for workflow in held if journal.release(connection, tables, workflow)]
        for workflow in released:
            # The builds of a batch are distributed among all conductors.
            if len(released) > 1 or not run.wake_here(cell, workflow):
                wake(api, cell, workflow, run.ctx)


def on_failed(api: ApiContext, run: BootRun, failure: Any) -> None:
    """Put a failed boot's servers that have no cell yet into cell0 in ERROR, and release their claims.

    Servers that are already mapped to a cell continue to build.
    """
    fault = {"code": 500, "error": failure.code, "text": failure.text}
    uuids = run.params.servers
    LOG.error("Failed to schedule instances %s: %s", ", ".join(uuids), failure.text)
    pending = request_queries.get_many(api.cells.api, uuids)
    selections = run.state.selections
    if pending:
        _insert_servers(api, run, CELL0, list(pending.values()), {}, {}, fault)
    # This commit decides where each server is, also if a conductor that has lost the workflow still runs its hand-over.
    in_cell0 = _map_to_cells(api, run, {})
    _remove_unmapped(api, run, {}, in_cell0)
    for server in servers.get_many(api.cells.database(CELL0), sorted(in_cell0)):
        boot_volumes.release_volumes(
            api,
            run.ctx,
            server,
            block_devices.list_for_server(api.cells.database(CELL0), server.uuid),
            unless_used=_is_resumed(run),
        )
    for uuid in in_cell0 & set(selections):
        _remove_from_cell(api, run, _get_cell(selections[uuid]), uuid)
    _release_builds(api, run, _get_mapped_cells(api, uuids))
    _release_unused_claims(api, uuids)


def _get_mapped_cells(api: ApiContext, uuids: Sequence[str]) -> dict[str, str]:
    """Return the cell uuid by server uuid, for the servers that are mapped to a cell other than cell0."""
    with api.cells.api.read() as connection:
        mappings = request_queries.get_mappings(connection, uuids)
    return {uuid: row.cell_uuid for uuid, row in mappings.items() if row.cell_uuid and row.cell_uuid != CELL0}


def _release_unused_claims(api: ApiContext, uuids: Sequence[str]) -> None:
    """Release the Placement claims of servers that are not mapped to any cell, or are in cell0."""
    cells = _get_mapped_cells(api, uuids)
    _release_claims(api, [uuid for uuid in uuids if uuid not in cells])
