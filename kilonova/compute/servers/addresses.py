"""Gives fixed and floating IP addresses to servers, and takes them away, as the network service's ports have them."""

from __future__ import annotations

from typing import Any

from kilonova.clients.network import FixedIpInUse, FloatingIpNotFound, NoMoreFixedIps
from kilonova.clients.rest import RemoteConflict, RemoteNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, network_info
from kilonova.compute.servers.lookup import FoundServer, in_cell
from kilonova.compute.servers.ports import Port, attached
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid


class NoFixedAddress(Invalid):
    """A floating IP leads to a fixed IPv4 address, which the server lacks."""

    code, message = "no_fixed_address", "Instance {server} has no fixed IPv4 address{wanted}."


class FloatingIpUnusable(Invalid):
    """The network service cannot let the floating IP lead to the server."""

    code, message = "floating_ip_unusable", "Floating IP {address} cannot be associated with {fixed}: {reason}"


class FloatingIpElsewhere(Conflict):
    """The floating IP does not lead to this server."""

    code, message = "floating_ip_elsewhere", "Floating IP {address} is not associated with instance {server}."


class NotOnNetwork(Invalid):
    """An address can be added only on a network to which the server is connected."""

    code, message = "not_on_network", "Instance {server} has no interface on network {network}."


class NoFreeAddress(Invalid):
    """All addresses of the network are in use."""

    code, message = "no_free_address", "Network {network} has no free address for instance {server}."


class AddressNotOnServer(Invalid):
    """No port of the server has the address."""

    code, message = "address_not_on_server", "Fixed IP {address} not found for instance {server}."


def associate(api: ApiContext, ctx: Context, found: FoundServer, address: str, fixed: str | None) -> None:
    """Let a floating IP lead to a server, also if it leads to another one now.

    fixed: the server's address to choose; None for the first IPv4 address. Raises FloatingIpNotFound, NoFixedAddress
    and FloatingIpUnusable.
    """
    port, chosen = _fixed_address(found, fixed)
    floating = _floating_ip(api, ctx, address)
    before = floating["port_id"] and api.network.list_ports(id=floating["port_id"])
    body = {"port_id": port, "fixed_ip_address": chosen}
    try:
        api.network.as_user(ctx).update_floatingip(floating["id"], body)
    except (RemoteConflict, RemoteNotFound) as error:
        raise FloatingIpUnusable(address=address, fixed=chosen, reason=error.text) from None
    for server in {found.uuid, *(one["device_id"] for one in before or ())}:
        network_info.refresh_server(api, server)


def disassociate(api: ApiContext, ctx: Context, found: FoundServer, address: str) -> None:
    """Take a floating IP from a server. Raises FloatingIpNotFound and FloatingIpElsewhere."""
    floating = _floating_ip(api, ctx, address)
    if floating["port_id"] not in {vif["id"] for vif in found.server.network_info}:
        raise FloatingIpElsewhere(address=address, server=found.uuid)
    api.network.as_user(ctx).update_floatingip(floating["id"], {"port_id": None})
    network_info.refresh_server(api, found.uuid)


def add_fixed(api: ApiContext, ctx: Context, found: FoundServer, network: str) -> None:
    """Give the server's port on a network one more address. Raises ServerLocked, NotOnNetwork and NoFreeAddress."""
    actions.check(api, actions.ROWS["addFixedIp"], found.server, ctx)
    port = next((port for port in _ports(api, found) if port["network_id"] == network), None)
    if port is None:
        raise NotOnNetwork(server=found.uuid, network=network)
    for subnet in api.network.list_subnets(network_id=network):
        if _change(api, port, [*port["fixed_ips"], {"subnet_id": subnet["id"]}]):
            network_info.refresh_server(api, found.uuid)
            return
    raise NoFreeAddress(server=found.uuid, network=network)


def remove_fixed(api: ApiContext, ctx: Context, found: FoundServer, address: str) -> None:
    """Take an address from the port that has it. Raises ServerLocked and AddressNotOnServer."""
    actions.check(api, actions.ROWS["removeFixedIp"], found.server, ctx)
    for port in _ports(api, found):
        kept = [fixed for fixed in port["fixed_ips"] if fixed["ip_address"] != address]
        if kept != port["fixed_ips"]:
            _change(api, port, kept)
            network_info.refresh_server(api, found.uuid)
            return
    raise AddressNotOnServer(server=found.uuid, address=address)


def inject(api: ApiContext, ctx: Context, found: FoundServer) -> None:
    """Read the server's interfaces anew from the network service. Raises ServerHasNoCell and ServerHasNoHost."""
    server, cell = in_cell(found)
    actions.check(api, actions.ROWS["injectNetworkInfo"], server, ctx)
    network_info.refresh(api, cell, server.uuid)


def _fixed_address(found: FoundServer, wanted: str | None) -> tuple[str, str]:
    """Return the port and the address to which a floating IP can lead."""
    for vif in found.server.network_info:
        for fixed in vif["fixed_ips"]:
            if fixed["version"] == 4 and wanted in (None, fixed["address"]):
                return vif["id"], fixed["address"]
    raise NoFixedAddress(server=found.uuid, wanted=f" {wanted}" if wanted else "")


def _floating_ip(api: ApiContext, ctx: Context, address: str) -> dict[str, Any]:
    found = api.network.as_user(ctx).list_floatingips(floating_ip_address=address)
    if not found:
        raise FloatingIpNotFound(floatingip=address)
    return found[0]


def _ports(api: ApiContext, found: FoundServer) -> list[Port]:
    if not found.server.network_info:
        return []
    return [port for port in api.network.list_ports(device_id=found.uuid) if attached(port, found.server)]


def _change(api: ApiContext, port: Port, fixed_ips: list[dict[str, str]]) -> bool:
    """Set the addresses of a port; False if there is no free one.

    With this service's own token: on a shared network, users may not change addresses themselves.
    """
    try:
        api.network.update_port(port["id"], {"fixed_ips": fixed_ips})
    except (NoMoreFixedIps, FixedIpInUse):
        return False
    return True
