"""The first steps of a migration, resize or evacuation: record the source, then find and claim a destination."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

import msgspec

from kilonova.bus.calls import Destinations, SelectDestinations, select_destinations
from kilonova.cells import group_hosts
from kilonova.clients.placement import AllocationRefused, ConsumerConflict
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import protection
from kilonova.compute.servers import migration_setup
from kilonova.compute.servers.network.port_binding import Vif, change_vifs, with_resources
from kilonova.core import json
from kilonova.core.pci.ports import get_device
from kilonova.core.pci.requests import to_json
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.group_policy import HostRefused
from kilonova.core.scheduling.port_resources import get_allocated, with_allocation
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.core.server import Server, ServerExtra
from kilonova.core.server_location import Location
from kilonova.db.queries import build_requests, servers, shares
from kilonova.sql.connection import Connection
from kilonova.workflows.create.boot import DuplicateClaim
from kilonova.workflows.create.build import AlternateClaimFailed
from kilonova.workflows.create.group_policy import GroupPolicyViolation
from kilonova.workflows.engine.step import NOTHING, TRIES, Alternates, Done, Outcome, Parked, Step
from kilonova.workflows.moves import allocations
from kilonova.workflows.moves.state import MoveRun, MoveState, MoveStep, get_selection, get_source, update_migration
from kilonova.workflows.moves.sync_services import set_group_hosts, sync_if_lease_lost
from kilonova.workflows.steps import guest_spec, late_heartbeats
from kilonova.workflows.steps.guest_spec import get_server
from kilonova.workflows.steps.preempt import wait_for_all_others
from kilonova.workflows.steps.request_guard import require_response


def settle(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Wait for the server's earlier workflows, then record its current host as the source of the migration."""
    waiting = wait_for_all_others(api, run)
    if isinstance(waiting, Parked):
        return waiting
    database, server = api.cells.database(run.database), get_server(api, run)
    extra = servers.get_extras(database, [run.subject]).get(run.subject, ServerExtra())
    spec = build_requests.get_specs(api.cells.api, [run.subject]).get(run.subject)
    vifs = {vif["id"]: with_resources(api, vif) for vif in server.network_info}
    source = Location(
        msgspec.convert(server.flavor, FlavorSpec),
        server.host,
        server.node,
        server.compute_id,
        server.availability_zone,
        allocations.get_amounts(api.placement.get_allocations(run.subject)) if server.host else {},
        {
            vif["id"]: {"allocation": vif["profile"].get("allocation"), "resources": vif["resources"]}
            for vif in vifs.values()
            if vif["resources"]
        },
        extra.numa_topology,
        extra.pci_requests,
        {vif["id"]: get_device(vif["profile"]) for vif in server.network_info if "pci_request" in vif},
    )
    attached = tuple(share for share in shares.list_for_server(database, run.subject) if share.access_to)
    group = spec.group.uuid if spec is not None and spec.group is not None else None
    state = MoveState(source, guest_spec.get_stored_disks(api, run), attached, group)

    def complete(vif: Vif) -> Vif:
        return vif | {key: vifs.get(vif["id"], vif)[key] for key in ("profile", "resources")}

    def store_resources(connection: Connection) -> None:
        """Store what only Neutron knew, because a rollback needs it after the ports have moved."""
        change_vifs(connection, run.subject, lambda stored: list(map(complete, stored)))

    return Done(state, None if list(vifs.values()) == server.network_info else store_resources)


def schedule(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Transfer the server's allocations to the migration, and claim a destination host. Raises NoValidHost."""
    server, source = get_server(api, run), get_source(run)
    spec = migration_setup.build_request_spec(api, server, run.database, run.params)
    migration_allocations = {run.params.migration: source.allocations} if run.params.migration else {}
    allocations.assign(api, server, migration_allocations | {server.uuid: {}})
    if run.epoch > 1 or run.tries:  # an earlier call may have reserved a host in the group
        set_group_hosts(api, run.state.group, server.uuid, source.host)
    try:
        response = _select_destinations(api, run, server, spec)
    except NoValidHost as error:
        if (wait := late_heartbeats.wait_for_hosts(run, error)) is None:
            raise
        return wait
    except ConsumerConflict as error:
        raise DuplicateClaim(reason=error.text) from error
    return Done(MoveState(selections=response.selections[0], interfaces=spec.requested_networks))


def _select_destinations(api: ApiContext, run: MoveRun, server: Server, spec: RequestSpec) -> Destinations:
    def select(others: Iterable[str]) -> Destinations:
        narrowed = msgspec.structs.replace(spec, ignore_hosts=(*spec.ignore_hosts, *sorted(others)))
        return api.bus.call(select_destinations, SelectDestinations(narrowed, (server.uuid,)), ctx=run.ctx)

    if run.params.keeps_protection and (others := protection.list_unprotecting_hosts(api, run.database, server)):
        with suppress(NoValidHost):
            return select(others)
    return select(())


def unschedule(api: ApiContext, run: MoveRun) -> None:
    """Return the source's allocations to the server, and release the destination."""
    server, source = get_server(api, run), get_source(run)
    migration_allocations: dict[str, Any] = {run.params.migration: {}} if run.params.migration else {}
    allocations.assign(api, server, migration_allocations | {server.uuid: source.allocations})
    set_group_hosts(api, run.state.group, server.uuid, source.host)


def claim(api: ApiContext, run: MoveRun) -> Done[MoveState]:
    """Check a migration's destination host against the server group's policy, and claim it in Placement.

    The claim is skipped if the scheduler has already made it.
    """
    selection, group = get_selection(run), run.state.group
    if run.attempt > 1:
        set_group_hosts(api, group, run.subject, get_source(run).host)
    try:
        if group is not None:
            group_hosts.reserve(api.cells, group, {run.subject: selection.host}, run.params.failed_hosts)
        if run.attempt > 1:
            allocations.assign(api, get_server(api, run), {run.subject: _build_destination(run).allocations})
    except HostRefused as error:
        raise GroupPolicyViolation(policy=error.details["policy"], group=group, explanation=error.text) from error
    except AllocationRefused as error:
        raise AlternateClaimFailed(host=selection.host) from error
    node = hosts.get_node(api, selection.host) if run.params.migration and run.name != "live_migration" else None
    write = update_migration(
        run, dest_compute=selection.host, dest_node=selection.node, dest_host=node.host_ip if node else None
    )
    return Done(MoveState(destination=_build_destination(run)), write)


def _finish_if_claimed(api: ApiContext, run: MoveRun) -> Done[MoveState] | None:
    return claim(api, run) if run.attempt == 1 and run.state.group is None else None


def _build_destination(run: MoveRun) -> Location:
    selection, source, params = get_selection(run), get_source(run), run.params
    request = json.loads(selection.allocation_request)
    interfaces = [with_allocation(entry, request.get("mappings") or {}) for entry in run.state.interfaces]
    devices = to_json(params.pci_requests) if params.pci_requests else None
    return Location(
        params.flavor or source.flavor,
        selection.host,
        selection.node,
        selection.provider_uuid,
        selection.availability_zone,
        allocations.get_amounts(request),
        {
            entry["port"]: {"allocation": entry["allocation"], "resources": get_allocated(entry)}
            for entry in interfaces
            if "allocation" in entry
        },
        pci_requests=devices if params.flavor else source.pci_requests,
    )


SETTLE: Final[MoveStep] = Step(
    "settle",
    require_response(settle),
    NOTHING,
    why="Volumes and interfaces must not come or go during the move. Then it notes where the server is.",
    tries=TRIES,
)
SCHEDULE: Final[MoveStep] = Step(
    "schedule",
    sync_if_lease_lost(schedule),
    sync_if_lease_lost(unschedule),
    why="The migration keeps the room on the source, for the way back. The undo releases any destination.",
    tries=8,
)
_CLAIM: Final[MoveStep] = Step(
    "claim",
    sync_if_lease_lost(claim),
    NOTHING,
    why="Checks the server group again, and claims an alternate in the place of the host that was tried before.",
    tries=TRIES,
    at_once=_finish_if_claimed,
)


def try_on_each_host(*steps: MoveStep) -> Alternates[migration_setup.Move, MoveState]:
    """Return a group of steps that claims a host and runs the given steps, for each host until one succeeds."""
    return Alternates((_CLAIM, *steps), next_candidate=lambda _api, run: run.attempt < len(run.state.selections))
