"""The network and subnet resources: their API attributes, validation, creation and deletion."""

from __future__ import annotations

import ipaddress
from dataclasses import replace

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import CALLER_PROJECT
from kilonova.embedded.network import (
    addresses,
    dns,
    errors,
    field_types,
    qos,
    segments,
    sharing,
    subnet_checks,
    subnet_neighbours,
    subnet_pools,
)
from kilonova.embedded.network.api_conventions import (
    ADMINS,
    CONVENTIONS,
    NAMED,
    build_revision,
    require_owner,
    require_writer,
    store_revision,
)
from kilonova.embedded.network.availability_zones import ZONE_ATTRIBUTES, ZONED_CONVENTIONS
from kilonova.embedded.network.device_owners import (
    DELETED_WITH_NETWORK,
    ROUTER_GATEWAY,
    ROUTER_INTERFACE,
    announce_change,
)
from kilonova.embedded.network.listing import match_nothing
from kilonova.embedded.network.tables import (
    NETWORKS,
    SUBNET_POOLS,
    SUBNETS,
    allocations,
    floating_ips,
    networks,
    ports,
    rbac_policies,
    routers,
    subnets,
)
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Converted, Enum, Field, Int, Null, Obj, Str
from kilonova.sql.connection import Connection

_NO_GATEWAY_GIVEN = "default"
_DEFAULT_EXTERNAL = {"external": True, "is_default": True}
_DEFAULT_MTU = 1500
_SUBNETS_IN = (
    sa.select(SUBNETS.c.network_id, SUBNETS.c.id, SUBNETS.c.ip_version, SUBNET_POOLS.c.address_scope_id)
    .outerjoin(SUBNET_POOLS)
    .where(SUBNETS.c.network_id.in_(sa.bindparam("networks", type_=sa.String, expanding=True)))
    .order_by(SUBNETS.c.created_at, SUBNETS.c.id)
)
_EXTERNAL_AMONG = sa.select(NETWORKS.c.id).where(
    NETWORKS.c.external, NETWORKS.c.id.in_(sa.bindparam("networks", type_=sa.String, expanding=True))
)


# -- networks ----------------------------------------------------------------------------------------------------


def _create_network(c: Connection, caller: Caller, row: Row) -> None:
    segments.complete(c, row)
    _check_default(c, row)
    qos.check_usable(c, caller, row)
    row["qos_policy_id"] = row["qos_policy_id"] or qos.find_default_id(c, row["project_id"])
    NETWORK.insert(c, row)
    if row["external"]:
        sharing.grant_to_all(c, "network", sharing.EXTERNAL, row)
    if row["physical_network"] is not None:
        caller.api.guaranteed()


def _update_network(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    _update_qos_policy(c, caller, row, changes)
    segments.apply_changes(c, row, changes)
    if changes.get("is_default") or changes.get("external"):
        _check_default(c, row | changes)
    for subnet in addresses.list_subnets(c, row["id"]) if "mtu" in changes else ():
        subnet_checks.check_mtu(row | changes, subnet["ip_version"])
    if changes.get("external") and not row["external"]:
        sharing.grant_to_all(c, "network", sharing.EXTERNAL, row)
    elif row["external"] and changes.get("external") is False:
        check_can_become_internal(c, row)
        rbac_policies.delete(c, {"object_id": row["id"], "action": sharing.EXTERNAL})


def _check_default(c: Connection, row: Row) -> None:
    for other in networks.find(c, _DEFAULT_EXTERNAL) if _DEFAULT_EXTERNAL.items() <= row.items() else ():
        if other["id"] != row["id"]:
            raise errors.DefaultExternalNetworkExists(id=other["id"])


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
    """Delete a network with its subnets and unused floating IPs. Raises NetworkInUse while it has users' ports."""
    for floating in floating_ips.find(c, {"floating_network_id": row["id"], "port_id": None}, lock=True):
        floating_ips.remove(c, floating)
        ports.delete(c, floating["own_port_id"])
    ports.delete(c, {"network_id": row["id"], "device_owner": DELETED_WITH_NETWORK})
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
        Attribute("mtu", Converted(Int(0, 9216), lambda mtu: int(mtu) or _DEFAULT_MTU), _DEFAULT_MTU),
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
    neighbours = subnet_neighbours.take(c, caller, network)
    _choose_cidr(c, caller, row, neighbours[row["ip_version"]].pool_ids)
    cidr = ipaddress.ip_network(row["cidr"])
    if row["gateway_ip"] == _NO_GATEWAY_GIVEN:
        is_first = cidr.version == 6 or cidr.num_addresses <= 2
        subnet_checks.check(caller, row, row | {"gateway_ip": None})
        row["gateway_ip"] = str(cidr[0 if is_first else 1])
    else:
        subnet_checks.check(caller, row, row)
    subnet_checks.check_mtu(network, cidr.version)
    neighbours[cidr.version].add(row)
    if not row["allocation_pools"]:
        row["allocation_pools"] = addresses.build_default_pools(cidr, row["gateway_ip"])
    else:
        addresses.check_pools(cidr, row["allocation_pools"], row["gateway_ip"])
    SUBNET.insert(c, row)
    subnet_neighbours.keep(caller, store_revision(c, NETWORK, network, {}), neighbours)
    if addresses.is_automatic(row):
        _add_automatic_addresses(c, caller, row)


def _choose_cidr(c: Connection, caller: Caller, row: Row, pool_ids: set[str | None]) -> None:
    """Allocate a new subnet's CIDR from the pool that it requests; without a pool, the request must have a CIDR."""
    cidr, length = row["cidr"], row.get("prefixlen")
    if cidr is not None and length is not None:
        raise errors.BadRequest("Only one of cidr and prefixlen may be given.")
    if cidr is not None and ipaddress.ip_network(cidr).version != row["ip_version"]:
        raise errors.InvalidInput(reason=f"the range {cidr} is not of IP version {row['ip_version']}")
    if cidr is None and row["allocation_pools"]:
        raise errors.BadRequest("allocation_pools need a cidr.")
    pool = subnet_pools.find_for_subnet(c, caller, row)
    if pool is None and cidr is None:
        raise errors.BadRequest("A subnet needs a cidr, a subnetpool_id or use_default_subnetpool.")
    subnet_pools.check_affinity(c, pool, pool_ids)
    pool_ids.clear()  # they all fit this subnet's pool, so a request's next subnet need only fit that one
    if pool is not None:
        cidr = subnet_pools.allocate(c, caller, pool, row["project_id"], cidr, length)
        row |= {"subnetpool_id": pool["id"], "cidr": cidr}


def _add_automatic_addresses(c: Connection, caller: Caller, subnet: Row) -> None:
    """Give each port of the network its address in a new automatic subnet."""
    for port in ports.find(c, {"network_id": subnet["network_id"]}, lock=True):
        owner = port["device_owner"]
        if owner != ROUTER_INTERFACE and owner in (subnet["service_types"] or [owner]):
            added = [addresses.derive_address(subnet, port)]
            addresses.assign(c, port["id"], added)
            _store_addresses(c, caller, port, port["fixed_ips"] + added)


def _store_addresses(c: Connection, caller: Caller, port: Row, fixed_ips: list[Row]) -> None:
    ports.update(c, port["id"], build_revision(port, {"fixed_ips": fixed_ips}))
    announce_change(caller, port)
    if port["device_owner"] == ROUTER_GATEWAY and (router := routers.get(c, port["device_id"])):
        gateway = router["external_gateway_info"] | {"external_fixed_ips": fixed_ips}
        routers.update(c, router["id"], build_revision(router, {"external_gateway_info": gateway}))


def _revise_network(c: Connection, caller: Caller, subnet: Row) -> None:
    """Count a subnet's change as its network's. Raises PolicyNotAuthorized unless the caller may change either."""
    for network in networks.find(c, {"id": subnet["network_id"]}, lock=True):
        if subnet["project_id"] != caller.project_id:
            require_owner(caller, NETWORK, network)
        store_revision(c, NETWORK, network, {})


def _derive_subnet(c: Connection, rows: list[Row]) -> None:
    keys = list({row["network_id"] for row in rows})
    external = set(c.execute(_EXTERNAL_AMONG, {"networks": keys}).scalars()) if keys else set()
    for row in rows:
        row["router:external"] = row["network_id"] in external


def _update_subnet(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    _revise_network(c, caller, row)
    new = row | changes
    subnet_checks.check(caller, new, {name: value for name, value in changes.items() if value != row[name]})
    if row["gateway_ip"] not in (None, new["gateway_ip"]):
        for port in _list_ports(c, {"subnet_id": row["id"], "key": addresses.to_sort_key(row["gateway_ip"])}):
            if port["device_owner"] in (ROUTER_INTERFACE, ROUTER_GATEWAY):
                raise errors.GatewayIpInUse(ip=row["gateway_ip"], port=port["id"])
    if new["allocation_pools"] is None:
        raise errors.InvalidInput(reason="'allocation_pools': a list is needed")
    if "gateway_ip" in changes or "allocation_pools" in changes:
        addresses.check_pools(ipaddress.ip_network(row["cidr"]), new["allocation_pools"], new["gateway_ip"])
        changes["next_key"] = None


def _list_ports(c: Connection, allocation: Row) -> list[Row]:
    keys = {found["port_id"] for found in allocations.find(c, allocation)}
    return ports.find(c, {"id": keys}, lock=True) if keys else []


def _delete_subnet(c: Connection, caller: Caller, row: Row) -> None:
    """Delete a subnet. Ports lose their automatic addresses in it; most others keep it from being deleted."""
    _revise_network(c, caller, row)
    for port in _list_ports(c, {"subnet_id": row["id"]}):
        owner = port["device_owner"]
        if owner == ROUTER_INTERFACE or not (addresses.is_automatic(row) or owner in DELETED_WITH_NETWORK):
            raise errors.SubnetInUse(id=row["id"])
        _store_addresses(c, caller, port, [fixed for fixed in port["fixed_ips"] if fixed["subnet_id"] != row["id"]])
    allocations.delete(c, {"subnet_id": row["id"]})
    subnets.remove(c, row)


_POOL = Obj(Field("start", field_types.ADDRESS, required=True), Field("end", field_types.ADDRESS, required=True))
_SERVICE_TYPE = Str(max=255, pattern=r"^(compute|network|neutron):[^\x00]*$")
_MODE = Enum(None, "slaac", "dhcpv6-stateful", "dhcpv6-stateless")
SUBNET = Resource(
    "subnet", "subnets", subnets, errors.SubnetNotFound,
    replace(CONVENTIONS, may_change=require_writer, may_delete=require_writer),
    (
        *NAMED,
        Attribute("network_id", field_types.UUID, REQUIRED, set="create"),
        Attribute("ip_version", field_types.IP_VERSION, REQUIRED, set="create"),
        Attribute("cidr", field_types.CIDR_OR_NONE, set="create"),
        Attribute("gateway_ip", field_types.GATEWAY, _NO_GATEWAY_GIVEN),
        Attribute("allocation_pools", field_types.List(_POOL, null=True, repeatable=lambda pool: True)),
        Attribute("enable_dhcp", field_types.FLAG, True),
        Attribute("dns_nameservers", field_types.List(field_types.ADDRESS, 5, full=errors.DNSNameServersExhausted), ()),
        Attribute("host_routes", field_types.List(field_types.ROUTE, 20, full=errors.HostRoutesExhausted), ()),
        Attribute("ipv6_ra_mode", _MODE, set="create"),
        Attribute("ipv6_address_mode", _MODE, set="create"),
        Attribute("subnetpool_id", field_types.UUID_OR_NONE, set="create"),
        Attribute("prefixlen", Int(0, 128), set="create", column="", at={}),
        Attribute("use_default_subnetpool", field_types.FLAG, False, set="create", column="", at={}),
        Attribute("service_types", field_types.List(_SERVICE_TYPE), (),
                  get=lambda row, req: row["service_types"] or []),
        Attribute("dns_publish_fixed_ip", field_types.FLAG, False),
        Attribute("router:external", column=""),
        Attribute("segment_id", Null, column="", seen_by=ADMINS),
    ),
    services="see",
    shared={
        "network_id": sa.select(NETWORKS.c.id).where(
            sa.or_(NETWORKS.c.project_id == CALLER_PROJECT, NETWORKS.c.id.in_(sharing.select_granted("network")))
        )
    },
    filters={
        "segment_id": match_nothing,
        "shared": sharing.build_filter(SUBNETS.c.network_id, "network", sharing.SHARED),
        "router:external": sharing.build_filter(SUBNETS.c.network_id, "network", sharing.EXTERNAL),
    },
    create=_create_subnet,
    update=_update_subnet,
    delete=_delete_subnet,
    derive=_derive_subnet,
)  # fmt: skip
