"""The networks and routers of a cloud file.

With the security groups, they are written in one transaction, and not through the API, which chooses ids.
"""

from __future__ import annotations

import ipaddress
from contextlib import suppress

from kilonova.all_in_one.cloud_file import security_groups
from kilonova.all_in_one.cloud_file.network_writer import Writer, get_given
from kilonova.all_in_one.cloud_file.requests import blame
from kilonova.conf.cloud_file import CloudFile, Network, Router, Subnet
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import router_interfaces, routers, tables
from kilonova.embedded.network.api_conventions import INTERNAL_ROLES, NetworkContext
from kilonova.embedded.network.networks import NETWORK, SUBNET
from kilonova.embedded.network.routers import ROUTER
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Caller


class _RollBack(Exception):
    pass


def apply(api: NetworkContext, file: CloudFile, projects: dict[str, str]) -> None:
    """Create or update the resources of the network service. projects: ids by lower-case name."""
    caller = Caller(api, projects["admin"], INTERNAL_ROLES, service=True)
    crud.commit(caller, lambda c: _write(Writer(c, caller, file, projects)))
    api.changed.set()


def check(api: NetworkContext, file: CloudFile, projects: dict[str, str]) -> None:
    """Raise the error that `apply` would raise, without changing anything. The projects need not exist."""
    caller = Caller(api, projects["admin"], INTERNAL_ROLES, service=True)
    with suppress(_RollBack), api.database.write() as c:
        _write(Writer(c, caller, file, projects))
        raise _RollBack


def _write(writer: Writer) -> None:
    file, implied, without_pools = writer.file, [], []
    security_groups.write(writer)
    for network in sorted(file.declared.networks, key=lambda one: not one.is_default):
        with blame(file, network):
            row = _ensure_network(writer, network)
        subnets = _ensure_subnets(writer, network, row)
        without_pools += [key for key, one in zip(subnets, network.subnets, strict=True) if one.allocation_pools == ()]
        if network.gateway:
            name, lines = f"{network.name[:248]}-router", {"": network.get_line("gateway") or 1}
            router = Router(name=name, gateway=network.gateway, subnets=tuple(subnets), lines=lines)
            implied.append((router, row["project_id"]))
    for router, owner in (*implied, *((one, writer.get_owner(one, one.project)) for one in file.declared.routers)):
        _ensure_router(writer, router, owner)
    # Neutron gives a new subnet the whole range for an empty list, and a router's gateway needs an address from it.
    for key in without_pools:
        writer.update(SUBNET, crud.fetch(writer.c, writer.caller, SUBNET, key), {"allocation_pools": []})


def _ensure_network(writer: Writer, network: Network) -> Row:
    owner = writer.get_owner(network, network.project or ("admin" if network.external else None))
    wanted: Row = {"name": network.name, "router:external": network.external, "shared": network.shared}
    wanted |= get_given(network, "mtu", "is_default", "port_security_enabled", "admin_state_up", "dns_domain")
    is_first = network.external and network.is_default is None
    first = {"is_default": True} if is_first and not tables.networks.any(writer.c, {"is_default": True}) else {}
    fixed = {"project_id": owner} | get_given(network, "vlan_transparent")
    return writer.ensure(NETWORK, network, writer.match(NETWORK, network.id, network.name, owner), wanted, first, fixed)


def _ensure_subnets(writer: Writer, network: Network, parent: Row) -> list[str]:
    """Create or update the subnets of a network, and return their ids.

    An entry stands for the subnet with its id, or else with its range, or else with its name and an undeclared range.
    """
    declared = {str(ipaddress.ip_network(one.cidr)): one for one in network.subnets}
    by_cidr = {row["cidr"]: row for row in tables.subnets.find(writer.c, {"network_id": parent["id"]})}
    by_name = {row["name"]: row for cidr, row in by_cidr.items() if cidr not in declared}
    ids = []
    for cidr, subnet in declared.items():
        row = tables.subnets.get(writer.c, subnet.id) if subnet.id else None
        row = row or by_cidr.get(cidr) or by_name.get(_get_subnet_name(network, subnet))
        with blame(writer.file, subnet):
            ids.append(_ensure_subnet(writer, network, parent, subnet, [row] if row else [])["id"])
    return ids


def _get_subnet_name(network: Network, subnet: Subnet) -> str:
    return subnet.name or f"{network.name[:248]}-subnet"


def _ensure_subnet(writer: Writer, network: Network, parent: Row, subnet: Subnet, found: list[Row]) -> Row:
    cidr = ipaddress.ip_network(subnet.cidr)
    place = {"network_id": parent["id"], "cidr": str(cidr)}
    modes = get_given(subnet, "ipv6_address_mode", "ipv6_ra_mode")
    wanted = {
        "name": _get_subnet_name(network, subnet),
        "enable_dhcp": bool(modes) or not network.external,
        **get_given(subnet, "enable_dhcp", "gateway_ip", "dns_nameservers", "allocation_pools", "host_routes"),
        **get_given(subnet, "service_types", "dns_publish_fixed_ip"),
        **({"gateway_ip": None} if subnet.no_gateway else {}),
    }
    first = {"project_id": parent["project_id"], "ip_version": cidr.version}
    return writer.ensure(SUBNET, subnet, found, wanted, first, place | modes)


def _ensure_router(writer: Writer, router: Router, owner: str) -> None:
    file, c = writer.file, writer.c
    with blame(file, router):
        wanted = {"name": router.name} | get_given(router, "admin_state_up")
        found = writer.match(ROUTER, router.id, router.name, owner)
        row = writer.ensure(ROUTER, router, found, wanted, {}, {"project_id": owner})
    if router.gateway:
        external = writer.resolve(NETWORK, router.gateway, {"external": True}, router, "gateway")
        gateway = {"network_id": external["id"]} | get_given(router, "enable_snat")
        if not gateway.items() <= (row["external_gateway_info"] or {}).items():
            with blame(file, router, "gateway"):
                crud.update_internal(c, writer.caller, ROUTER, row["id"], {"external_gateway_info": gateway})
    connected = {fixed["subnet_id"] for port in routers.list_interfaces(c, row["id"]) for fixed in port["fixed_ips"]}
    row = crud.fetch(c, writer.caller, ROUTER, row["id"])
    declared = [writer.resolve(SUBNET, name, {}, router, "subnets")["id"] for name in router.subnets]
    with blame(file, router, "subnets"):
        router_interfaces.connect_subnets(c, writer.caller, row, [key for key in declared if key not in connected])
    with blame(file, router, "routes"):
        writer.update(ROUTER, row, get_given(router, "routes"))
