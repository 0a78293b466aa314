"""Port bindings and volume attachments during a live migration. The source keeps its own until the guest has left.

Each port gets an inactive binding on the destination, and `migrating_to` in the profile of its active binding. So
network traffic follows the guest without help from a conductor. Each volume gets a second attachment.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

from kilonova.clients.network import BindingRefused, PortNotFound
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.actions import HostDown
from kilonova.compute.servers.network import port_binding
from kilonova.compute.servers.network.port_binding import Vif
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.move_plan import find_hypervisor_mismatch
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.workflows.engine.step import Done
from kilonova.workflows.moves.connect_destination import attach_volumes, build_destination_server, with_port_devices
from kilonova.workflows.moves.state import MoveRun, MoveState, get_destination_host, get_source_host
from kilonova.workflows.moves.sync_services import bind_ports, check_idle, sync_volumes
from kilonova.workflows.steps.guest_spec import get_server

_AWAITED: Final = "awaited"  # key of a vif in the state of the workflow


class DestinationUnsuitable(Invalid):
    """The guest cannot run on this destination host. The next alternate is tried."""

    code, message = "destination_unfit", "Migration pre-check error: {why}."
    retriable = True


def connect(api: ApiContext, run: MoveRun) -> Done[MoveState]:
    """Prepare port bindings and volume attachments on the destination.

    Raises DestinationUnsuitable, HostDown (for the source), NoPortDevice or HostUnreachable.
    """
    _check_agents(api, run)
    _compare_hypervisors(api, run)
    _sync_if_lease_lost(api, run)
    server = with_port_devices(api, run, build_destination_server(api, run))
    vifs, devices = api.call_all([partial(_prepare_ports, api, server), partial(attach_volumes, api, run, server)])
    return Done(MoveState(vifs=vifs, devices=devices))


def announce(api: ApiContext, run: MoveRun) -> list[str]:
    """Set `migrating_to` in the binding profile of each port that lacks this key. Returns the ports that are now down.

    For OVN ports, this waits until the hypervisors' pre-migration checks have passed. The reason is that Neutron shows
    an OVN port as DOWN if a rollback removes the key again.
    """
    down = []
    for port in api.network.list_ports(id=[vif["id"] for vif in run.state.vifs], device_id=run.subject):
        with suppress(PortNotFound):
            if not port_binding.is_ready(port_binding.announce_migration(api, port, get_destination_host(run) or "")):
                down.append(port["id"])
    return down


def get_awaited_vifs(run: MoveRun) -> list[Vif]:
    """Return the interfaces for which the network service will send network-vif-plugged on the destination."""
    return [vif | {"active": False} for vif in run.state.vifs if vif.get(_AWAITED)]


def _check_agents(api: ApiContext, run: MoveRun) -> None:
    if run.epoch == 1:  # after a restart the first heartbeats may be late, and the commands wait for them
        source, destination = (
            hosts.get_agent_uncached(api, host or "") for host in (get_source_host(run), get_destination_host(run))
        )
        if source is None or not source.up:
            raise HostDown(server=run.subject)
        if destination is None or not destination.up:
            raise DestinationUnsuitable(why="the compute service of the destination is down")


def _compare_hypervisors(api: ApiContext, run: MoveRun) -> None:
    source, destination = (
        hosts.get_node(api, host or "") for host in (get_source_host(run), get_destination_host(run))
    )
    if (mismatch := find_hypervisor_mismatch(source, destination)) is not None:
        raise DestinationUnsuitable(why=mismatch)


def _prepare_ports(api: ApiContext, server: Server) -> tuple[Vif, ...]:
    ports = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid)} if server.network_info else {}
    return tuple(_prepare_port(api, server, vif, ports.get(vif["id"])) for vif in server.network_info)


def _prepare_port(api: ApiContext, server: Server, vif: Vif, port: dict[str, Any] | None) -> Vif:
    """Prepare a port for the destination host (`server.host`), and return its VIF there.

    port: Neutron's data for the port; None if Neutron does not list it.
    """
    if port is None:
        return port_binding.refresh_vif(vif, None)
    host, kind = server.host or "", vif["vnic_type"]
    try:
        binding = api.network.create_binding(vif["id"], host, vnic_type=kind, profile=vif["profile"])
        if "ovn" not in (port["binding:vif_details"].get("bound_drivers") or {}).values():
            port_binding.announce_migration(api, port, host)  # Neutron's agents read it when the tap appears
    except PortNotFound:
        return port_binding.refresh_vif(vif, None)
    except BindingRefused as error:
        raise DestinationUnsuitable(why=f"Neutron cannot bind port {vif['id']} on the destination") from error
    awaited = port["admin_state_up"] and "pci_request" not in vif  # a function is only plugged when the guest has it
    return vif | {"vif_type": binding["vif_type"], "details": binding["vif_details"], _AWAITED: awaited}


def activate(api: ApiContext, run: MoveRun) -> None:
    """Activate the ports' bindings on the destination, which redirects their traffic."""
    _sync_if_lease_lost(api, run)
    for vif in run.state.vifs:
        with _skipping_lost_port(api, run.subject, vif["id"]):
            api.network.activate_binding(vif["id"], get_destination_host(run) or "")


@contextmanager
def _skipping_lost_port(api: ApiContext, server: str, port: str) -> Iterator[None]:
    """Ignore the errors about the bindings of a port that is deleted, or that is no longer the server's."""
    try:
        yield
    except PortNotFound:
        pass
    except Invalid:
        if api.network.list_ports(id=port, device_id=server):
            raise


def disconnect_other_host(api: ApiContext, run: MoveRun) -> None:
    """Remove port bindings and volume attachments from every host but the one in the server's row."""
    _sync_if_lease_lost(api, run)
    server = get_server(api, run)
    api.call_all([partial(_sync_ports, api, server), partial(sync_volumes, api, run)])


def _sync_ports(api: ApiContext, server: Server) -> None:
    _sync_bindings(api, server)
    bind_ports(api, server, server.network_info)  # updates device_owner's zone, and clears migrating_to


def _sync_bindings(api: ApiContext, server: Server) -> None:
    for vif in server.network_info:
        with _skipping_lost_port(api, server.uuid, vif["id"]):
            port_binding.sync_bindings(api, server, vif["id"])


def _sync_if_lease_lost(api: ApiContext, run: MoveRun) -> None:
    run.on_lease_lost(partial(_sync_after_end, api, run), at_end=True)


def _sync_after_end(api: ApiContext, run: MoveRun) -> None:
    check_idle(api, run)
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is not None:
        _sync_bindings(api, server)
