"""The migration steps that start the guest on the destination and assign the server to that host.

The guest starts paused. It is unpaused only after the step `switch` has written the new host to the database. So a
server never has two running guests, even if a destination becomes unreachable and the next one is tried.
"""

from __future__ import annotations

import logging
from typing import Any, Final

import msgspec

from kilonova.bus.guest import Disk, GuestSpec, Image
from kilonova.bus.guest_commands import CommandId, Destroy, Power, Spawn, guest_destroy, guest_power, guest_spawn
from kilonova.compute import hosts
from kilonova.compute.accelerators import get_profile_name
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import unconfirmed_resize
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.core import json, states
from kilonova.core.errors import KilonovaError
from kilonova.core.pci.placement import get_providers
from kilonova.core.server import ServerExtra
from kilonova.db.queries import block_devices, console_tokens, servers, shares
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    AnyRun,
    Done,
    Failure,
    Outcome,
    Parked,
    Step,
    StepFunction,
    StopUndo,
    Write,
)
from kilonova.workflows.engine.step_runner import Cancelled
from kilonova.workflows.evidence import undo_guards
from kilonova.workflows.moves.connect_destination import build_destination_server, revoke_shares
from kilonova.workflows.moves.state import (
    MoveRun,
    MoveState,
    MoveStep,
    get_destination,
    get_destination_host,
    get_selection,
    get_source,
)
from kilonova.workflows.moves.sync_services import sync_if_lease_lost, sync_volumes
from kilonova.workflows.steps import accelerators, agent_commands, disks, vif_plugging
from kilonova.workflows.steps.guest_spec import build_guest, get_server, store_choices, with_root_image
from kilonova.workflows.steps.preempt import is_overridden

LOG = logging.getLogger(__name__)

_BINDING_KEYS: Final = ("vnic_type", "vif_type", "details", "profile", "resources", "active", "network")
"""The keys of a vif that depend on the host, or that are refreshed when a guest starts."""


# -- the guest at the destination ------------------------------------------------------------------------------------


def get_destination_disks(run: MoveRun) -> tuple[Disk, ...]:
    """Return the guest's disks with the connections of the destination."""
    return tuple(disks.to_disk(device) for device in run.state.devices)


def build_destination_guest(api: ApiContext, run: MoveRun) -> GuestSpec:
    """Return a migrating guest's spec with the flavor, volume connections and ports that it has on the destination."""
    extra = servers.get_extras(api.cells.database(run.database), [run.subject]).get(run.subject, ServerExtra())
    extra = msgspec.structs.replace(extra, pci_requests=get_destination(run).pci_requests)
    password = api.passwords.open(run.params.sealed_password) if run.params.sealed_password else None
    server = build_destination_server(api, run)
    guest = build_guest(api, server, extra, run.state.vifs, get_destination_disks(run), password)
    if run.params.cross_cell and hosts.get_cell(api, get_destination_host(run) or "").uuid != run.database:
        guest = msgspec.structs.replace(guest, instance_name="")  # the server gets another id in that cell
    return msgspec.structs.replace(guest, accelerators=run.state.arqs, shares=run.state.mounts)


def get_device_providers(run: MoveRun, guest: GuestSpec) -> dict[str, list[str]]:
    """Return the providers that were claimed for each of the guest's requests for PCI devices."""
    mappings = json.loads(get_selection(run).allocation_request).get("mappings") or {}
    return get_providers(guest.pci_requests, mappings) if guest.pci_requests else {}


def store_topology(_api: ApiContext, _run: MoveRun, result: dict[str, Any]) -> Done[MoveState]:
    """Store the guest's NUMA topology and hardware defaults, from the destination, in the workflow's state."""
    return Done(MoveState(numa_topology=result.get("numa_topology"), choices=result.get("choices", {})))


def _build_spawn_request(api: ApiContext, run: MoveRun, ticket: CommandId) -> Spawn:
    guest = build_destination_guest(api, run)
    if run.params.root_image:
        guest = with_root_image(guest, Image(run.params.root_image, guest.image.properties))
    elif guest.strict:
        extra = servers.get_extras(api.cells.database(run.database), [run.subject]).get(run.subject, ServerExtra())
        guest = msgspec.structs.replace(guest, trusted_certs=tuple(extra.trusted_certs or ()))
    if get_source(run).host is None:  # an unshelve
        guest = msgspec.structs.replace(guest, replaces_disks=True, temporary_image=bool(run.params.root_image))
    shared = run.params.on_shared_storage
    if run.name == "evacuate" and not shared and _has_original(api, run):
        shared = True  # empty disks must not take the place of those that a revert would bring back
    if shared:  # also a driver that cannot detect shared storage must not recreate the root disk
        guest = msgspec.structs.replace(guest, existing=True)
    limits, providers = get_selection(run).limits, get_device_providers(run, guest)
    return Spawn(ticket, guest, True, limits, providers, replace=True, on_shared_storage=shared)


def _has_original(api: ApiContext, run: MoveRun) -> bool:
    database = api.cells.database(run.database)
    return unconfirmed_resize.must_be_reverted(api, database, get_server(api, run), unless_shared=False)


def _build_destroy_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> Destroy:
    return Destroy(ticket, get_destination_disks(run))


def _build_power_request(_api: ApiContext, run: MoveRun, ticket: CommandId) -> Power:
    request = Power(ticket, "shutdown", timeout=0) if run.params.stopped else Power(ticket, "running")
    return msgspec.structs.replace(request, reverted=run.params.migration) if run.name == "revert_resize" else request


def _get_device_profile(run: MoveRun) -> str | None:
    return get_profile_name(get_source(run).flavor.extra_specs)


def _bind_accelerators(api: ApiContext, run: MoveRun) -> Outcome[Any]:
    profile = _get_device_profile(run)
    if profile is None:
        return None
    return accelerators.bind(
        api, run, {accelerators.FLAVOR: profile}, get_server(api, run).project_id, get_selection(run)
    )


def _release_accelerators(api: ApiContext, run: MoveRun) -> Outcome[Any]:
    profile = _get_device_profile(run)
    return None if profile is None else accelerators.release(api, run, {accelerators.FLAVOR: profile})


def release_source_accelerators(api: ApiContext, run: MoveRun, *, restorable: bool = False) -> None:
    """Release the accelerators that the server has had on its source. restorable: prepare for the next function."""
    if _get_device_profile(run) is not None:
        if restorable:
            accelerators.note_providers(api, run)
        accelerators.delete_bound(api, run.subject)


def restore_source_accelerators(api: ApiContext, run: MoveRun) -> Outcome[Any]:
    """Bind the accelerators of the source again, so that the server can start there."""
    if (profile := _get_device_profile(run)) is None:
        return None
    return accelerators.restore(api, run, profile, get_server(api, run).project_id, get_source(run).node or "")


def _get_awaited_vifs(run: MoveRun) -> tuple[dict[str, Any], ...]:
    return () if run.params.stopped else run.state.vifs


def guard_undo(api: ApiContext, run: MoveRun) -> Parked | StopUndo | None:
    """Keep a rollback from removing the guest on the destination, if it runs unknown to the journal."""
    destination, source = run.state.destination, run.state.source
    is_elsewhere = destination is not None and source is not None and destination.host not in (None, source.host)
    return undo_guards.guard(api, run, [str(destination.host)] if destination and is_elsewhere else [], is_move=True)


# -- the server's row ------------------------------------------------------------------------------------------------


def switch(api: ApiContext, run: MoveRun) -> Done[MoveState]:
    """Write the destination host of a migration into the server's database rows.

    Raises Cancelled if a later action on the server has superseded the migration.
    """

    def write(connection: Connection) -> None:
        if is_overridden(api, run, connection):  # that action relies on the server's current host
            raise Cancelled
        write_destination(connection, run)

    return Done(write=write)


def write_destination(connection: Connection, run: MoveRun) -> None:
    """Store the destination's host, flavor and connections in the server's rows. The server must be locked."""
    destination, server = get_destination(run), servers.read(connection, run.subject)
    if server is None:
        return
    bound = {vif["id"]: {key: vif[key] for key in _BINDING_KEYS} for vif in run.state.vifs}
    vifs = [vif | bound.get(vif["id"], {}) for vif in server.network_info]
    servers.update(connection, run.subject, destination.columns | {"network_info": vifs})
    topology = run.state.numa_topology or destination.numa_topology
    if topology != get_source(run).numa_topology:
        servers.set_topology(connection, run.subject, topology)
    if destination.pci_requests != get_source(run).pci_requests:
        servers.update_extra(connection, run.subject, {"pci_requests": destination.pci_requests})
    store_choices(connection, run.subject, run.state.choices)
    _write_devices(connection, run)
    for share in run.state.shares:
        shares.set_access(connection, share.uuid, share.access_to)
    console_tokens.delete_for_server(connection, run.subject)


def _write_devices(connection: Connection, run: MoveRun) -> None:
    """Store the block devices with their new volume attachments. A new flavor may have replaced the swap disk."""
    before = {device.uuid for device in block_devices.read(connection, run.subject)}
    for uuid in before - {device.uuid for device in run.state.devices}:
        block_devices.delete(connection, uuid)
    block_devices.insert(connection, run.subject, [device for device in run.state.devices if device.uuid not in before])
    for device in block_device_volumes.select_volume_devices(list(run.state.devices)):
        block_devices.update(
            connection, device.uuid, attachment_id=device.attachment_id, connection_info=device.connection_info
        )


def disconnect_source(api: ApiContext, run: MoveRun) -> None:
    """Disconnect volumes and shares from the host that the server has left."""
    sync_volumes(api, run)
    revoke_shares(api, run, run.state.source_shares, kept=run.state.shares)


def get_final_state(run: MoveRun, failure: Failure | None = None) -> dict[str, Any]:
    """Return the server's vm_state and power_state at the end of a migration, resize or evacuation.

    failure: the failure, if any, that occurred after the server was assigned to the destination host.
    """
    if failure is not None and failure.step == RUN.name:
        return {"vm_state": states.ERROR}
    if run.params.stopped:
        return {"vm_state": states.STOPPED, "power_state": states.SHUTDOWN}
    return {"vm_state": states.ACTIVE, "power_state": states.RUNNING}


def end_task(api: ApiContext, run: AnyRun, values: dict[str, Any], *more: Write) -> Write:
    """Return the SQL callback that ends a migration: it stores `values` in the server and clears its task_state.

    If a later action on the server has superseded the migration, `values` are still stored, but the task_state is left
    unchanged.

    more: further SQL callbacks for the same transaction.
    """

    def write(connection: Connection) -> None:
        task = {} if is_overridden(api, run, connection) else {"task_state": None}
        servers.update(connection, run.subject, values | task | {"progress": 0})
        for extra_write in more:
            extra_write(connection)

    return write


# -- failures that are not rolled back -------------------------------------------------------------------------------


def try_once(api: ApiContext, run: MoveRun, step_function: StepFunction[Any, Any]) -> None:
    """Make one best-effort call of a workflow step that failed or was skipped, logging any error.

    If it fails, periodic reconcilers finish its work later.
    """
    try:
        sync_if_lease_lost(step_function)(api, run)
    except KilonovaError as error:
        LOG.warning("%s of server %s leaves work to the reconcilers: %s", run.name, run.subject, error.text)


# -- steps -----------------------------------------------------------------------------------------------------------

ACCELERATORS: Final[MoveStep] = Step(
    "accelerators",
    _bind_accelerators,
    _release_accelerators,
    why="Devices are bound to the provider that the claim has chosen.",
    tries=TRIES,
    at_once=lambda _api, run: Done() if _get_device_profile(run) is None else None,
)
SPAWN: Final[MoveStep] = Step(
    "spawn",
    agent_commands.build_command_step(
        guest_spawn, _build_spawn_request, get_destination_host, agent_commands.try_another_host, done=store_topology
    ),
    agent_commands.build_creation_undo(guest_destroy, _build_destroy_request, get_destination_host),
    why="The guest starts paused, in the place of any guest that the server has left on this host earlier.",
)
PLUG: Final[MoveStep] = Step(
    "plug",
    vif_plugging.wait_until_plugged(_get_awaited_vifs, lambda _api, _run: None),
    NOTHING,
    why="Waits until the network service says that the interfaces work at the destination.",
    tries=TRIES,
    at_once=lambda api, run: None if vif_plugging.should_start_paused(api, _get_awaited_vifs(run)) else Done(),
)
SWITCH: Final[MoveStep] = Step(
    "switch",
    switch,
    NOTHING,
    why="One transaction gives the server its new host and connections, unless a later action has taken it.",
    at_once=switch,
)
RUN: Final[MoveStep] = Step(
    "run",
    agent_commands.build_command_step(guest_power, _build_power_request, get_destination_host, agent_commands.fail),
    NOTHING,
    why="Only now that the server is on this host may its guest run. That of a stopped server is off.",
)
