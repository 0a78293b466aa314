"""Ports and volumes of a guest that moves while it runs. The source keeps them until the guest has left.

Each port gets an inactive binding on the destination, and each volume a second attachment.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any

from kilonova.clients.network import BindingRefused, PortNotFound
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import port_binding
from kilonova.compute.servers.actions import HostDown
from kilonova.compute.servers.port_binding import Vif
from kilonova.core.errors import Invalid
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.workflows.guest_spec import server_of
from kilonova.workflows.moves.alignment import align_volumes, bind_ports, check_idle
from kilonova.workflows.moves.connections import attach_volumes, server_at_destination
from kilonova.workflows.moves.state import MoveRun, MoveState, destination_host, source_host
from kilonova.workflows.step import Done


class DestinationUnfit(Invalid):
    """The guest cannot run on this host; the next one is tried."""

    code, message = "destination_unfit", "Migration pre-check error: {why}."
    retriable = True


def connect(api: ApiContext, run: MoveRun) -> Done[MoveState]:
    """Prepare ports and volumes on the destination. Raises DestinationUnfit, HostDown and HostSilent."""
    _check_agents(api, run)
    _compare_hypervisors(api, run)
    _align_if_fenced(api, run)
    server, vifs = server_at_destination(api, run), []
    for vif in server.network_info:
        try:
            binding = _create_binding(api, server, vif)
        except PortNotFound:
            vifs.append(port_binding.updated(vif, None))
            continue
        except BindingRefused as error:
            raise DestinationUnfit(why=f"port {vif['id']} cannot be bound on the destination") from error
        vifs.append(vif | {"vif_type": binding["vif_type"], "details": binding["vif_details"]})
    return Done(MoveState(vifs=tuple(vifs), devices=attach_volumes(api, run, server)))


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


def _create_binding(api: ApiContext, server: Server, vif: Vif) -> dict[str, Any]:
    kind = vif.get("vnic_type", "normal")
    return api.network.create_binding(vif["id"], server.host or "", vnic_type=kind, profile=vif.get("profile"))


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
    bind_ports(api, server, server.network_info)  # their owner names the zone
    align_volumes(api, run)


def _align_bindings(api: ApiContext, server: Server) -> None:
    for vif in server.network_info:
        with suppress(PortNotFound):
            found = {binding["host"]: binding["status"] for binding in api.network.list_bindings(vif["id"])}
            if found.pop(server.host, None) == "INACTIVE":
                api.network.activate_binding(vif["id"], server.host or "")
            for host in found:
                api.network.delete_binding(vif["id"], host)


def _align_if_fenced(api: ApiContext, run: MoveRun) -> None:
    run.on_fenced(partial(_align_afterwards, api, run), at_end=True)


def _align_afterwards(api: ApiContext, run: MoveRun) -> None:
    check_idle(api, run)
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is not None:
        _align_bindings(api, server)
