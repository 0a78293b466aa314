"""Parsing of the networks in a server create request, and their validation against Neutron.

The result is a list of interfaces, which the workflow `build` creates later. An interface is a dictionary, because the
journal stores it: {network: {id, label, mtu}, port: id|None, fixed_ip, tag}. Existing ports may add vnic_type,
resource_request (as Neutron shows it), pci_request or device_profile (see `port_devices`), and project (see
`ports.get_owner_fields`). For dns_domain see `port_dns`.
"""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from typing import Any

from kilonova.clients.network import NetworkNotFound, PortNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network import port_devices, port_dns
from kilonova.compute.servers.network.port_binding import to_vif_network
from kilonova.compute.servers.network.port_ownership import get_owner_fields
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Forbidden, Invalid, OverQuota

EXTERNAL_RULE = "network:attach_external_network"

QOS_EXTENSIONS = frozenset(("port-resource-request", "port-resource-request-groups"))

_NETWORK_FIELDS = ["id", "name", "mtu", "dns_domain", "subnets", "shared", "router:external", "admin_state_up"]
"""What this module reads of a network. Neutron evaluates its policy for each field that it returns."""

Interface = dict[str, Any]


class NetworkUnusable(Invalid):
    """A requested network, port or address cannot be used."""

    code, message = "network_unusable", "{what} {id} {why}."


class RequestedNetworkNotFound(NetworkUnusable):
    """A requested network or port does not exist, or the caller may not see it."""

    code = "network_missing"


class AddressInUse(NetworkUnusable):
    """Another port has a requested address."""

    code = "address_taken"


class NetworkAmbiguous(Conflict):
    """The request names no network, and there are several."""

    code = "network_ambiguous"
    message = "Multiple possible networks found, use a Network ID to be more specific."


class PortTaken(Conflict):
    """The port is in use by another server."""

    code, message = "port_taken", "Port {id} is in use by {device}."


class ExternalNetworkForbidden(Forbidden):
    """The caller may not attach servers to external networks."""

    code, message = "external_network", "It is not allowed to create an interface on external network {id}."


class PortsOverQuota(OverQuota):
    """The port quota of the network service does not allow the servers."""

    code = "ports_over_quota"
    message = (
        "Quota exceeded for ports: Requested {requested}, but already used {used} of {limit} ports. "
        "An administrator raises it with: openstack quota set --ports <number> {project}"
    )


class SecurityGroupUnusable(Invalid):
    """A requested security group does not exist."""

    code, message = "security_group_unusable", "Security group {name} not found for project {project}."


class SecurityGroupAmbiguous(Conflict):
    """Several security groups have the requested name."""

    code, message = "security_group_ambiguous", "Multiple security groups found matching '{name}'. Use an ID."


def resolve_interfaces(
    api: ApiContext, ctx: Context, requested: list[dict[str, Any]] | str | None, *, may_attach_external: bool
) -> list[Interface]:
    """Resolve a request's `networks` to the interfaces that each new server gets.

    requested: the request's list, `"none"`, `"auto"`, or None. With None the server gets the project's only network, or
    no interface if there is no network. Raises NetworkAmbiguous if there are several.
    """
    if requested == "none":
        return []
    if requested and not isinstance(requested, str):
        return _resolve_requested(api, ctx, list(requested), may_attach_external)
    usable = [
        _check_network(net, may_attach_external) for net in _find_default_network(api, ctx, auto=requested == "auto")
    ]
    if not usable and requested == "auto":
        usable = [api.network.show_network(api.network.auto_allocate(ctx.project_id))]
    return [_from_network(net, {}) for net in usable]


def _find_default_network(api: ApiContext, ctx: Context, *, auto: bool) -> list[dict[str, Any]]:
    """Return the project's only network as a one-item list, or an empty list if it has none.

    External networks count only if they are shared and the project has no other network. Raises NetworkAmbiguous if
    there are several networks.
    """
    networks = api.network.as_user(ctx).list_networks(ctx.project_id, fields=_NETWORK_FIELDS)
    if auto:  # Neutron keeps a network disabled while it builds or removes an allocated topology
        networks = [net for net in networks if net.get("shared") or net.get("admin_state_up", True)]
    usable = [net for net in networks if not net.get("router:external")] or [
        net for net in networks if net.get("shared")
    ]
    if len(usable) > 1:
        raise NetworkAmbiguous
    return usable


def _resolve_requested(
    api: ApiContext, ctx: Context, requested: list[dict[str, Any]], may_attach_external: bool
) -> list[Interface]:
    network = api.network.as_user(ctx)
    network_ids = [entry["uuid"] for entry in requested if not entry.get("port") and entry.get("uuid")]
    networks = {net["id"]: net for net in network.list_networks(ids=network_ids, fields=_NETWORK_FIELDS)}
    resolved: list[Interface] = []
    seen_ports: set[str] = set()
    for entry in requested:
        port_id, uuid = entry.get("port"), entry.get("uuid")
        if port_id:
            if port_id in seen_ports:
                raise NetworkUnusable(what="Port", id=port_id, why="is named twice")
            seen_ports.add(port_id)
            resolved.append(_from_port(api, ctx, port_id, entry))
            continue
        if not uuid or not ids.is_uuid_like(uuid):
            raise NetworkUnusable(what="Network", id=uuid, why="is neither a network's nor a port's UUID")
        if uuid not in networks:
            raise RequestedNetworkNotFound(what="Network", id=uuid, why="could not be found")
        resolved.append(_from_network(_check_network(networks[uuid], may_attach_external), entry))
        if entry.get("fixed_ip"):
            _check_address(api, ctx, uuid, entry["fixed_ip"])
    return resolved


def _check_address(api: ApiContext, ctx: Context, net: str, address: str) -> None:
    """Raise an error unless a requested fixed IP is free and in one of the network's subnets.

    The address is not reserved. If another port takes it before the build, the build fails.
    """
    network = api.network.as_user(ctx)
    parsed = ip_address(address)
    if not any(parsed in ip_network(subnet["cidr"]) for subnet in network.list_subnets(network_id=net)):
        raise NetworkUnusable(what="Fixed IP", id=address, why=f"is in no subnet of network {net}")
    if network.list_ports(network_id=net, fixed_ips=f"ip_address={address}"):
        raise AddressInUse(what="Fixed IP", id=address, why="is in use")


def _check_network(net: dict[str, Any], may_attach_external: bool) -> dict[str, Any]:
    if not net.get("subnets"):
        raise NetworkUnusable(what="Network", id=net["id"], why="requires a subnet in order to boot servers on")
    if net.get("router:external") and not net.get("shared") and not may_attach_external:
        raise ExternalNetworkForbidden(id=net["id"])
    return net


def _from_network(net: dict[str, Any], entry: dict[str, Any], port: dict[str, Any] | None = None) -> Interface:
    return {
        "network": to_vif_network(net),
        "port": None,
        "fixed_ip": entry.get("fixed_ip"),
        "tag": entry.get("tag"),
    } | port_dns.get_dns_domain_entry(net, port)


def _from_port(api: ApiContext, ctx: Context, port_id: str, entry: dict[str, Any]) -> Interface:
    if entry.get("fixed_ip"):
        raise NetworkUnusable(what="Port", id=port_id, why="has addresses already: no fixed IP can be given with it")
    network = api.network.as_user(ctx)
    try:
        port = network.show_port(port_id)
        net = network.show_network(port["network_id"])
    except PortNotFound:
        raise RequestedNetworkNotFound(what="Port", id=port_id, why="could not be found") from None
    except NetworkNotFound:
        raise NetworkUnusable(what="Port", id=port_id, why="is on a network that could not be found") from None
    if port.get("device_id"):
        raise PortTaken(id=port_id, device=port["device_id"])
    if not port.get("fixed_ips") and port.get("ip_allocation") not in ("deferred", "none"):
        raise NetworkUnusable(what="Port", id=port_id, why="requires a fixed IP in order to be used")
    return (
        _from_network(net, {"tag": entry.get("tag")}, port)
        | {"port": port_id}
        | get_owner_fields(port, ctx)
        | _get_host_requirements(api, port)
    )


def _get_host_requirements(api: ApiContext, port: dict[str, Any]) -> dict[str, Any]:
    """Return a port's vnic_type, device and resource_request. Neutron shows the last only to service users."""
    kind = port.get("binding:vnic_type", "normal")
    needs = {} if kind == "normal" else {"vnic_type": kind} | port_devices.get_request_entry(api, port)
    policies = [port.get(name, "not shown") for name in ("qos_policy_id", "qos_network_policy_id")]
    if any(policies) and QOS_EXTENSIONS & api.network.list_extensions():
        resource_request = api.network.show_port(port["id"]).get("resource_request")
        needs |= {"resource_request": resource_request} if resource_request else {}
    return needs


def check_quota(api: ApiContext, ctx: Context, requested: list[Interface], least: int, most: int) -> int:
    """Return how many servers the port quota allows, up to `most`.

    Raises PortsOverQuota if it is below `least`.
    """
    new_ports = sum(1 for interface in requested if not interface["port"])
    if not new_ports:
        return most
    limit, used = api.network.as_user(ctx).get_quota_usage(ctx.project_id, "port")
    if limit < 0:
        return most
    fitting = max(0, limit - used) // new_ports
    if fitting < least:
        raise PortsOverQuota(requested=new_ports * least, used=used, limit=limit, project=ctx.project_id)
    return min(most, fitting)


def resolve_security_groups(api: ApiContext, ctx: Context, names: list[str]) -> list[str]:
    """Resolve security group names or ids to ids; return an empty list if only `default` is requested.

    The project's own groups take precedence over groups shared with it.
    """
    if not names or set(names) == {"default"}:
        return []
    network = api.network.as_user(ctx)
    own = network.list_security_groups(ctx.project_id, fields=["id", "name"])
    shared = [] if all(_match_groups(own, name) for name in names) else list_shared_groups(api, ctx)
    chosen: dict[str, None] = {}
    for name in names:
        matching = _match_groups(own, name) or _match_groups(shared, name)
        if not matching:
            raise SecurityGroupUnusable(name=name, project=ctx.project_id)
        if len(matching) > 1:
            raise SecurityGroupAmbiguous(name=name)
        chosen[matching[0]] = None
    return list(chosen)


def list_shared_groups(api: ApiContext, ctx: Context) -> list[dict[str, Any]]:
    """Return the ids and names of the security groups that RBAC policies share with the caller's project."""
    if "security-groups-shared-filtering" not in api.network.list_extensions():
        return []
    return api.network.as_user(ctx).list_security_groups(shared=True, fields=["id", "name"])


def _match_groups(groups: list[dict[str, Any]], name: str) -> list[str]:
    return [group["id"] for group in groups if group["id"] == name] or [
        group["id"] for group in groups if group["name"] == name
    ]
