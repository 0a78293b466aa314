"""Adding and removing a server's fixed and floating IP addresses through its Neutron ports."""

from __future__ import annotations

from typing import Any

from kilonova.clients.network import FixedIpInUse, FloatingIpNotFound, NoMoreFixedIps
from kilonova.clients.rest import RemoteConflict, RemoteInvalid, RemoteNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.network import network_info
from kilonova.compute.servers.network.port_ownership import Port, is_attached
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid


class NoFixedAddress(Invalid):
    """The server has no fixed IPv4 address with which to associate the floating IP."""

    code, message = "no_fixed_address", "Instance {server} has no fixed IPv4 address{wanted}."


class FloatingIpUnusable(Invalid):
    """Neutron rejected the association of the floating IP with the server."""

    code, message = "floating_ip_unusable", "Floating IP {address} cannot be associated with {fixed}: {reason}"


class FloatingIpNotAssociated(Conflict):
    """The floating IP is not associated with this server."""

    code, message = "floating_ip_elsewhere", "Floating IP {address} is not associated with instance {server}."


class FixedIpNotRemovable(Invalid):
    """Neutron refuses to remove the address, for example because a floating IP is associated with it."""

    code, message = "fixed_ip_not_removable", "Fixed IP {address} cannot be removed: {reason}"


class NotOnNetwork(Invalid):
    """The server has no interface on the network on which an address was requested."""

    code, message = "not_on_network", "Instance {server} has no interface on network {network}."


class NoFreeAddress(Invalid):
    """All addresses of the network are in use."""

    code, message = "no_free_address", "Network {network} has no free address for instance {server}."


class AddressNotOnServer(Invalid):
    """No port of the server has the address."""

    code, message = "address_not_on_server", "Fixed IP {address} not found for instance {server}."


def associate(api: ApiContext, ctx: Context, found: FoundServer, address: str, fixed: str | None) -> None:
    """Associate a floating IP with a server, taking it from another server if necessary.

    fixed: the server's fixed address to use; None for the first IPv4 address. Raises FloatingIpNotFound, NoFixedAddress
    and FloatingIpUnusable.
    """
    port, fixed_address = _find_fixed_address(found, fixed)
    floating = _find_floating_ip(api, ctx, address)
    old_ports = floating["port_id"] and api.network.list_ports(id=floating["port_id"])
    body = {"port_id": port, "fixed_ip_address": fixed_address}
    try:
        api.network.as_user(ctx).update_floatingip(floating["id"], body)
    except (RemoteConflict, RemoteNotFound) as error:
        raise FloatingIpUnusable(address=address, fixed=fixed_address, reason=error.text) from None
    for server in {found.uuid, *(old_port["device_id"] for old_port in old_ports or ())}:
        network_info.refresh_server(api, server)


def disassociate(api: ApiContext, ctx: Context, found: FoundServer, address: str) -> None:
    """Disassociate a floating IP from a server. Raises FloatingIpNotFound and FloatingIpNotAssociated."""
    floating = _find_floating_ip(api, ctx, address)
    if floating["port_id"] not in {vif["id"] for vif in found.server.network_info}:
        raise FloatingIpNotAssociated(address=address, server=found.uuid)
    api.network.as_user(ctx).update_floatingip(floating["id"], {"port_id": None})
    network_info.refresh_server(api, found.uuid)


def add_fixed(api: ApiContext, ctx: Context, found: FoundServer, network: str) -> None:
    """Add a fixed IP to the server's port on a network. Raises ServerLocked, NotOnNetwork and NoFreeAddress."""
    actions.check(api, actions.ROWS["addFixedIp"], found.server, ctx)
    port = next((port for port in _list_ports(api, found) if port["network_id"] == network), None)
    if port is None:
        raise NotOnNetwork(server=found.uuid, network=network)
    for subnet in api.network.list_subnets(network_id=network):
        if _set_fixed_ips(api, port, [*port["fixed_ips"], {"subnet_id": subnet["id"]}]):
            network_info.refresh_server(api, found.uuid)
            return
    raise NoFreeAddress(server=found.uuid, network=network)


def remove_fixed(api: ApiContext, ctx: Context, found: FoundServer, address: str) -> None:
    """Remove a fixed IP from the server's port. Raises ServerLocked, AddressNotOnServer and FixedIpNotRemovable."""
    actions.check(api, actions.ROWS["removeFixedIp"], found.server, ctx)
    for port in _list_ports(api, found):
        remaining = [fixed for fixed in port["fixed_ips"] if fixed["ip_address"] != address]
        if remaining != port["fixed_ips"]:
            try:
                _set_fixed_ips(api, port, remaining)
            except (RemoteConflict, RemoteInvalid) as error:
                raise FixedIpNotRemovable(address=address, reason=error.text) from None
            network_info.refresh_server(api, found.uuid)
            return
    raise AddressNotOnServer(server=found.uuid, address=address)


def inject_network_info(api: ApiContext, ctx: Context, found: FoundServer) -> None:
    """Refresh the server's network info from Neutron (injectNetworkInfo).

    Raises ServerHasNoCell and ServerHasNoHost.
    """
    server, cell = require_cell(found)
    actions.check(api, actions.ROWS["injectNetworkInfo"], server, ctx)
    network_info.refresh(api, cell, server.uuid)


def _find_fixed_address(found: FoundServer, requested: str | None) -> tuple[str, str]:
    """Return the port id and fixed IPv4 address with which to associate a floating IP."""
    for vif in found.server.network_info:
        for fixed in vif["fixed_ips"]:
            if fixed["version"] == 4 and requested in (None, fixed["address"]):
                return vif["id"], fixed["address"]
    raise NoFixedAddress(server=found.uuid, wanted=f" {requested}" if requested else "")


def _find_floating_ip(api: ApiContext, ctx: Context, address: str) -> dict[str, Any]:
    matches = api.network.as_user(ctx).list_floatingips(floating_ip_address=address)
    if not matches:
        raise FloatingIpNotFound(floatingip=address)
    return matches[0]


def _list_ports(api: ApiContext, found: FoundServer) -> list[Port]:
    if not found.server.network_info:
        return []
    return [port for port in api.network.list_ports(device_id=found.uuid) if is_attached(port, found.server)]


def _set_fixed_ips(api: ApiContext, port: Port, fixed_ips: list[dict[str, str]]) -> bool:
    """Set the fixed IPs of a port; return False if no address is free.

    Uses the service token, because users may not change addresses on a shared network.
    """
    try:
        api.network.update_port(port["id"], {"fixed_ips": fixed_ips})
    except (NoMoreFixedIps, FixedIpInUse):
        return False
    return True
