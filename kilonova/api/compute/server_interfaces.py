"""/servers/{id}/os-interface: the network interfaces of a server."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.clients.network import NoMoreFixedIps
from kilonova.compute.servers.network import interfaces
from kilonova.compute.servers.network.boot_networks import (
    EXTERNAL_RULE,
    AddressInUse,
    NetworkAmbiguous,
    RequestedNetworkNotFound,
)
from kilonova.compute.servers.network.interfaces import Interface, InterfaceRequest
from kilonova.http.fields import IP, TAG, UUID, Arr, Field, Obj, Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import TEXT, TEXT_OR_NONE, whole
from kilonova.http.views import Out, View, attr

_RULE = "os_compute_api:os-attach-interfaces:"
_PATH = "/servers/{server_id}/os-interface"

_FIXED_IPS = Arr(Obj(Field("ip_address", IP, required=True)), 1, 1)
CREATE = Obj(
    Field(
        "interfaceAttachment",
        Obj(
            Field("net_id", UUID),
            Field("port_id", UUID),
            Field("fixed_ips", _FIXED_IPS),
            Field("tag", TAG, since="2.49"),
        ),
    )
)


def _port_getter(name: str) -> Any:
    return lambda interface, req: interface.port[name]


def _format_fixed_ips(interface: Interface, req: ServerRequest) -> Any:
    fixed = interface.port.get("fixed_ips") or ()
    return [{"subnet_id": entry["subnet_id"], "ip_address": entry["ip_address"]} for entry in fixed]


INTERFACE = View(
    "interface_attachment",
    Out("port_id", _port_getter("id")),
    Out("net_id", _port_getter("network_id")),
    Out("mac_addr", _port_getter("mac_address")),
    Out("port_state", _port_getter("status")),
    Out("fixed_ips", _format_fixed_ips, type=Arr(whole(subnet_id=TEXT, ip_address=TEXT))),
    Out("tag", attr("tag"), since="2.70", type=TEXT_OR_NONE),
)


def index(req: ServerRequest) -> dict[str, Any]:
    """List the interfaces of a server."""
    return {"interfaceAttachments": INTERFACE.render_list(interfaces.list_interfaces(req.api, req.target), req)}


def show(req: ServerRequest) -> dict[str, Any]:
    """Show an interface of a server."""
    return {"interfaceAttachment": INTERFACE.render(interfaces.get_interface(req.api, req.target, req.path["id"]), req)}


def create(req: ServerRequest) -> dict[str, Any]:
    """Attach an interface to a server: an existing port, or a new port on a network. Waits for the host."""
    body = req.body.get("interfaceAttachment") or {}
    fixed_ip = body["fixed_ips"][0]["ip_address"] if "fixed_ips" in body else None
    requested = InterfaceRequest(body.get("net_id"), body.get("port_id"), fixed_ip, body.get("tag"))
    external = req.allowed(EXTERNAL_RULE)
    interface = interfaces.attach_and_wait(req.api, req.ctx, req.target, requested, may_attach_external=external)
    return {"interfaceAttachment": INTERFACE.render(interface, req)}


def delete(req: ServerRequest) -> None:
    """Detach an interface from a server."""
    interfaces.detach(req.api, req.ctx, req.target, req.path["id"])


_QUERY = Query(strict="2.102")

OPS: Final = (
    Op(
        "GET", _PATH, index, policy=_RULE + "list", target=find_server, query=_QUERY, errors=(404, 501),
        response=wrap("interfaceAttachments", Arr(INTERFACE.type())),
    ),
    Op(
        "POST", _PATH, create, policy=_RULE + "create", also=(EXTERNAL_RULE,), target=find_server, body=CREATE,
        errors=(400, 403, 404, 409, 500, 501),
        faults={RequestedNetworkNotFound: 404, AddressInUse: 409, NetworkAmbiguous: 400, NoMoreFixedIps: 400},
        response=wrap("interfaceAttachment", INTERFACE.type()),
    ),
    Op(
        "GET", _PATH + "/{id}", show, policy=_RULE + "show", target=find_server, query=_QUERY, errors=(403, 404),
        response=wrap("interfaceAttachment", INTERFACE.type()),
    ),
    Op(
        "DELETE", _PATH + "/{id}", delete, policy=_RULE + "delete", target=find_server, ok=202,
        errors=(400, 404, 409, 501),
    ),
)  # fmt: skip
