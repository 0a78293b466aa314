"""Ports and volumes of a guest that moves while it runs. The source keeps them until the guest has left.

Each port gets an inactive binding on the destination, and that host's name in the profile of its active binding. So
the network follows the guest without a conductor. Each volume gets a second attachment.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any, Final

from kilonova.clients.network import BindingRefused, PortNotFound
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import port_binding
from kilonova.compute.servers.actions import HostDown
from kilonova.compute.servers.port_binding import Vif
from kilonova.core.errors import Invalid
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.workflows.engine.step import Done
from kilonova.workflows.moves.connections import attach_volumes, server_at_destination
from kilonova.workflows.moves.state import MoveRun, MoveState, destination_host, source_host
from kilonova.workflows.moves.sync_services import align_volumes, bind_ports, check_idle
from kilonova.workflows.steps.guest_spec import server_of

_AWAITED: Final = "awaited"  # key of a vif in the state of the workflow


class DestinationUnfit(Invalid):
    """The guest cannot run on this host; the next one is tried."""

    code, message = "destination_unfit", "Migration pre-check error: {why}."
    retriable = True


def connect(api: ApiContext, run: MoveRun) -> Done[MoveState]:
    """Prepare ports and volumes on the destination. Raises DestinationUnfit, HostDown and HostSilent."""
    _check_agents(api, run)
    _compare_hypervisors(api, run)
    _align_if_fenced(api, run)
    server = server_at_destination(api, run)
    ports = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid)} if server.network_info else {}
    vifs = tuple(_prepare_port(api, server, vif, ports.get(vif["id"])) for vif in server.network_info)
    return Done(MoveState(vifs=vifs, devices=attach_volumes(api, run, server)))


def announce(api: ApiContext, run: MoveRun) -> None:
    """Name the destination in the ports that do not name it yet.

    OVN's ports get it only after the hypervisors' checks, because Neutron shows them as DOWN once it is removed again.
    """
    for port in api.network.list_ports(id=[vif["id"] for vif in run.state.vifs], device_id=run.subject):
        with suppress(PortNotFound):
            port_binding.announce_migration(api, port, destination_host(run) or "")


def awaited_vifs(run: MoveRun) -> list[Vif]:
    """The interfaces for which the network service sends network-vif-plugged when they work on the destination."""
    return [vif | {"active": False} for vif in run.state.vifs if vif.get(_AWAITED)]


def _check_agents(api: ApiContext, run: MoveRun) -> None:
    if run.epoch == 1:  # after a restart the first heartbeats may be late, and the commands wait for them
        here, there = (hosts.agent_now(api, host or "") for host in (source_host(run), destination_host(run)))
        if here is None or not here.up:
            raise HostDown(server=run.subject)
        if there is None or not there.up:
            raise DestinationUnfit(why="the compute service of the destination is down")


def _compare_hypervisors(api: ApiContext, run: MoveRun) -> None:
    here, there = (hosts.node_of(api, host or "") for host in (source_host(run), destination_host(run)))
    if here is None or there is None or there.hypervisor_type != here.hypervisor_type:
        raise DestinationUnfit(why="the destination has another type of hypervisor")
    if there.hypervisor_version < here.hypervisor_version:
        raise DestinationUnfit(why="the destination has an older hypervisor")


def _prepare_port(api: ApiContext, server: Server, vif: Vif, port: dict[str, Any] | None) -> Vif:
    """Return the vif on the destination, `server.host`. port: None if the network service does not list it."""
    if port is None:
        return port_binding.updated(vif, None)
    host, kind = server.host or "", vif.get("vnic_type", "normal")
    try:
        binding = api.network.create_binding(vif["id"], host, vnic_type=kind, profile=vif.get("profile"))
        if "ovn" not in (port["binding:vif_details"].get("bound_drivers") or {}).values():
            port_binding.announce_migration(api, port, host)  # Neutron's agents read it when the tap appears
    except PortNotFound:
        return port_binding.updated(vif, None)
    except BindingRefused as error:
        raise DestinationUnfit(why=f"Neutron cannot bind port {vif['id']} on the destination") from error
    return vif | {"vif_type": binding["vif_type"], "details": binding["vif_details"], _AWAITED: port["admin_state_up"]}


def activate(api: ApiContext, run: MoveRun) -> None:
    """Lead the traffic of the ports to the destination."""
    _align_if_fenced(api, run)
    for vif in run.state.vifs:
        with suppress(PortNotFound):
            api.network.activate_binding(vif["id"], destination_host(run) or "")


def disconnect_other_host(api: ApiContext, run: MoveRun) -> None:
    """Leave ports and volumes only to the host that the server's row names."""
    _align_if_fenced(api, run)
    server = server_of(api, run)
    _align_bindings(api, server)
    bind_ports(api, server, server.network_info)  # their owner names the zone, and their profile no destination
    align_volumes(api, run)


def _align_bindings(api: ApiContext, server: Server) -> None:
    for vif in server.network_info:
        with suppress(PortNotFound):
            port_binding.align_bindings(api, server, vif["id"])


def _align_if_fenced(api: ApiContext, run: MoveRun) -> None:
    run.on_fenced(partial(_align_afterwards, api, run), at_end=True)


def _align_afterwards(api: ApiContext, run: MoveRun) -> None:
    check_idle(api, run)
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is not None:
        _align_bindings(api, server)
