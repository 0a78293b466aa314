"""The security groups of a server. They belong to its ports, so they are read and changed at the network service."""

from __future__ import annotations

from collections.abc import Callable

from kilonova.clients.rest import RemoteInvalid
from kilonova.compute.api_context import ApiContext
from kilonova.compute.security_groups import SecurityGroups, with_sources
from kilonova.compute.servers.boot_networks import shared_groups
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.ports import Port, attached
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid, NotFound
from kilonova.core.server import Server


class GroupNotFound(NotFound):
    """No security group of the caller's project, or shared with it, has this name, and the caller sees no such id."""

    code, message = "security_group_not_found", "Security group {name} not found for project {project}."


class GroupNotOnServer(NotFound):
    """None of the server's ports has the security group."""

    code, message = "security_group_not_on_server", "Security group {name} is not associated with instance {server}."


class ServerHasNoPorts(NotFound):
    """Only ports can have security groups."""

    code, message = "server_has_no_ports", "Instance {server} has no port, so it cannot have security groups."


class GroupAmbiguous(Conflict):
    """Several security groups have the name."""

    code, message = "security_group_ambiguous", "Multiple security groups found matching '{name}'. Use an ID."


class GroupUnusable(Invalid):
    """The network service does not accept the security group for a port of the server."""

    code, message = "security_group_unusable", "Security group {name} cannot be applied to port {port}: {reason}"


def of(api: ApiContext, ctx: Context, found: FoundServer) -> SecurityGroups:
    """Return the security groups of the server's ports, as far as the caller may see them."""
    used = sorted({group for port in _ports(api, found.server) for group in port.get("security_groups") or ()})
    if not used:
        return SecurityGroups([], {})
    network = api.network.as_user(ctx)
    return with_sources(network, network.list_security_groups(id=used))


def add(api: ApiContext, ctx: Context, found: FoundServer, name: str) -> None:
    """Give a security group to each port of a server. name: a name or an id.

    Ports without addresses, or without port security, cannot have security groups and are left out.
    """
    group = _find(api, ctx, name)
    ports = _ports(api, found.server)
    if not ports:
        raise ServerHasNoPorts(server=found.uuid)
    able = [port for port in ports if port.get("port_security_enabled", True) and port.get("fixed_ips")]
    _change(api, ctx, name, able, lambda groups: groups if group in groups else [*groups, group])


def remove(api: ApiContext, ctx: Context, found: FoundServer, name: str) -> None:
    """Take a security group from each port of a server. name: a name or an id."""
    group = _find(api, ctx, name)
    having = [port for port in _ports(api, found.server) if group in (port.get("security_groups") or ())]
    if not having:
        raise GroupNotOnServer(name=name, server=found.uuid)
    _change(api, ctx, name, having, lambda groups: [other for other in groups if other != group])


def _ports(api: ApiContext, server: Server) -> list[Port]:
    if not server.network_info:
        return []
    return [port for port in api.network.list_ports(device_id=server.uuid) if attached(port, server)]


def _find(api: ApiContext, ctx: Context, name: str) -> str:
    """Return the id of a security group."""
    network = api.network.as_user(ctx)
    found = network.list_security_groups(id=name) if ids.is_uuid_like(name) else []
    found = found or network.list_security_groups(ctx.project_id, name=name)
    found = found or [group for group in shared_groups(api, ctx) if group["name"] == name]
    if not found:
        raise GroupNotFound(name=name, project=ctx.project_id)
    if len(found) > 1:
        raise GroupAmbiguous(name=name)
    return str(found[0]["id"])


def _change(
    api: ApiContext, ctx: Context, name: str, ports: list[Port], changed: Callable[[list[str]], list[str]]
) -> None:
    """Store `changed(groups)` for each port. The user's own token decides whether this is allowed."""
    network = api.network.as_user(ctx)
    for port in ports:
        before = list(port.get("security_groups") or ())
        groups = changed(before)
        if groups == before:
            continue
        try:
            network.update_port(port["id"], {"security_groups": groups})
        except RemoteInvalid as error:
            raise GroupUnusable(name=name, port=port["id"], reason=error.text) from None
