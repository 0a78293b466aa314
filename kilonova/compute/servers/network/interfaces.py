"""List, attach and detach a server's network interfaces. `workflows.interfaces` updates the guest.

The server's database row lists its interfaces. An interface is added when its port is bound, and removed when the guest
has released it. Every change of the list locks the row, so that a port cannot be attached twice.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

import msgspec

from kilonova.bus.calls import INTERFACES_UNSUPPORTED, WORKFLOW_OVERRIDDEN
from kilonova.clients.placement import AllocationRefused
from kilonova.compute.api_context import ApiContext
from kilonova.compute.crash_safe_call import begin_call
from kilonova.compute.servers import actions
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.network import boot_networks, port_allocations, port_devices, port_dns
from kilonova.compute.servers.network.boot_networks import PortTaken
from kilonova.compute.servers.network.port_binding import (
    Vif,
    bind,
    build_port_body,
    change_vifs,
    create_ports,
    exclude_vif,
    is_detaching,
    to_vif,
    unbind,
)
from kilonova.compute.servers.network.port_ownership import Port, is_attached
from kilonova.core import ids
from kilonova.core.concurrency import host_waits
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, KilonovaError, NotFound, Unavailable
from kilonova.core.pci.ports import ACCELERATOR_VNIC_TYPES
from kilonova.core.server import Server, normalize_vifs
from kilonova.db.queries import servers
from kilonova.db.queries.workflows import journal, workflow_progress
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

ATTACHMENT_PROFILE_KEY: Final = "kilonova_attachment"
"""Key in the binding profile of a port that `attach` has created: the `key` of its workflow's parameters."""


class InterfaceNotFound(NotFound):
    """The server does not have the port."""

    code, message = "interface_not_found", "Instance {server} does not have a port with id {port}."


class InterfaceDetaching(Conflict):
    """An earlier request is already detaching the interface."""

    code, message = "interface_detaching", "Port {port} is already being detached from instance {server}."


class InterfaceInvalid(Invalid):
    """The request names both a network and a port, or a fixed IP without a network."""

    code, message = "interface_invalid", "{why}"


class AcceleratorPortFixed(Invalid):
    """A server gets a port with an accelerator only when it is created, and keeps it until it is deleted."""

    code = "accelerator_port_fixed"
    message = "Port {port} has an accelerator. Such a port cannot be attached to an existing instance, or detached."


class NoNetwork(Invalid):
    """The request names no network, and the project has none."""

    code, message = "no_network", "No specific network was requested and none are available for project {project}."


class InterfaceAttachFailed(KilonovaError):
    """The port could not be bound or plugged. The cause may name the host, so only the action's events have it."""

    code, message = "interface_attach_failed", "Failed to attach network adapter device to {server}"


class InterfaceAttachUnsupported(Invalid):
    """The driver of the server's host cannot attach devices."""

    code, message = "interface_attach_unsupported", "Attaching interfaces is not supported for instance {server}."


class InterfaceAttachCancelled(Conflict):
    """A later action, such as a deletion, has cancelled the attachment."""

    code = "interface_attach_cancelled"
    message = "The interface was not attached, because another action on instance {server} has cancelled this one."


class InterfaceAttachTimeout(Unavailable):
    """The attachment took longer than `[DEFAULT] rpc_response_timeout`."""

    code = "interface_attach_timeout"
    message = (
        "Port {port} was not attached to instance {server} within {seconds} seconds. The attachment continues; the "
        "instance's list of actions shows its result."
    )
    is_outage = True


_ATTACH_ERRORS: Final[dict[str, type[KilonovaError]]] = {
    INTERFACES_UNSUPPORTED: InterfaceAttachUnsupported,
    "cancelled": InterfaceAttachCancelled,
    WORKFLOW_OVERRIDDEN: InterfaceAttachCancelled,
}
"""The errors of an attach request, by the error code of its workflow. All other codes give InterfaceAttachFailed."""


@dataclass(frozen=True, slots=True)
class Interface:
    """A Neutron port of the server, and its device tag."""

    port: Port
    tag: str | None


@dataclass(frozen=True, slots=True)
class InterfaceRequest:
    """A request to attach an interface. Without a network or port, the project's only network is used."""

    network: str | None = None
    port: str | None = None
    fixed_ip: str | None = None
    tag: str | None = None


class AttachInterface(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `attach_interface`, which plugs a port into a running or stopped server.

    key: identifies the port if the API request created it but died before recording it.
    vif: the interface as stored in the server's row; empty until the port exists.
    """

    key: str
    vif: dict[str, Any] = {}


class DetachInterface(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `detach_interface`.

    after: the ids of the workflows to wait for, because they may still be attaching this interface.
    """

    vif: dict[str, Any]
    after: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        normalize_vifs([self.vif])


def list_interfaces(api: ApiContext, found: FoundServer) -> list[Interface]:
    """List a server's interfaces, including those still being detached, whose ports cannot be reused yet."""
    vifs = {vif["id"]: vif for vif in found.server.network_info}
    ports = api.network.list_ports(id=list(vifs)) if vifs else []
    visible = {port["id"]: port for port in ports if is_attached(port, found.server) or is_detaching(vifs[port["id"]])}
    return [Interface(visible[port], vif["tag"]) for port, vif in vifs.items() if port in visible]


def get_interface(api: ApiContext, found: FoundServer, port: str) -> Interface:
    """Return the interface of a port. Raises InterfaceNotFound."""
    for interface in list_interfaces(api, found):
        if interface.port["id"] == port:
            return interface
    raise InterfaceNotFound(server=found.uuid, port=port)


def attach_and_wait(
    api: ApiContext, ctx: Context, found: FoundServer, request: InterfaceRequest, *, may_attach_external: bool
) -> Interface:
    """Attach an interface, and wait until the guest has it, or until a failed attachment has released the port.

    Raises InterfaceAttachFailed, InterfaceAttachUnsupported, InterfaceAttachCancelled, InterfaceAttachTimeout,
    TooManyWaiting, and the errors of `attach`.
    """
    database, tables = api.database(require_cell(found)[1])
    timeout = api.settings.rpc_response_timeout
    with host_waits.waiting_for(found.server.host):
        port, workflow = attach(api, ctx, found, request, may_attach_external=may_attach_external)
        end = host_waits.poll(lambda: workflow_progress.get_end(database, tables, workflow), timeout)
    if end is None:
        raise InterfaceAttachTimeout(server=found.uuid, port=port["id"], seconds=timeout)
    if not end.succeeded:
        raise _ATTACH_ERRORS.get(end.error_code, InterfaceAttachFailed)(server=found.uuid)
    with suppress(KilonovaError):  # the attachment has succeeded, even if the port's new status cannot be read
        port = api.network.show_port(port["id"])
    return Interface(port, request.tag)


def attach(
    api: ApiContext, ctx: Context, found: FoundServer, request: InterfaceRequest, *, may_attach_external: bool
) -> tuple[Port, str]:
    """Bind an existing or new port to the server, and return it with the id of the workflow that plugs it.

    Raises InterfaceInvalid, NoNetwork, AcceleratorPortFixed, HostLacksResources, NetworkWithGuarantees, the errors of
    `actions.check`, `boot_networks.resolve_interfaces` and `port_devices.choose`, and Neutron's errors for a port.
    """
    server, cell = require_cell(found)
    _check_request(request)
    actions.check(api, actions.ROWS["attach-interface"], server, ctx)
    entry = _resolve_interface(api, ctx, request, may_attach_external=may_attach_external)
    if "resource_request" in entry:
        entry = port_allocations.select_providers(api, server, entry)
    if "pci_request" in entry:
        entry = entry | {"device": port_devices.choose(api, ctx, server, [entry])[entry["port"]]}
    user_port_id, key = entry["port"], ids.new_uuid()
    vif = to_vif(api.network.show_port(user_port_id), entry) if user_port_id else {}

    def params(connection: Connection) -> AttachInterface:
        if user_port_id:
            change_vifs(connection, server.uuid, lambda vifs: _append_vif(vifs, vif, server))
        return AttachInterface(key, vif)

    call = begin_call(api, ctx, found, "attach-interface", params)
    with call.guard(
        refused=lambda connection: change_vifs(connection, server.uuid, lambda vifs: exclude_vif(vifs, user_port_id))
    ):
        if user_port_id:
            port = _bind(api, api.cells.database(cell), server, entry, vif)
        else:
            (port,) = create_ports(api, server, [_build_port_body(server, entry, key)])
    vif = to_vif(port, entry)
    call.proceed(
        AttachInterface(key, vif),
        lambda connection: change_vifs(connection, server.uuid, lambda vifs: _merge_bound_vif(vifs, vif)),
        remove=lambda: _unbind_unused(api, found, port) if user_port_id else api.network.delete_port(port["id"]),
    )
    port_dns.publish(api, ctx, server, port, entry)
    return port, call.workflow.id


def _unbind_unused(api: ApiContext, found: FoundServer, port: Port) -> None:
    """Unbind a user's port, unless a later request has attached it to the server."""
    server = servers.get(api.cells.database(require_cell(found)[1]), found.uuid)
    if server is None or server.deleted or all(vif["id"] != port["id"] for vif in server.network_info):
        for bound in api.network.list_ports(id=port["id"], device_id=found.uuid):
            unbind(api, bound)


def _check_request(request: InterfaceRequest) -> None:
    if request.network and request.port:
        raise InterfaceInvalid(why="Must not input both network_id and port_id")
    if request.fixed_ip and not request.network:
        raise InterfaceInvalid(why="Must input network_id when request IP address")


def _resolve_interface(
    api: ApiContext, ctx: Context, request: InterfaceRequest, *, may_attach_external: bool
) -> boot_networks.Interface:
    requested_entry = {"uuid": request.network, "port": request.port, "fixed_ip": request.fixed_ip, "tag": request.tag}
    requested = [requested_entry] if request.network or request.port else None
    resolved = boot_networks.resolve_interfaces(api, ctx, requested, may_attach_external=may_attach_external)
    if not resolved:
        raise NoNetwork(project=ctx.project_id)
    if "device_profile" in resolved[0]:
        raise AcceleratorPortFixed(port=request.port)
    return resolved[0] | {"tag": request.tag}


def _bind(api: ApiContext, database: Database, server: Server, entry: boot_networks.Interface, vif: Vif) -> Port:
    """Claim a port's resources in Placement, and bind the port to the server's host.

    If Placement or Neutron rejects the request, this function releases the claim. If either does not respond, the
    `attach_interface` workflow releases it.
    """
    try:
        if vif["resources"]:
            port_allocations.sync_allocations(api, database, server.uuid, vif["resources"])
        return bind(api, server, vif["id"], entry)
    except KilonovaError as error:
        if error.status < 500:
            port_allocations.release(api, database, server.uuid, vif)
        if isinstance(error, AllocationRefused):
            raise port_allocations.build_shortage_error(server, entry) from error
        raise


def _build_port_body(server: Server, entry: boot_networks.Interface, key: str) -> Port:
    body = build_port_body(server, entry, ())
    body["binding:profile"][ATTACHMENT_PROFILE_KEY] = key
    return body


def detach(api: ApiContext, ctx: Context, found: FoundServer, port: str) -> None:
    """Start detaching an interface. Its port is then deleted, or unbound if the user provided it.

    Raises InterfaceNotFound, InterfaceDetaching, AcceleratorPortFixed and the errors of `actions.check`.
    """
    _, cell = require_cell(found)

    def params(connection: Connection) -> DetachInterface:
        change_vifs(connection, found.uuid, lambda vifs: _mark_detaching(vifs, port, found.uuid))
        server = servers.read(connection, found.uuid)
        vif = next(vif for vif in (server.network_info if server else ()) if vif["id"] == port)
        live = journal.list_live(connection, api.database(cell)[1], found.uuid)
        return DetachInterface(vif, tuple(other.id for other in live if other.name == "attach_interface"))

    start_action(api, ctx, found, "detach-interface", params)


# -- the list in the server's row --------------------------------------------------------------------------------------


def _append_vif(vifs: list[Vif], new: Vif, server: Server) -> list[Vif]:
    if any(vif["id"] == new["id"] for vif in vifs):
        raise PortTaken(id=new["id"], device=server.uuid)
    return [*vifs, new]


def _merge_bound_vif(vifs: list[Vif], bound: Vif) -> list[Vif]:
    """Return the interface list updated with a newly bound port, preserving any `detaching` flag."""
    if any(vif["id"] == bound["id"] for vif in vifs):
        return [vif | bound if vif["id"] == bound["id"] else vif for vif in vifs]
    return [*vifs, bound]


def _mark_detaching(vifs: list[Vif], port: str, server: str) -> list[Vif]:
    vif = next((vif for vif in vifs if vif["id"] == port), None)
    if vif is None:
        raise InterfaceNotFound(server=server, port=port)
    if is_detaching(vif):
        raise InterfaceDetaching(server=server, port=port)
    if vif["vnic_type"] in ACCELERATOR_VNIC_TYPES:
        raise AcceleratorPortFixed(port=port)
    return [other | {"detaching": True} if other is vif else other for other in vifs]
