"""Lists, attaches and detaches the network interfaces of a server. `workflows.interfaces` does the guest's part.

An interface is in the server's row from the moment when its port is bound until the guest has let go of it. Each change
of the row's list locks the row, so that one port cannot be attached twice.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

import msgspec

from kilonova.clients.placement import AllocationRefused
from kilonova.compute.api_context import ApiContext
from kilonova.compute.journaled_call import begin_call
from kilonova.compute.servers import actions, boot_networks, port_claims, port_names
from kilonova.compute.servers.begin import begin
from kilonova.compute.servers.boot_networks import PortTaken
from kilonova.compute.servers.lookup import FoundServer, in_cell
from kilonova.compute.servers.port_binding import (
    Vif,
    bind,
    change_vifs,
    create_ports,
    is_detaching,
    new_port,
    unbind,
    vif_of,
    without,
)
from kilonova.compute.servers.ports import Port, attached
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid, KilonovaError, NotFound
from kilonova.core.server import Server
from kilonova.db.queries import journal, servers
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

MADE_BY: Final = "kilonova_attachment"
"""Key in the binding profile of a port that `attach` has created: the `key` of its workflow's parameters."""


class InterfaceNotFound(NotFound):
    """The server does not have the port."""

    code, message = "interface_not_found", "Instance {server} does not have a port with id {port}."


class InterfaceDetaching(Conflict):
    """An earlier request detaches the interface already."""

    code, message = "interface_detaching", "Port {port} is already being detached from instance {server}."


class InterfaceInvalid(Invalid):
    """The request names too much or too little."""

    code, message = "interface_invalid", "{why}"


class NoNetwork(Invalid):
    """The request names no network, and the project has none."""

    code, message = "no_network", "No specific network was requested and none are available for project {project}."


class PortUnsupported(Invalid):
    """The port needs a device of the host, which is claimed only when a server is created."""

    code = "port_unsupported"
    message = "Port {port} cannot be attached to an existing server, because it needs {what}. Create a server with it."


@dataclass(frozen=True, slots=True)
class Interface:
    """A port of the server, as the network service shows it, and the tag that it has for the guest."""

    port: Port
    tag: str | None


@dataclass(frozen=True, slots=True)
class Wanted:
    """A request for an interface. Without network and port, the project's only network is meant."""

    network: str | None = None
    port: str | None = None
    fixed_ip: str | None = None
    tag: str | None = None


class AttachInterface(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `attach_interface`.

    key: finds the port if the request has created it and could not report it. vif: as in the server's row; empty until
    there is a port.
    """

    key: str
    vif: dict[str, Any] = {}


class DetachInterface(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `detach_interface`. after: ids of workflows that may still be attaching the vif."""

    vif: dict[str, Any]
    after: tuple[str, ...] = ()


def of(api: ApiContext, found: FoundServer) -> list[Interface]:
    """Return the interfaces of a server, until they are completely detached: then the port can be attached again."""
    vifs = {vif["id"]: vif for vif in found.server.network_info}
    ports = api.network.list_ports(id=list(vifs)) if vifs else []
    shown = {port["id"]: port for port in ports if attached(port, found.server) or is_detaching(vifs[port["id"]])}
    return [Interface(shown[port], vif["tag"]) for port, vif in vifs.items() if port in shown]


def one(api: ApiContext, found: FoundServer, port: str) -> Interface:
    """Return the interface of a port. Raises InterfaceNotFound."""
    for interface in of(api, found):
        if interface.port["id"] == port:
            return interface
    raise InterfaceNotFound(server=found.uuid, port=port)


def attach(
    api: ApiContext, ctx: Context, found: FoundServer, wanted: Wanted, *, may_attach_external: bool
) -> Interface:
    """Bind a port to the server, or create one, and start to give the guest an interface for it.

    Raises InterfaceInvalid, NoNetwork, PortUnsupported, HostLacksResources, NetworkWithGuarantees, the errors of
    `actions.check` and `boot_networks.interfaces`, and those with which the network service refuses a port.
    """
    server, cell = in_cell(found)
    _check(wanted)
    actions.check(api, actions.ROWS["attach-interface"], server, ctx)
    entry = _interface(api, ctx, wanted, may_attach_external=may_attach_external)
    if "resource_request" in entry:
        entry = port_claims.with_provider(api, server, entry)
    given, key = entry["port"], ids.new_uuid()
    vif = vif_of(api.network.show_port(given), entry) if given else {}

    def params(connection: Connection) -> AttachInterface:
        if given:
            change_vifs(connection, server.uuid, lambda vifs: _with_new(vifs, vif, server))
        return AttachInterface(key, vif)

    call = begin_call(api, ctx, found, "attach-interface", params)
    with call.made(refused=lambda connection: change_vifs(connection, server.uuid, lambda vifs: without(vifs, given))):
        if given:
            port = _bind(api, api.cells.database(cell), server, entry, vif)
        else:
            (port,) = create_ports(api, server, [_port(server, entry, key)])
    vif = vif_of(port, entry)
    call.go_on(
        AttachInterface(key, vif),
        lambda connection: change_vifs(connection, server.uuid, lambda vifs: _with_bound(vifs, vif)),
        remove=lambda: _unbind_unused(api, found, port) if given else api.network.delete_port(port["id"]),
    )
    port_names.publish(api, ctx, server, port, entry)
    return Interface(port, wanted.tag)


def _unbind_unused(api: ApiContext, found: FoundServer, port: Port) -> None:
    """Unbind a user's port, unless a later request has attached it to the server."""
    server = servers.get(api.cells.database(in_cell(found)[1]), found.uuid)
    if server is None or server.deleted or all(vif["id"] != port["id"] for vif in server.network_info):
        for bound in api.network.list_ports(id=port["id"], device_id=found.uuid):
            unbind(api, bound)


def _check(wanted: Wanted) -> None:
    if wanted.network and wanted.port:
        raise InterfaceInvalid(why="Must not input both network_id and port_id")
    if wanted.fixed_ip and not wanted.network:
        raise InterfaceInvalid(why="Must input network_id when request IP address")


def _interface(api: ApiContext, ctx: Context, wanted: Wanted, *, may_attach_external: bool) -> boot_networks.Interface:
    named = {"uuid": wanted.network, "port": wanted.port, "fixed_ip": wanted.fixed_ip, "tag": wanted.tag}
    asked = [named] if wanted.network or wanted.port else None
    found = boot_networks.interfaces(api, ctx, asked, may_attach_external=may_attach_external)
    if not found:
        raise NoNetwork(project=ctx.project_id)
    entry = found[0] | {"tag": wanted.tag}
    if "vnic_type" in entry:
        raise PortUnsupported(port=wanted.port, what=f"a device of the type {entry['vnic_type']}")
    return entry


def _bind(api: ApiContext, database: Database, server: Server, entry: boot_networks.Interface, vif: Vif) -> Port:
    """Claim what a port needs of the server's host, and bind it. Nothing stays claimed if one of the two is refused.

    Without an answer of the other service, the workflow releases the claim.
    """
    try:
        if vif["resources"]:
            port_claims.settle(api, database, server.uuid, vif["resources"])
        return bind(api, server, vif["id"], entry)
    except KilonovaError as error:
        if error.status < 500:
            port_claims.release(api, database, server.uuid, vif)
        if isinstance(error, AllocationRefused):
            raise port_claims.lacking(server, entry) from error
        raise


def _port(server: Server, entry: boot_networks.Interface, key: str) -> Port:
    body = new_port(server, entry, ())
    body["binding:profile"][MADE_BY] = key
    return body


def detach(api: ApiContext, ctx: Context, found: FoundServer, port: str) -> None:
    """Start to take an interface from the guest. Its port is then deleted, or unbound if the user had provided it.

    Raises InterfaceNotFound, InterfaceDetaching and the errors of `actions.check`.
    """
    _, cell = in_cell(found)

    def params(connection: Connection) -> DetachInterface:
        change_vifs(connection, found.uuid, lambda vifs: _with_mark(vifs, port, found.uuid))
        server = servers.read(connection, found.uuid)
        vif = next(vif for vif in (server.network_info if server else ()) if vif["id"] == port)
        live = journal.live_of(connection, api.database(cell)[1], found.uuid)
        return DetachInterface(vif, tuple(other.id for other in live if other.name == "attach_interface"))

    begin(api, ctx, found, "detach-interface", params)


# -- the list in the server's row --------------------------------------------------------------------------------------


def _with_new(vifs: list[Vif], new: Vif, server: Server) -> list[Vif]:
    if any(vif["id"] == new["id"] for vif in vifs):
        raise PortTaken(id=new["id"], device=server.uuid)
    return [*vifs, new]


def _with_bound(vifs: list[Vif], bound: Vif) -> list[Vif]:
    """Return the interfaces with a port as it is after its binding. The mark of `detach` stays."""
    if any(vif["id"] == bound["id"] for vif in vifs):
        return [vif | bound if vif["id"] == bound["id"] else vif for vif in vifs]
    return [*vifs, bound]


def _with_mark(vifs: list[Vif], port: str, server: str) -> list[Vif]:
    vif = next((vif for vif in vifs if vif["id"] == port), None)
    if vif is None:
        raise InterfaceNotFound(server=server, port=port)
    if is_detaching(vif):
        raise InterfaceDetaching(server=server, port=port)
    return [one | {"detaching": True} if one is vif else one for one in vifs]
