"""The interfaces of routers. A router has a port for each IPv4 subnet, and one for the IPv6 subnets of a network."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import addresses, errors, sharing
from kilonova.embedded.network import ports as port_rules
from kilonova.embedded.network.api_conventions import Op, Request, require_owner, store_revision
from kilonova.embedded.network.device_owners import ROUTER_INTERFACE
from kilonova.embedded.network.field_types import UUID
from kilonova.embedded.network.networks import NETWORK, SUBNET
from kilonova.embedded.network.ports import PORT
from kilonova.embedded.network.routers import ROUTER, check_overlap, list_interfaces
from kilonova.embedded.network.tables import floating_ips, ports, rbac_policies, subnets
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import Caller, get_caller
from kilonova.http.fields import Field, Obj
from kilonova.sql.connection import Connection

Interface = tuple[Row, list[str]]
"""A port, and the subnets that a request has connected or disconnected."""


def _list_subnet_ids(port: Row) -> list[str]:
    return [fixed["subnet_id"] for fixed in port["fixed_ips"]]


def _add(c: Connection, caller: Caller, router: Row, body: Row) -> Interface:
    if len(body) != 1:
        raise errors.BadRequest("Name either subnet_id or port_id.")
    if "subnet_id" in body:
        return connect_subnets(c, caller, router, [body["subnet_id"]])[0], [body["subnet_id"]]
    port = _connect_port(c, caller, router, body["port_id"])
    return port, _list_subnet_ids(port)


def connect_subnets(c: Connection, caller: Caller, router: Row, subnet_ids: Sequence[str]) -> list[Row]:
    """Give a router the gateway addresses of subnets, and return the ports that have them."""
    requested = [_fetch_connectable(c, caller, subnet_id) for subnet_id in subnet_ids]
    _check_subnets(c, router, requested)
    by_port: dict[tuple[str, str | None], list[Row]] = {}  # by network and IPv4 subnet
    for subnet in requested:
        key = subnet["network_id"], subnet["id"] if subnet["ip_version"] == 4 else None
        by_port.setdefault(key, []).append({"subnet_id": subnet["id"], "ip_address": subnet["gateway_ip"]})
    ipv6_ports, connected = _find_ipv6_ports(c, router), []
    for (network_id, ipv4_subnet), fixed_ips in by_port.items():
        if ipv4_subnet is None and (port := ipv6_ports.get(network_id)):
            connected.append(_change_addresses(c, port, [*port["fixed_ips"], *fixed_ips]))
        else:
            connected.append(_create_port(c, router, fetch(c, caller, NETWORK, network_id), fixed_ips))
    return connected


def _fetch_connectable(c: Connection, caller: Caller, subnet_id: str) -> Row:
    subnet = fetch(c, caller, SUBNET, subnet_id)
    if subnet["gateway_ip"] is None:
        raise errors.BadRequest(f"Subnet {subnet_id} has no gateway address for the router.")
    grant = {"object_id": subnet["network_id"], "action": sharing.SHARED, "target_project": caller.project_id}
    if not (caller.privileged or subnet["project_id"] == caller.project_id or rbac_policies.any(c, grant)):
        raise errors.BadRequest(f"Subnet {subnet_id} is not owned by this project, and not shared with it by name.")
    return subnet


def _create_port(c: Connection, router: Row, network: Row, fixed: list[Row]) -> Row:
    port = port_rules.build_service_port(network, ROUTER_INTERFACE, router["id"], router["project_id"], fixed_ips=fixed)
    port_rules.add(c, network, port)
    return port


def _change_addresses(c: Connection, port: Row, fixed_ips: list[Row]) -> Row:
    changes = {"fixed_ips": fixed_ips}
    port_rules.change_addresses(c, port, changes)
    return store_revision(c, PORT, port, changes)


def _find_ipv6_ports(c: Connection, router: Row) -> dict[str, Row]:
    """Return the router's interfaces with IPv6 addresses, by network."""
    interfaces = reversed(list_interfaces(c, router["id"]))
    return {port["network_id"]: port for port in interfaces if any(":" in ip["ip_address"] for ip in port["fixed_ips"])}


def _connect_port(c: Connection, caller: Caller, router: Row, port_id: str) -> Row:
    port = fetch(c, caller, PORT, port_id, lock=True)
    if port["device_id"]:
        raise errors.PortInUse(id=port_id, device=port["device_id"])
    if not port["fixed_ips"]:
        raise errors.BadRequest(f"Port {port_id} has no address.")
    by_id = {subnet["id"]: subnet for subnet in subnets.find(c, {"id": _list_subnet_ids(port)})}
    versions = [by_id[key]["ip_version"] for key in _list_subnet_ids(port)]
    if versions.count(4) > 1:
        raise errors.BadRequest(f"Port {port_id} has several IPv4 addresses, and a router's port can have only one.")
    if 6 in versions and port["network_id"] in _find_ipv6_ports(c, router):
        raise errors.BadRequest(f"Router {router['id']} has a port with IPv6 addresses on this network already.")
    for fixed in () if caller.privileged else port["fixed_ips"]:
        subnet = by_id[fixed["subnet_id"]]
        if subnet["project_id"] != caller.project_id and not addresses.is_in_pools(subnet, fixed["ip_address"]):
            raise errors.BadRequest(f"{fixed['ip_address']} is outside the allocation pools of another's subnet.")
    _check_subnets(c, router, list(by_id.values()))
    changes = {"device_id": router["id"], "device_owner": ROUTER_INTERFACE, "status": "ACTIVE"}
    return store_revision(c, PORT, port, changes)


def _check_subnets(c: Connection, router: Row, requested: list[Row]) -> None:
    for subnet in requested:
        if subnet["ipv6_address_mode"] and not subnet["ipv6_ra_mode"]:
            raise errors.BadRequest(
                f"The subnet {subnet['cidr']} expects an external router. "
                f"To connect it to this one, create it with the ipv6_ra_mode {subnet['ipv6_address_mode']}."
            )
    gateway = router["external_gateway_info"]
    check_overlap(c, router, requested, addresses.list_subnets(c, gateway["network_id"]) if gateway else [])


def _remove(c: Connection, caller: Caller, router: Row, body: Row) -> Interface:
    interfaces, subnet_id = list_interfaces(c, router["id"]), body.get("subnet_id")
    if "port_id" in body:
        port = next((one for one in interfaces if one["id"] == body["port_id"]), None)
        if port is None:
            raise errors.RouterInterfaceNotFound(id=router["id"], what=body["port_id"])
        if subnet_id not in (None, *(leaving := _list_subnet_ids(port))):
            raise errors.SubnetMismatchForPort(port=port["id"], subnet=subnet_id)
    elif subnet_id:
        leaving = [fetch(c, caller, SUBNET, subnet_id)["id"]]
        port = next((one for one in interfaces if subnet_id in _list_subnet_ids(one)), None)
        if port is None:
            raise errors.RouterInterfaceNotFoundForSubnet(id=router["id"], subnet=subnet_id)
    else:
        raise errors.BadRequest("Name subnet_id or port_id.")
    _check_unused(c, router, leaving)
    if kept := [fixed for fixed in port["fixed_ips"] if fixed["subnet_id"] not in leaving]:
        _change_addresses(c, port, kept)
    else:
        ports.remove(c, port)
    return port, leaving


def _check_unused(c: Connection, router: Row, leaving: list[str]) -> None:
    cidrs = [ipaddress.ip_network(row["cidr"]) for row in subnets.find(c, {"id": leaving})]
    for floating in floating_ips.find(c, {"router_id": router["id"]}):
        if any(ipaddress.ip_address(floating["fixed_ip_address"]) in cidr for cidr in cidrs):
            raise errors.RouterInterfaceInUseByFloatingIP(id=router["id"], subnet=", ".join(leaving))
    if any(ipaddress.ip_address(route["nexthop"]) in cidr for route in router["routes"] for cidr in cidrs):
        raise errors.RouterInterfaceInUseByRoute(id=router["id"], subnet=", ".join(leaving))


def _handle(change: Callable[[Connection, Caller, Row, Row], Interface], req: Request) -> Row:
    caller = get_caller(req)

    def work(c: Connection) -> Row:
        router = fetch(c, caller, ROUTER, req.path["id"], lock=True)
        require_owner(caller, ROUTER, router)
        port, subnet_ids = change(c, caller, router, req.body)
        store_revision(c, ROUTER, router, {})
        return {
            "id": router["id"],
            "project_id": router["project_id"],
            "tenant_id": router["project_id"],
            "port_id": port["id"],
            "network_id": port["network_id"],
            "subnet_id": subnet_ids[0],
            "subnet_ids": subnet_ids,
        }

    return commit(caller, work)


_BODY: Final = Obj(Field("subnet_id", UUID), Field("port_id", UUID))
OPS: Final = tuple(
    Op("PUT", f"/v2.0/routers/{{id}}/{verb}_router_interface", partial(_handle, change), body=_BODY, errors=(409,))
    for verb, change in (("add", _add), ("remove", _remove))
)
