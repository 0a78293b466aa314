"""Creates, binds, unbinds and deletes the ports of a server. All functions are idempotent.

A port that was created for a server has the server's uuid in its binding profile, which only services can write
(`compute.servers.network.port_ownership.SERVER_PROFILE_KEY`). A retried step finds it by this mark and its network.
Other ports that only name the server as their device are ignored.

The server's row describes each port as a vif (`compute.servers.network.port_binding`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network import port_binding, port_dns
from kilonova.compute.servers.network.port_binding import Vif
from kilonova.compute.servers.network.port_ownership import SERVER_PROFILE_KEY, is_created_for
from kilonova.core import json
from kilonova.core.context import Context
from kilonova.core.pci.ports import get_device
from kilonova.core.scheduling.port_resources import with_allocation
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import AnyRun, StepFailed


class BindingFailed(StepFailed):
    """The network service cannot connect the port on the server's host."""

    code, message = "binding_failed", "Binding failed for port {port}, please check neutron logs for more information."


def check_bound(vifs: Iterable[Vif]) -> None:
    """Raise BindingFailed, which allows trying another host, if the binding of any port has failed."""
    for vif in vifs:
        if vif["vif_type"] == port_binding.BINDING_FAILED:
            raise BindingFailed(port=vif["id"], retriable=True)


def ensure(
    api: ApiContext,
    server: Server,
    interfaces: Sequence[dict[str, Any]],
    groups: Sequence[str],
    *,
    may_exist: bool,
    made: list[str] | None = None,
    ctx: Context | None = None,
) -> list[Vif]:
    """Create the missing ports of a server and bind all to its host. Returns their vifs, one for each interface.

    may_exist: an earlier call may have created some ports.
    made: gets the ids of the ports that this call creates.
    ctx: the user's context, for publishing the ports' DNS names.
    Raises BindingFailed if a port cannot be bound.
    """
    if not interfaces:
        return []
    unused = _list_build_ports(api, server, interfaces) if may_exist else []
    ports: list[dict[str, Any] | None] = []
    for entry in interfaces:
        match = None if entry["port"] else _pop_port(unused, entry["network"]["id"])
        port = match["id"] if match else entry["port"]
        ports.append(port_binding.bind(api, server, port, entry) if port else None)
    missing = [index for index, port in enumerate(ports) if port is None]
    bodies = [port_binding.build_port_body(server, interfaces[index], groups) for index in missing]
    new = port_binding.create_ports(api, server, bodies, in_batch=not may_exist)  # a batch may be what has failed
    if made is not None:
        made += [port["id"] for port in new]
    for index, port in zip(missing, new, strict=True):
        ports[index] = port
    bound = [(port, entry) for port, entry in zip(ports, interfaces, strict=True) if port is not None]
    vifs = [port_binding.to_vif(port, entry) for port, entry in bound]
    check_bound(vifs)
    for port, entry in bound:
        port_dns.publish(api, ctx, server, port, entry)
    return vifs


def _list_build_ports(api: ApiContext, server: Server, interfaces: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the ports that an earlier attempt of the server's build has created."""
    ports = api.network.list_ports(device_id=server.uuid)
    return [
        port
        for port in ports
        if is_created_for(port, server.uuid) or _is_from_old_release(port, server.project_id, interfaces)
    ]


def _is_from_old_release(port: dict[str, Any], project: str, interfaces: Sequence[dict[str, Any]]) -> bool:
    """Return whether release 0.1.0 created the port for this unfinished build, without tagging it with the server.

    Such a port is recognized by its host binding. A user cannot fake that: only services and administrators can bind a
    port, and no port can be attached to a server that is still building.
    """
    return (
        SERVER_PROFILE_KEY not in (port.get("binding:profile") or {})
        and bool(port.get("binding:host_id"))
        and port.get("project_id") == project
        and all(entry["port"] != port["id"] for entry in interfaces)
        and any(not entry["port"] and entry["network"]["id"] == port["network_id"] for entry in interfaces)
    )


def _pop_port(ports: list[dict[str, Any]], network: str) -> dict[str, Any] | None:
    for index, port in enumerate(ports):
        if port["network_id"] == network:
            return ports.pop(index)
    return None


def get_current_vifs(api: ApiContext, server: Server, omitted: Collection[str] = ()) -> list[Vif]:
    """Return the vifs for a starting guest, with the current port bindings and network MTUs.

    omitted: the ids of ports to leave out, besides those that are being detached.
    A failed binding is retried; raises BindingFailed if it fails again.
    """
    if not server.network_info:
        return []
    ports = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid)}
    vifs = []
    for vif in server.network_info:
        if not port_binding.is_detaching(vif) and vif["id"] not in omitted:
            port = ports.get(vif["id"])
            if port is not None and port_binding.needs_rebinding(vif, port):
                port = port_binding.move(api, server, port, vif)
            vifs.append(port_binding.refresh_vif(vif, port))
    check_bound(vifs)
    return port_binding.refresh_vif_networks(api, vifs)


def store_networks(connection: Connection, server: str, started: Sequence[Vif]) -> None:
    """Store the names and MTUs of the networks with which a guest was started: a live migration must keep them."""
    networks = {vif["id"]: vif["network"] for vif in started}
    row = servers.read(connection, server) if networks else None
    if row is not None and any(networks.get(vif["id"], vif["network"]) != vif["network"] for vif in row.network_info):
        port_binding.change_vifs(
            connection,
            server,
            lambda vifs: [vif | {"network": networks.get(vif["id"], vif["network"])} for vif in vifs],
        )


def release(
    api: ApiContext,
    server: str,
    project: str,
    given: Collection[str],
    made: Collection[str] = (),
    *,
    building: Sequence[dict[str, Any]] = (),
) -> None:
    """Delete the Neutron ports that were created for a server, and unbind the server's other ports.

    given: ids of the ports that the user supplied.
    made: ids of the ports that the database records as created for the server. These count as created even if their
        binding profile or device has changed since.
    building: the requested interfaces, if the server's build has not finished.
    """
    for port_id in made:  # first, because an empty list costs Neutron half as much
        if port_id not in given:
            api.network.delete_port(port_id)
    for port in api.network.list_ports(device_id=server):
        if port["id"] in given:
            port_binding.unbind(api, port)
        elif is_created_for(port, server) or _is_from_old_release(port, project, building):
            api.network.delete_port(port["id"])
        elif port.get("binding:host_id") and port.get("project_id") == project:
            port_binding.unbind(api, port)


def rebind(api: ApiContext, run: AnyRun, given: Collection[str]) -> None:
    """Bind a server's user-supplied ports (`given`) again after a stalled conductor has wrongly changed them.

    Such a conductor may bind or unbind them after another conductor has already built the server on the next host.
    """
    server = servers.get(api.cells.database(run.database), run.subject)
    selection = next(
        (candidate for candidate in run.params.selections if server is not None and candidate.host == server.host), None
    )
    if server is None or selection is None:
        return
    devices = {vif["id"]: get_device(vif["profile"]) for vif in server.network_info if vif["id"] in given}
    mappings = json.loads(selection.allocation_request).get("mappings") or {}
    for entry in run.params.interfaces:
        if (port := entry["port"]) in devices:
            port_binding.bind(api, server, port, with_allocation(entry, mappings) | {"device": devices[port]})


def delete_unused(api: ApiContext, made: Iterable[str], vifs: Iterable[Vif]) -> None:
    """Delete ports that were created for a server, except those in its vifs."""
    used = {vif["id"] for vif in vifs}
    for port in made:
        if port not in used:
            api.network.delete_port(port)
