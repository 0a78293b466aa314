"""The network and subnet resources: their API attributes, validation, creation and deletion."""

from __future__ import annotations

import ipaddress

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import CALLER_PROJECT
from kilonova.embedded.network import addresses, dns, errors, field_types, qos, segments, sharing, subnet_pools
from kilonova.embedded.network.api_conventions import ADMINS, CONVENTIONS, NAMED, match_nothing
from kilonova.embedded.network.availability_zones import ZONE_ATTRIBUTES, ZONED_CONVENTIONS
from kilonova.embedded.network.tables import (
    NETWORKS,
    SUBNET_POOLS,
    SUBNETS,
    allocations,
    floating_ips,
    networks,
    ports,
    rbac_policies,
    subnets,
)
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Enum, Field, Int, Null, Obj, Str
from kilonova.sql.connection import Connection

_NO_GATEWAY_GIVEN = "default"
_SUBNETS_IN = (
    sa.select(SUBNETS.c.network_id, SUBNETS.c.id, SUBNETS.c.ip_version, SUBNET_POOLS.c.address_scope_id)
    .outerjoin(SUBNET_POOLS)
    .where(SUBNETS.c.network_id.in_(sa.bindparam("networks", type_=sa.String, expanding=True)))
    .order_by(SUBNETS.c.created_at, SUBNETS.c.id)
)


# -- networks ----------------------------------------------------------------------------------------------------


def _create_network(c: Connection, caller: Caller, row: Row) -> None:
    segments.complete(c, row)
    qos.check_usable(c, caller, row)
    row["qos_policy_id"] = row["qos_policy_id"] or qos.find_default_id(c, row["project_id"])
    NETWORK.insert(c, row)
    if row["external"]:
        sharing.grant_to_all(c, "network", sharing.EXTERNAL, row)
    if row["physical_network"] is not None:
        caller.api.guaranteed()


def _update_network(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    _update_qos_policy(c, caller, row, changes)
    segments.apply_changes(row, changes)
    if changes.get("external") and not row["external"]:
        sharing.grant_to_all(c, "network", sharing.EXTERNAL, row)
    elif row["external"] and changes.get("external") is False:
        check_can_become_internal(c, row)
        rbac_policies.delete(c, {"object_id": row["id"], "action": sharing.EXTERNAL})


def check_can_become_internal(c: Connection, row: Row) -> None:
    """Raise NetworkInUse while an external network has floating IPs, or ExternalNetworkInUse while it has routers."""
    if floating_ips.any(c, {"floating_network_id": row["id"]}):
        raise errors.NetworkInUse("The network has floating IPs; it must stay external.")
    if sharing.list_users(c, "network", sharing.EXTERNAL, row["id"]):
        raise errors.ExternalNetworkInUse(id=row["id"])


def _update_qos_policy(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    """Apply a network's new QoS policy to its ports.

    Raises QosPolicyNotFound, or QosGuaranteeReserved while a server has an allocation for the old policy's guarantee.
    """
    if changes.get("qos_policy_id", row["qos_policy_id"]) != row["qos_policy_id"]:
        qos.check_usable(c, caller, changes)
        qos.check_unreserved(c, network=row["id"])
        ports.update(c, {"network_id": row["id"]}, {"qos_network_policy_id": changes["qos_policy_id"]})


def delete_network(c: Connection, caller: Caller, row: Row) -> None:
    """Delete a network with its subnets. Raises NetworkInUse while it has ports."""
    if ports.any(c, {"network_id": row["id"]}):
        raise errors.NetworkInUse(id=row["id"])
    subnets.delete(c, {"network_id": row["id"]})
    sharing.delete_with_policies(c, NETWORK, row)


def _derive_network(c: Connection, rows: list[Row]) -> None:
    by_id = {row["id"]: row for row in rows}
    for row in rows:
        row["subnets"] = []
    for network, subnet, version, scope in c.execute(_SUBNETS_IN, {"networks": list(by_id)}) if rows else ():
        by_id[network]["subnets"].append(subnet)
        by_id[network][f"ipv{version}_address_scope"] = scope


NETWORK = sharing.make_shareable("network", Resource(
    "network", "networks", networks, errors.NetworkNotFound, ZONED_CONVENTIONS,
    (
        *NAMED,
        Attribute("admin_state_up", field_types.FLAG, True),
        Attribute("status", default="ACTIVE"),
        Attribute("shared", field_types.FLAG, False, set_by=ADMINS),
        Attribute("router:external", field_types.FLAG, False, set_by=ADMINS, column="external"),
        Attribute("is_default", field_types.FLAG, False, set_by=ADMINS),
        Attribute("port_security_enabled", field_types.FLAG, True),
        Attribute("mtu", Int(68, 9216), 1500),
        Attribute("vlan_transparent", field_types.FLAG, False, set="create"),
        *segments.PROVIDER_ATTRIBUTES,
        *ZONE_ATTRIBUTES,
        Attribute("qos_policy_id", field_types.UUID_OR_NONE),
        Attribute("dns_domain", dns.ZONE, ""),
        Attribute("subnets", default=(), column=""),
        Attribute("ipv4_address_scope", column=""),
        Attribute("ipv6_address_scope", column=""),
    ),
    services="see",
    create=_create_network,
    update=_update_network,
    delete=delete_network,
    derive=_derive_network,
))  # fmt: skip


# -- subnets -----------------------------------------------------------------------------------------------------


def _create_subnet(c: Connection, caller: Caller, row: Row) -> None:
    network = fetch(c, caller, NETWORK, row["network_id"], lock=True)
    if network["project_id"] != caller.project_id and not caller.privileged:
        raise errors.PolicyNotAuthorized(action=f"making a subnet on network {network['id']}")
    if network["project_id"] != row["project_id"] and not caller.privileged:
        raise errors.PolicyNotAuthorized(action="making a subnet for another project")
    neighbours = [
        other for other in addresses.list_subnets(c, network["id"]) if other["ip_version"] == row["ip_version"]
    ]
    _choose_cidr(c, caller, row, neighbours)
    cidr = ipaddress.ip_network(row["cidr"])
    _check_family(row, cidr)
    for other in neighbours:
        if cidr.overlaps(ipaddress.ip_network(other["cidr"])):
            raise errors.InvalidInput(
                reason=f"Requested subnet with cidr: {cidr} for network: {network['id']} overlaps with another subnet"
            )
    if row["gateway_ip"] == _NO_GATEWAY_GIVEN:
        row["gateway_ip"] = str(cidr[1] if cidr.num_addresses > 2 else cidr[0])
    _check_gateway(row["gateway_ip"], cidr)
    if not row["allocation_pools"]:
        row["allocation_pools"] = addresses.build_default_pools(cidr, row["gateway_ip"])
    else:
        addresses.check_pools(cidr, row["allocation_pools"], row["gateway_ip"])
    SUBNET.insert(c, row)


def _choose_cidr(c: Connection, caller: Caller, row: Row, neighbours: list[Row]) -> None:
    """Allocate a new subnet's CIDR from the pool that it requests; without a pool, the request must have a CIDR."""
    cidr, length = row["cidr"], row.get("prefixlen")
    if cidr is not None and length is not None:
        raise errors.HTTPBadRequest("Only one of cidr and prefixlen may be given.")
    if cidr is not None and ipaddress.ip_network(cidr).version != row["ip_version"]:
        raise errors.InvalidInput(reason=f"the range {cidr} is not of IP version {row['ip_version']}")
    if cidr is None and row["allocation_pools"]:
        raise errors.HTTPBadRequest("allocation_pools need a cidr.")
    pool = subnet_pools.find_for_subnet(c, caller, row)
    if pool is None and cidr is None:
        raise errors.HTTPBadRequest("A subnet needs a cidr, a subnetpool_id or use_default_subnetpool.")
    subnet_pools.check_affinity(c, pool, neighbours)
    if pool is not None:
        row |= {"subnetpool_id": pool["id"], "cidr": subnet_pools.allocate(c, pool, row["project_id"], cidr, length)}


def _check_family(row: Row, cidr: addresses.Network) -> None:
    modes = row["ipv6_ra_mode"], row["ipv6_address_mode"]
    if cidr.prefixlen == 0:
        raise errors.InvalidInput(reason="a range of the whole address space cannot be a subnet")
    if modes != (None, None):
        if cidr.version == 4:
            raise errors.InvalidInput(reason="ipv6_ra_mode and ipv6_address_mode are for IPv6")
        if not row["enable_dhcp"]:
            raise errors.InvalidInput(reason="ipv6_ra_mode and ipv6_address_mode need enable_dhcp")
        if None not in modes and modes[0] != modes[1]:
            raise errors.InvalidInput(reason="ipv6_ra_mode and ipv6_address_mode must be equal when both are given")
        if modes[1] in addresses.AUTOMATIC_MODES and cidr.prefixlen != 64:
            raise errors.InvalidInput(reason="automatic addresses need a /64")


def _check_gateway(gateway: str | None, cidr: addresses.Network) -> None:
    if gateway is None:
        return
    address = ipaddress.ip_address(gateway)
    low, high = addresses.get_host_range(cidr)
    local = address.version == 6 and address.is_link_local
    inside = low <= int(address) <= high or (address.version == 6 and address == cidr.network_address)
    if not local and (address.version != cidr.version or not inside):
        raise errors.InvalidInput(reason=f"the gateway {gateway} is not an address of {cidr}")


def _update_subnet(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    cidr = ipaddress.ip_network(row["cidr"])
    gateway = changes.get("gateway_ip", row["gateway_ip"])
    if "gateway_ip" in changes:
        _check_gateway(gateway, cidr)
        used = row["gateway_ip"] and allocations.find(
            c, {"subnet_id": row["id"], "key": addresses.to_sort_key(row["gateway_ip"])}
        )
        if used and gateway != row["gateway_ip"]:
            raise errors.SubnetInUse(f"The gateway {row['gateway_ip']} of subnet {row['id']} is used by a port.")
    if changes.get("allocation_pools", row) is None:
        raise errors.InvalidInput(reason="'allocation_pools': a list is needed")
    if "gateway_ip" in changes or "allocation_pools" in changes:
        addresses.check_pools(cidr, (row | changes)["allocation_pools"], gateway)
        changes["next_key"] = None


def _delete_subnet(c: Connection, caller: Caller, row: Row) -> None:
    if allocations.any(c, {"subnet_id": row["id"]}):
        raise errors.SubnetInUse(id=row["id"])
    subnets.remove(c, row)


_POOL = Obj(Field("start", field_types.ADDRESS, required=True), Field("end", field_types.ADDRESS, required=True))
_SERVICE_TYPE = Str(max=255, pattern=r"^(compute|network|neutron):[^\x00]*$")
_MODE = Enum(None, "slaac", "dhcpv6-stateful", "dhcpv6-stateless")
SUBNET = Resource(
    "subnet", "subnets", subnets, errors.SubnetNotFound, CONVENTIONS,
    (
        *NAMED,
        Attribute("network_id", field_types.UUID, REQUIRED, set="create"),
        Attribute("ip_version", field_types.IP_VERSION, REQUIRED, set="create"),
        Attribute("cidr", field_types.CIDR_OR_NONE, set="create"),
        Attribute("gateway_ip", field_types.ADDRESS_OR_NONE, _NO_GATEWAY_GIVEN),
        Attribute("allocation_pools", field_types.List(_POOL, null=True)),
        Attribute("enable_dhcp", field_types.FLAG, True),
        Attribute("dns_nameservers", field_types.List(field_types.ADDRESS, 5, full=errors.DNSNameServersExhausted), ()),
        Attribute("host_routes", field_types.List(field_types.ROUTE, 20, full=errors.HostRoutesExhausted), ()),
        Attribute("ipv6_ra_mode", _MODE, set="create"),
        Attribute("ipv6_address_mode", _MODE, set="create"),
        Attribute("subnetpool_id", field_types.UUID_OR_NONE, set="create"),
        Attribute("prefixlen", Int(0, 128), set="create", column="", at={}),
        Attribute("use_default_subnetpool", field_types.FLAG, False, set="create", column="", at={}),
        Attribute("service_types", field_types.List(_SERVICE_TYPE, merge=True), (),
                  get=lambda row, req: row["service_types"] or []),
        Attribute("dns_publish_fixed_ip", field_types.FLAG, False),
        Attribute("segment_id", Null, column="", seen_by=ADMINS),
    ),
    services="see",
    shared={
        "network_id": sa.select(NETWORKS.c.id).where(
            sa.or_(NETWORKS.c.project_id == CALLER_PROJECT, NETWORKS.c.id.in_(sharing.select_granted("network")))
        )
    },
    filters={"segment_id": match_nothing},
    create=_create_subnet,
    update=_update_subnet,
    delete=_delete_subnet,
)  # fmt: skip
