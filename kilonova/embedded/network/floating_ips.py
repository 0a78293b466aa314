"""Floating IPs: addresses of an external network that a router translates to a port's fixed address."""

from __future__ import annotations

import ipaddress

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import dns, errors, qos
from kilonova.embedded.network import ports as port_rules
from kilonova.embedded.network.api_conventions import ADMINS, CONVENTIONS, MANAGERS, STANDARD, TAGS
from kilonova.embedded.network.device_owners import DHCP, FLOATING, ROUTER_INTERFACE, announce_change
from kilonova.embedded.network.field_types import IPV4_OR_NONE, UUID, UUID_OR_NONE
from kilonova.embedded.network.networks import NETWORK
from kilonova.embedded.network.ports import DISASSOCIATED, PORT
from kilonova.embedded.network.tables import ALLOCATIONS, PORTS, ROUTERS, SUBNETS, floating_ips, ports
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.sql.connection import Connection

# Anyone may connect a router to a shared network; an untrusted router could divert a floating IP's traffic.
_IS_GATEWAY = ALLOCATIONS.c.ip_address == SUBNETS.c.gateway_ip
_IS_TRUSTED = sa.or_(
    _IS_GATEWAY,
    ROUTERS.c.project_id == SUBNETS.c.project_id,
    ROUTERS.c.project_id == sa.bindparam("project", type_=sa.String),
)
_ROUTERS_ON = (
    sa.select(ROUTERS.c.id, ROUTERS.c.external_gateway_info)
    .join(PORTS, PORTS.c.device_id == ROUTERS.c.id)
    .join(ALLOCATIONS, ALLOCATIONS.c.port_id == PORTS.c.id)
    .join(SUBNETS, SUBNETS.c.id == ALLOCATIONS.c.subnet_id)
    .where(PORTS.c.device_owner == ROUTER_INTERFACE, _IS_TRUSTED)
    .where(ALLOCATIONS.c.subnet_id == sa.bindparam("subnet", type_=sa.String))
    .order_by(_IS_GATEWAY.desc(), ROUTERS.c.created_at, ROUTERS.c.id)
)


def _create(c: Connection, caller: Caller, row: Row) -> None:
    network = fetch(c, caller, NETWORK, row["floating_network_id"])
    if not network["external"]:
        raise errors.BadRequest(f"Network {network['id']} is not an external network.")
    if bool(row["dns_name"]) != bool(row["dns_domain"]):
        raise errors.BadRequest("dns_name and dns_domain go together.")
    qos.check_usable(c, caller, row)
    port = port_rules.build_service_port(network, FLOATING, row["id"], "", fixed_ips=_get_requested_ips(row))
    port_rules.add(c, network, port, versions=(4,))
    if not any("." in fixed["ip_address"] for fixed in port["fixed_ips"]):
        place = f"subnet {row['subnet_id']}" if row.get("subnet_id") else f"network {network['id']}"
        raise errors.BadRequest(f"The {place} has no IPv4 addresses for a floating IP.")
    row["own_port_id"], row["floating_ip_address"] = port["id"], port["fixed_ips"][0]["ip_address"]
    if row["port_id"] is None and row["fixed_ip_address"] is not None:
        raise errors.BadRequest("fixed_ip_address needs a port_id.")
    row |= (
        DISASSOCIATED if row["port_id"] is None else _associate(c, caller, row, row["port_id"], row["fixed_ip_address"])
    )
    FLOATING_IP.insert(c, row)


def _get_requested_ips(row: Row) -> list[dict[str, str]] | None:
    requested = {}
    if row.get("floating_ip_address") is not None:
        requested["ip_address"] = row["floating_ip_address"]
    if row.get("subnet_id") is not None:
        requested["subnet_id"] = row["subnet_id"]
    return [requested] if requested else None


def _associate(c: Connection, caller: Caller, row: Row, port_id: str, fixed: str | None) -> Row:
    port = fetch(c, caller, PORT, port_id)
    if port["project_id"] != row["project_id"] and not caller.privileged:
        raise errors.BadRequest(f"Port {port_id} belongs to another project than the floating IP.")
    if port["device_owner"] == DHCP:
        raise errors.BadRequest(f"Port {port_id} belongs to a DHCP server, and cannot have a floating IP.")
    ipv4_ips = [fixed_ip for fixed_ip in port["fixed_ips"] if ipaddress.ip_address(fixed_ip["ip_address"]).version == 4]
    if fixed is None and len(ipv4_ips) > 1:
        raise errors.BadRequest(f"Port {port_id} has several IPv4 addresses: name one as fixed_ip_address.")
    chosen = next((fixed_ip for fixed_ip in ipv4_ips if fixed in (None, fixed_ip["ip_address"])), None)
    if chosen is None:
        raise errors.BadRequest(f"Port {port_id} has no fixed IPv4 address{f' {fixed}' if fixed else ''}.")
    for other in floating_ips.find(c, {"port_id": port_id, "fixed_ip_address": chosen["ip_address"]}):
        if other["id"] != row["id"]:
            raise errors.FloatingIPPortAlreadyAssociated(ip=chosen["ip_address"], port=port_id)
    candidate_routers = c.execute(_ROUTERS_ON, {"subnet": chosen["subnet_id"], "project": port["project_id"]}).all()
    router = next(
        (key for key, info in candidate_routers if info and info["network_id"] == row["floating_network_id"]), None
    )
    if router is None:
        raise errors.ExternalGatewayForFloatingIPNotFound(
            subnet=chosen["subnet_id"], network=row["floating_network_id"], port=port_id
        )
    announce_change(caller, port)
    return {"port_id": port_id, "fixed_ip_address": chosen["ip_address"], "router_id": router, "status": "ACTIVE"}


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    qos.check_usable(c, caller, changes)
    if changes.get("fixed_ip_address") and not changes.get("port_id"):
        raise errors.BadRequest("fixed_ip_address needs a port_id.")
    if not changes:  # Neutron's oldest way to disassociate
        changes["port_id"] = None
    if "port_id" not in changes:
        changes.pop("fixed_ip_address", None)
        return
    if row["port_id"] is not None and changes["port_id"] != row["port_id"]:
        announce_change(caller, ports.get(c, row["port_id"]))
    if changes["port_id"] is None:
        changes |= DISASSOCIATED
    else:
        changes |= _associate(c, caller, row, changes["port_id"], changes.get("fixed_ip_address"))


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if row["port_id"] is not None:
        announce_change(caller, ports.get(c, row["port_id"]))
    floating_ips.remove(c, row)
    ports.delete(c, row["own_port_id"])


_PORT_DETAILS = ("name", "network_id", "mac_address", "admin_state_up", "status", "device_id", "device_owner")


def _derive(c: Connection, rows: list[Row]) -> None:
    port_ids = {row["port_id"] for row in rows} - {None}
    found = ports.find(c, {"id": port_ids}) if port_ids else ()
    details = {port["id"]: {name: port[name] for name in _PORT_DETAILS} for port in found}
    for row in rows:
        row["port_details"] = details.get(row["port_id"])


FLOATING_IP = Resource(
    "floatingip", "floatingips", floating_ips, errors.FloatingIPNotFound, CONVENTIONS,
    (
        *STANDARD,
        TAGS,
        Attribute("floating_network_id", UUID, REQUIRED, set="create"),
        Attribute("floating_ip_address", IPV4_OR_NONE, set="create", set_by=MANAGERS),
        Attribute("subnet_id", UUID_OR_NONE, set="create", seen_by=ADMINS, column=""),
        Attribute("port_id", UUID_OR_NONE),
        Attribute("fixed_ip_address", IPV4_OR_NONE),
        Attribute("port_details", column=""),
        Attribute("router_id"),
        Attribute("qos_policy_id", UUID_OR_NONE),
        Attribute("dns_name", dns.NAME, "", set="create"),
        Attribute("dns_domain", dns.ZONE, "", set="create"),
        Attribute("status", default="DOWN"),
    ),
    create=_create,
    update=_update,
    delete=_delete,
    derive=_derive,
)  # fmt: skip
