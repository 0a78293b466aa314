"""Workflow `build`, in the server's cell: builds a server on its claimed host.

After a host-specific failure, the build is retried on the next alternate host. Errors of the network, the
image, quotas, volumes or accelerators end the build. Everything that a failed attempt created is removed.
"""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.bus.guest_commands import CommandId, Destroy, Power, Spawn, guest_destroy, guest_power, guest_spawn
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import get_host_zone
from kilonova.compute.servers.network import network_info
from kilonova.core import clock, json, states
from kilonova.core.errors import KilonovaError
from kilonova.core.pci.placement import get_providers
from kilonova.core.pci.ports import describe_arq
from kilonova.core.scheduling.port_resources import with_allocation
from kilonova.core.scheduling.request_spec import Selection
from kilonova.core.server import ServerExtra
from kilonova.db.queries import block_devices, compute_nodes, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.create import group_policy
from kilonova.workflows.create.build_devices import (
    finish_without_volumes,
    prepare_devices,
    release_volumes,
    undo_devices,
)
from kilonova.workflows.create.build_parameters import (
    WITH_ACCELERATORS,
    Build,
    BuildRun,
    BuildState,
    ServerDeletedDuringBuild,
    get_server,
    is_repeated,
)
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    Alternates,
    Done,
    Failure,
    Outcome,
    Parked,
    Step,
    StopUndo,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.evidence import undo_guards
from kilonova.workflows.steps import accelerators, agent_commands, disks, port_devices, ports, user_token, vif_plugging
from kilonova.workflows.steps.guest_spec import build_guest, store_choices


@declare
def build() -> Workflow[Build, BuildState]:
    """Build a server on its claimed host. If that host fails, retry on the next alternate host."""
    steps = (Alternates(_list_steps(), next_candidate=has_next_candidate, retriable=is_retriable),)
    return Workflow(
        "build",
        Build,
        BuildState,
        steps,
        on_done=complete,
        on_failed=on_failed,
        former_names=(WITH_ACCELERATORS,),
        before_undo=guard_undo,
    )


def _list_steps() -> tuple[Step[Build, BuildState], ...]:
    return (
        Step(
            "claim",
            claim,
            unclaim,
            why="First, so that no other server takes the capacity. Its undo runs last.",
            at_once=lambda _api, run: Done() if run.attempt == 1 and run.params.group is None else None,
        ),
        Step(
            "accelerators",
            bind_accelerators,
            lambda api, run: accelerators.release(api, run, _get_profiles(run)),
            why="Only with a device profile. Devices are bound to the provider that the claim has chosen, and before "
            "the ports, whose bindings name them.",
            tries=TRIES,
            only_with="device_profile port_profiles",
        ),
        Step(
            "networking",
            agent_commands.retry_while_unreachable(networking, _get_host),
            undo_networking,
            why="Ports are bound to a host, so the host comes first. The undo keeps the user's own ports.",
            task_state="networking",
            tries=TRIES,
            retries=lambda api: api.settings.network_allocate_retries,
            at_once=skip_without_ports,
        ),
        Step(
            "block_devices",
            agent_commands.retry_while_unreachable(prepare_devices, _get_host),
            undo_devices,
            why="The undo detaches all volumes, and deletes only those that were made for this server.",
            task_state="block_device_mapping",
            tries=TRIES,
            at_once=finish_without_volumes,
        ),
        Step(
            "spawn",
            agent_commands.build_start_step(
                command(guest_spawn, build=_build_spawn_request, host=_get_host, done=_store_result),
                _get_host,
                lambda api, run: not vif_plugging.should_start_paused(api, run.state.vifs),
            ),
            agent_commands.build_creation_undo(
                guest_destroy, _build_destroy_request, _get_host, wait_if_unserved=False, seconds=600
            ),
            why="The guest starts paused while its interfaces are not plugged: it must not boot without its network.",
            task_state="spawning",
        ),
        Step(
            "plug",
            vif_plugging.wait_until_plugged(_get_vifs, _resume),
            NOTHING,
            why="Lets the guest run once the network service says that its interfaces work.",
            tries=TRIES,
            at_once=skip_plug_if_running,
        ),
    )


_BEING_DELETED = ("deleting", "soft-deleting")


class AlternateClaimFailed(KilonovaError):
    """The alternate host could not be claimed."""

    status, code, message = 500, "claim_failed", "The next host that was chosen has no room any more."
    retriable = True


def _get_selection(run: BuildRun) -> Selection:
    return run.params.selections[run.attempt - 1]


# -- claim -------------------------------------------------------------------------------------------------------


def claim(api: ApiContext, run: BuildRun) -> Done[BuildState]:
    """Reserve the host in the server's group, and claim it in Placement if it is an alternate host.

    The scheduler has already claimed the first host.
    """
    group_policy.reserve(api, run, _get_host(run))
    if run.attempt == 1:
        return Done()
    selection = _get_selection(run)
    server = get_server(api, run)
    request = json.loads(selection.allocation_request)
    if is_repeated(run):
        api.placement.delete_allocations(run.subject)
    claimed = api.placement.claim(
        run.subject, request, server.project_id, server.user_id, version=selection.allocation_request_version
    )
    if not claimed:
        raise AlternateClaimFailed(host=selection.host)
    zone = get_host_zone(api, selection.host)
    values = {
        "host": selection.host,
        "node": selection.node,
        "launched_on": selection.host,
        "compute_id": selection.provider_uuid,
        "availability_zone": zone,
    }
    return Done(write=lambda connection: _update_server(connection, run.subject, values))


def unclaim(api: ApiContext, run: BuildRun) -> Done[BuildState]:
    """Delete the allocation, and remove the host from the server."""
    group_policy.release(api, run, _get_host(run))
    api.placement.delete_allocations(run.subject)
    values = {"host": None, "node": None, "compute_id": None}

    def write(connection: Connection) -> None:
        if run.failure is not None and run.failure.code not in group_policy.NOT_HOST_FAULTS:
            compute_nodes.count_build(connection, _get_selection(run).host, failed=True)
        servers.set_topology(connection, run.subject, None)
        _update_server(connection, run.subject, values)

    return Done(write=write)


def _update_server(connection: Connection, uuid: str, values: dict[str, Any]) -> None:
    servers.update(connection, uuid, values)


def bind_accelerators(api: ApiContext, run: BuildRun) -> Outcome[BuildState]:
    """Bind the devices of the flavor's and the ports' device profiles on the claimed host."""
    return accelerators.bind(api, run, _get_profiles(run), run.params.project_id, _get_selection(run))


def _get_profiles(run: BuildRun) -> accelerators.Profiles:
    of_flavor = {accelerators.FLAVOR: run.params.device_profile} if run.params.device_profile else {}
    return of_flavor | run.params.port_profiles


# -- networking ----------------------------------------------------------------------------------------------------


def skip_without_ports(api: ApiContext, run: BuildRun) -> Done[BuildState] | None:
    """Finish the step `networking` at once for a server without ports, unless its task_state is to be notified."""
    return None if run.params.interfaces or api.notifications.options.on_state_change else Done()


def networking(api: ApiContext, run: BuildRun) -> Done[BuildState]:
    """Create the missing ports, and bind all ports to the host."""
    server, interfaces = get_server(api, run), list(run.params.interfaces)
    if any(entry.get("resource_request") for entry in interfaces):
        mappings = json.loads(_get_selection(run).allocation_request)["mappings"]
        interfaces = [with_allocation(entry, mappings) for entry in interfaces]
    devices = {arq["port"]: describe_arq(arq) for arq in run.state.arqs if "port" in arq}
    if any("pci_request" in entry for entry in interfaces):
        extra = servers.get_extras(api.cells.database(run.database), [run.subject]).get(run.subject, ServerExtra())
        devices |= port_devices.choose(api, run, server, interfaces, _get_selection(run), extra.pci_requests)
    if devices:
        interfaces = [entry | {"device": devices.get(entry["port"], {})} for entry in interfaces]
    if user_ports := [entry["port"] for entry in interfaces if entry["port"]]:
        run.on_lease_lost(lambda: ports.rebind(api, run, user_ports))
    created: list[str] = []
    run.on_lease_lost(lambda: ports.delete_unused(api, created, run.state.vifs), at_end=True)
    user = run.ctx.with_token(user_token.get(api, run))
    vifs = ports.ensure(api, server, interfaces, run.params.groups, may_exist=is_repeated(run), made=created, ctx=user)
    if not vifs:
        return Done()
    return Done(
        BuildState(vifs=tuple(vifs)), lambda connection: _update_server(connection, run.subject, {"network_info": vifs})
    )


def undo_networking(api: ApiContext, run: BuildRun) -> Done[BuildState]:
    """Delete the ports that the build created, and unbind the ports that the user supplied."""
    interfaces = run.params.interfaces
    if interfaces:
        user_ports = [entry["port"] for entry in interfaces if entry["port"]]
        run.on_lease_lost(lambda: ports.rebind(api, run, user_ports))
        ports.release(api, run.subject, run.ctx.project_id or "", user_ports, building=interfaces)
    return Done(write=lambda connection: _update_server(connection, run.subject, {"network_info": []}))


# -- spawn -----------------------------------------------------------------------------------------------------------


def _build_spawn_request(api: ApiContext, run: BuildRun, ticket: CommandId) -> Spawn:
    server, extra = servers.get_with_extra(api.cells.database(run.database), run.subject)
    if server is None:
        raise ServerDeletedDuringBuild(server=run.subject)
    vifs = run.state.vifs
    network_info.load_floating_ips(api, run.database, run.subject, vifs)
    guest = build_guest(api, server, extra, vifs, run.state.disks, _decrypt_password(api, run))
    selection = _get_selection(run)
    if extra.trusted_certs and server.strict_hardware:
        guest = msgspec.structs.replace(guest, trusted_certs=tuple(extra.trusted_certs))
    if of_flavor := tuple(arq for arq in run.state.arqs if "port" not in arq):
        guest = msgspec.structs.replace(guest, accelerators=of_flavor)
    device_providers: dict[str, list[str]] = {}
    if guest.pci_requests:
        device_providers = get_providers(
            guest.pci_requests, json.loads(selection.allocation_request).get("mappings") or {}
        )
    return Spawn(
        ticket,
        guest,
        paused=vif_plugging.should_start_paused(api, run.state.vifs),
        limits=selection.limits,
        devices_from=device_providers,
        first=True,
    )


def _build_destroy_request(_api: ApiContext, run: BuildRun, ticket: CommandId) -> Destroy:
    return Destroy(ticket, run.state.disks)


def _decrypt_password(api: ApiContext, run: BuildRun) -> str | None:
    """Return the guest's administrator password, decrypted. Raises PasswordUnreadable."""
    sealed = run.params.sealed_password
    return api.passwords.open(sealed) if sealed else run.params.password


def _store_result(_api: ApiContext, run: BuildRun, result: dict[str, Any]) -> Done[BuildState]:
    """Store what the host has given the guest: NUMA cells, PCI devices, hardware defaults and a config drive."""
    topology, added_drive = result.get("numa_topology"), result.get("config_drive")

    def write(connection: Connection) -> None:
        if topology:
            servers.set_topology(connection, run.subject, topology)
        if added_drive:
            _update_server(connection, run.subject, {"config_drive": True})
        store_choices(connection, run.subject, result.get("choices"))

    return Done(write=write) if topology or added_drive or "choices" in result else Done()


def _get_host(run: BuildRun) -> str:
    return _get_selection(run).host


def _resume(api: ApiContext, run: BuildRun) -> Outcome[BuildState]:
    seconds = api.settings.vif_plugging_timeout + 600  # counted from the start of the step, which includes the wait
    act = command(guest_power, build=lambda api, run, ticket: Power(ticket, "running"), host=_get_host, seconds=seconds)
    return agent_commands.build_start_step(act, _get_host, lambda _api, _run: True)(api, run)


def _get_vifs(run: BuildRun) -> tuple[dict[str, Any], ...]:
    return run.state.vifs


def skip_plug_if_running(api: ApiContext, run: BuildRun) -> Done[BuildState] | None:
    """Skip the build step that waits for ports and unpauses the guest, if it has nothing to do.

    That is the case if the guest was not started paused and no volume attachment has to be completed.
    """
    return None if run.state.attachments or vif_plugging.should_start_paused(api, run.state.vifs) else Done()


def complete(api: ApiContext, run: BuildRun) -> Write:
    """Set the volumes to "in-use" and the server to ACTIVE."""
    for attachment in run.state.attachments:
        disks.complete(api, run, attachment)
    host = _get_host(run)

    def write(connection: Connection) -> None:
        values = {
            "vm_state": states.ACTIVE,
            "task_state": None,
            "power_state": states.RUNNING,
            "progress": 0,
            "launched_at": clock.utcnow(),
        }
        if not servers.update(connection, run.subject, values, not_tasks=_BEING_DELETED):
            values.pop("task_state")  # a delete is under way and keeps its task_state
            servers.update(connection, run.subject, values)
        compute_nodes.count_build(connection, host, failed=False)

    return write


def guard_undo(api: ApiContext, run: BuildRun) -> Parked | StopUndo | None:
    """Keep the rollback from removing a guest that may have been used, or its ports and volumes."""
    step = run.failure.step if run.failure else ""
    may_run = step == "plug" or (step == "spawn" and not vif_plugging.should_start_paused(api, run.state.vifs))
    hosts = [_get_host(run), *(selection.host for selection in run.params.selections)]
    return undo_guards.guard(api, run, hosts, may_run=may_run and run.step == "spawn")


def _keep_guest(run: BuildRun) -> Write:
    """Give the server the guest that its rollback has left alone. It is in ERROR unless that runs."""
    host, power_state = run.notes[undo_guards.KEPT]
    selection = next(selection for selection in run.params.selections if selection.host == host)
    values = {
        "vm_state": states.ACTIVE if power_state == states.RUNNING else states.ERROR,
        "task_state": None,
        "power_state": power_state or states.NOSTATE,
        "launched_at": clock.utcnow(),
    }
    place = {"host": host, "node": selection.node, "compute_id": selection.provider_uuid}

    def write(connection: Connection) -> None:
        devices = [device for device in block_devices.read(connection, run.subject) if device.volume_id]
        attachments = [{"id": one.volume_id, "delete_on_termination": one.delete_on_termination} for one in devices]
        servers.update(connection, run.subject, place | {"attachments": attachments})
        servers.update(connection, run.subject, values, not_tasks=_BEING_DELETED)

    return write


def on_failed(api: ApiContext, run: BuildRun, failure: Failure) -> Write:
    """Set the server to ERROR, unless the user has cancelled the build."""
    if undo_guards.KEPT in run.notes:
        return _keep_guest(run)
    group_policy.store_decision(api, run, failure)
    clear_volume_ids = release_volumes(api, run)

    def write(connection: Connection) -> None:
        clear_volume_ids(connection)
        if failure.code == "cancelled":
            return
        values = {
            "vm_state": states.ERROR,
            "task_state": None,
            "power_state": states.NOSTATE,
            "host": None,
            "node": None,
            "compute_id": None,
        }
        servers.update(connection, run.subject, values, not_tasks=_BEING_DELETED)

    return write


def has_next_candidate(api: ApiContext, run: BuildRun) -> bool:
    """Return whether an untried alternate host is left."""
    return run.attempt < len(run.params.selections)


def is_retriable(failure: Failure) -> bool:
    """Return whether the build may be tried on another host after this failure."""
    return failure.retriable and failure.code != "cancelled"
