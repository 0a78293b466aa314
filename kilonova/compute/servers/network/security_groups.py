"""The security groups of a server, which are read and changed on its Neutron ports."""

from __future__ import annotations

from collections.abc import Callable

from kilonova.clients.rest import RemoteInvalid
from kilonova.compute.api_context import ApiContext
from kilonova.compute.security_groups import SecurityGroups, load_remote_groups
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.network.boot_networks import list_shared_groups
from kilonova.compute.servers.network.port_ownership import Port, is_attached
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid, NotFound
from kilonova.core.server import Server


class GroupNotFound(NotFound):
    """No security group with this name or id is available to the caller's project."""

    code, message = "security_group_not_found", "Security group {name} not found for project {project}."


class GroupNotOnServer(NotFound):
    """None of the server's ports has the security group."""

    code, message = "security_group_not_on_server", "Security group {name} is not associated with instance {server}."


class ServerHasNoPorts(NotFound):
    """The server has no ports to which a security group could be applied."""

    code, message = "server_has_no_ports", "Instance {server} has no port, so it cannot have security groups."


class GroupAmbiguous(Conflict):
    """Several security groups have the name."""

    code, message = "security_group_ambiguous", "Multiple security groups found matching '{name}'. Use an ID."


class GroupUnusable(Invalid):
    """A port of the server cannot have the security group."""

    code, message = "security_group_unusable", "Security group {name} cannot be applied to port {port}: {reason}"


def list_for_server(api: ApiContext, ctx: Context, found: FoundServer) -> SecurityGroups:
    """Return the security groups of the server's ports that the caller can see."""
    used = sorted({group for port in _list_ports(api, found.server) for group in port.get("security_groups") or ()})
    if not used:
        return SecurityGroups([], {})
    network = api.network.as_user(ctx)
    return load_remote_groups(network, network.list_security_groups(id=used))


def add(api: ApiContext, ctx: Context, found: FoundServer, name: str) -> None:
    """Add a security group, given by name or id, to each port of a server.

    Raises GroupUnusable, and changes nothing, if a port has the group, no address or no port security.
    """
    group = _resolve_group_id(api, ctx, name)
    ports = _list_ports(api, found.server)
    if not ports:
        raise ServerHasNoPorts(server=found.uuid)
    for port in ports:
        if not port.get("port_security_enabled", True):
            raise GroupUnusable(name=name, port=port["id"], reason="its port security is disabled.")
        if not port.get("fixed_ips") and port.get("ip_allocation") != "deferred":
            raise GroupUnusable(name=name, port=port["id"], reason="it has no IP address.")
        if group in (port.get("security_groups") or ()):
            raise GroupUnusable(name=name, port=port["id"], reason="it has this group already.")
    _update_ports(api, ctx, name, ports, lambda groups: [*groups, group])


def remove(api: ApiContext, ctx: Context, found: FoundServer, name: str) -> None:
    """Remove a security group, given by name or id, from each port of a server."""
    group = _resolve_group_id(api, ctx, name)
    ports = [port for port in _list_ports(api, found.server) if group in (port.get("security_groups") or ())]
    if not ports:
        raise GroupNotOnServer(name=name, server=found.uuid)
    _update_ports(api, ctx, name, ports, lambda groups: [other for other in groups if other != group])


def _list_ports(api: ApiContext, server: Server) -> list[Port]:
    if not server.network_info:
        return []
    return [port for port in api.network.list_ports(device_id=server.uuid) if is_attached(port, server)]


def _resolve_group_id(api: ApiContext, ctx: Context, name: str) -> str:
    """Return the id of a security group."""
    network = api.network.as_user(ctx)
    matches = network.list_security_groups(id=name) if ids.is_uuid_like(name) else []
    matches = matches or network.list_security_groups(ctx.project_id, name=name)
    matches = matches or [group for group in list_shared_groups(api, ctx) if group["name"] == name]
    if not matches:
        raise GroupNotFound(name=name, project=ctx.project_id)
    if len(matches) > 1:
        raise GroupAmbiguous(name=name)
    return str(matches[0]["id"])


def _update_ports(
    api: ApiContext, ctx: Context, name: str, ports: list[Port], changed: Callable[[list[str]], list[str]]
) -> None:
    """Set each port's security groups to `changed(groups)`, using the caller's token for authorization."""
    network = api.network.as_user(ctx)
    for port in ports:
        groups = changed(list(port.get("security_groups") or ()))
        try:
            network.update_port(port["id"], {"security_groups": groups})
        except RemoteInvalid as error:
            raise GroupUnusable(name=name, port=port["id"], reason=error.text) from None
