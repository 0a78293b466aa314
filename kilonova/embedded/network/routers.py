"""Routers, their gateways and routes. `router_interfaces` connects them to subnets."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from operator import itemgetter
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import addresses, errors, qos, quotas
from kilonova.embedded.network import ports as port_rules
from kilonova.embedded.network.api_conventions import (
    ADMINS,
    NAMED,
    Op,
    Request,
    change_resource,
    store_revision,
)
from kilonova.embedded.network.availability_zones import ZONE_ATTRIBUTES, ZONED_CONVENTIONS
from kilonova.embedded.network.device_owners import ROUTER_GATEWAY, ROUTER_INTERFACE
from kilonova.embedded.network.field_types import FIXED_IP, FLAG, ROUTE, UUID, UUID_OR_NONE, List, names_only_a_subnet
from kilonova.embedded.network.networks import NETWORK
from kilonova.embedded.network.ports import PORT
from kilonova.embedded.network.tables import floating_ips, ports, routers, subnets
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import Attribute, Caller, Resource
from kilonova.embedded.resource.handlers import render_one
from kilonova.http.fields import AnyOf, Arr, Enum, Field, Null, Obj, wrap
from kilonova.sql.connection import Connection

_NO_GATEWAY_COLUMNS: Final = {"external_gateway_info": None, "gateway_port_id": None}


def _create(c: Connection, caller: Caller, row: Row) -> None:
    requested = row["external_gateway_info"]
    _check_gateway(c, caller, requested)
    row |= _connect_gateway(c, caller, row, requested) if requested else _NO_GATEWAY_COLUMNS
    row |= {name: bool(row[name]) for name in ("distributed", "ha")}
    ROUTER.insert(c, row)


def _check_gateway(c: Connection, caller: Caller, requested: Row | None) -> None:
    """Refuse a gateway's SNAT flag or addresses from a non-administrator, and the address of the next hop."""
    chosen = [name for name in ("enable_snat", "external_fixed_ips") if name in (requested or {})]
    if chosen and not caller.privileged:
        raise errors.PolicyNotAuthorized(action=f"setting {', '.join(chosen)} of a router's gateway")
    if requested and (wanted := {fixed.get("ip_address", "") for fixed in requested.get("external_fixed_ips", ())}):
        for subnet in addresses.list_subnets(c, requested["network_id"]):
            if subnet["gateway_ip"] in wanted:
                raise errors.BadRequest(f"The external IP {subnet['gateway_ip']} is the gateway of its subnet.")


def _connect_gateway(c: Connection, caller: Caller, row: Row, requested: Row) -> Row:
    network = fetch(c, caller, NETWORK, requested["network_id"])
    if not network["external"]:
        raise errors.BadRequest(f"Network {network['id']} is not an external network.")
    qos.check_usable(c, caller, requested)
    check_overlap(c, row, addresses.list_subnets(c, network["id"]))
    port = port_rules.build_service_port(
        network,
        ROUTER_GATEWAY,
        row["id"],
        "",
        fixed_ips=requested.get("external_fixed_ips") or None,
        qos_policy_id=requested.get("qos_policy_id"),
    )
    port_rules.add(c, network, port)
    return {
        "external_gateway_info": _describe_gateway(port, requested.get("enable_snat", True)),
        "gateway_port_id": port["id"],
    }


def _describe_gateway(port: Row, snat: bool) -> Row:
    info = {"network_id": port["network_id"], "enable_snat": snat, "external_fixed_ips": port["fixed_ips"]}
    return info | ({"qos_policy_id": port["qos_policy_id"]} if port["qos_policy_id"] else {})


def _change_gateway(c: Connection, caller: Caller, row: Row, requested: Row) -> Row:
    """Change a router's gateway within its network, so that its floating IPs stay; return the new gateway info."""
    port = ports.get(c, row["gateway_port_id"], lock=True) or {}
    changes = {"qos_policy_id": requested.get("qos_policy_id", port["qos_policy_id"])}
    if changes["qos_policy_id"] != port["qos_policy_id"]:
        qos.check_usable(c, caller, changes)
    if requested.get("external_fixed_ips"):
        changes["fixed_ips"] = requested["external_fixed_ips"]
        port_rules.change_addresses(c, port, changes)
    return _describe_gateway(store_revision(c, PORT, port, changes), requested.get("enable_snat", True))


def _disconnect_gateway(c: Connection, row: Row) -> None:
    if row["gateway_port_id"] is None:
        return
    if floating_ips.any(c, {"router_id": row["id"]}):
        raise errors.RouterExternalGatewayInUseByFloatingIp(id=row["id"])
    routers.update(c, row["id"], {"gateway_port_id": None, "external_gateway_info": None})
    ports.delete(c, row["gateway_port_id"])


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if "external_gateway_info" in changes:
        requested, current = changes["external_gateway_info"] or None, row["external_gateway_info"]
        _check_gateway(c, caller, requested)
        if requested and current and requested["network_id"] == current["network_id"]:
            changes["external_gateway_info"] = _change_gateway(c, caller, row, requested)
        else:
            _disconnect_gateway(c, row)
            changes |= _connect_gateway(c, caller, row, requested) if requested else _NO_GATEWAY_COLUMNS
    if changes.get("routes"):
        quotas.check_number(c, row["project_id"], "router_route", len(changes["routes"]))
    if (routes := (row | changes)["routes"]) and changes.keys() & {"routes", "external_gateway_info"}:
        _check_routes(c, row, routes)


def _check_routes(c: Connection, row: Row, routes: list[dict[str, str]]) -> None:
    own = [fixed for port in ports.find(c, {"device_id": row["id"]}) for fixed in port["fixed_ips"]]
    connected = subnets.find(c, {"id": [fixed["subnet_id"] for fixed in own]}) if own else []
    cidrs, taken = [ipaddress.ip_network(one["cidr"]) for one in connected], {fixed["ip_address"] for fixed in own}
    for hop in {route["nexthop"] for route in routes}:
        if hop in taken or not any(ipaddress.ip_address(hop) in cidr for cidr in cidrs):
            raise errors.InvalidRoutes(nexthop=hop)


def delete_router(c: Connection, caller: Caller, row: Row) -> None:
    """Delete a router with its gateway. Raises RouterInUse while it has interfaces."""
    if list_interfaces(c, row["id"]):
        raise errors.RouterInUse(id=row["id"])
    _disconnect_gateway(c, row)
    routers.remove(c, row)


def list_interfaces(c: Connection, router_id: str) -> list[Row]:
    """Return the router's interface ports."""
    return ports.find(c, {"device_id": router_id, "device_owner": ROUTER_INTERFACE})


def check_overlap(c: Connection, router: Row, requested: list[Row], others: Sequence[Row] = ()) -> None:
    """Raise BadRequest if a requested subnet overlaps with another, with one of the router, or with the others."""
    taken = {fixed["subnet_id"] for port in list_interfaces(c, router["id"]) for fixed in port["fixed_ips"]}
    by_id = {other["id"]: other for other in (*(subnets.find(c, {"id": taken}) if taken else ()), *others)}
    for subnet in requested:
        if subnet["id"] in by_id:
            raise errors.BadRequest(f"Router {router['id']} already has a port on subnet {subnet['id']}.")
        by_id[subnet["id"]] = subnet
    new = {subnet["id"] for subnet in requested}
    for outer, inner in _iter_nested(by_id.values()):
        subnet, other = (inner, outer) if inner["id"] in new else (outer, inner)
        if subnet["id"] in new:
            raise errors.BadRequest(
                f"Cidr {subnet['cidr']} of subnet {subnet['id']} overlaps with cidr {other['cidr']} "
                f"of subnet {other['id']}."
            )


def _iter_nested(rows: Iterable[Row]) -> Iterator[tuple[Row, Row]]:
    """Yield (outermost, inner) for each subnet that lies in another. Two CIDRs overlap only in this way."""
    parsed = [(ipaddress.ip_network(row["cidr"]), row) for row in rows]
    outer = None
    for cidr, row in sorted(parsed, key=lambda pair: (pair[0].version, pair[0])):  # before those that it contains
        if outer and cidr.overlaps(outer[0]):
            yield outer[1], row
        else:
            outer = cidr, row


_MAX_ROUTES: Final = 1000
_NO_GATEWAY = Enum(None, {}, [], "", 0, False)  # Neutron takes every empty value for it
_GATEWAY = Obj(
    Field("network_id", UUID, required=True),
    Field("enable_snat", FLAG),
    Field("external_fixed_ips", List(FIXED_IP, 20, repeatable=names_only_a_subnet)),
    Field("qos_policy_id", UUID_OR_NONE),
)
ROUTER = Resource(
    "router", "routers", routers, errors.RouterNotFound, ZONED_CONVENTIONS,
    (
        *NAMED,
        Attribute("admin_state_up", FLAG, True),
        Attribute("status", default="ACTIVE"),
        Attribute("external_gateway_info", AnyOf(_NO_GATEWAY, _GATEWAY)),
        Attribute("routes", List(ROUTE, _MAX_ROUTES), (), set="update"),
        Attribute("distributed", FLAG, set_by=ADMINS, seen_by=ADMINS),
        Attribute("ha", FLAG, set_by=ADMINS, seen_by=ADMINS),
        *ZONE_ATTRIBUTES,
        Attribute("flavor_id", Null, set="create", column=""),
    ),
    create=_create,
    update=_update,
    delete=delete_router,
)  # fmt: skip


# -- adding and removing routes ----------------------------------------------------------------------------------


_identify_route: Final = itemgetter("destination", "nexthop")


def _add_routes(added: list[Row], c: Connection, caller: Caller, row: Row) -> Row:
    routes = list({_identify_route(route): route for route in (*row["routes"], *added)}.values())
    if len(routes) > _MAX_ROUTES:
        raise errors.InvalidInput(reason=f"a router has at most {_MAX_ROUTES} routes")
    _update(c, caller, row, {"routes": routes})
    return {"routes": routes}


def _remove_routes(removed: list[Row], c: Connection, caller: Caller, row: Row) -> Row:
    keys = set(map(_identify_route, removed))
    return {"routes": [route for route in row["routes"] if _identify_route(route) not in keys]}


_CHANGES: Final = {"add_extraroutes": _add_routes, "remove_extraroutes": _remove_routes}


def _change_routes(action: str, req: Request) -> Row:
    row = change_resource(req, ROUTER, partial(_CHANGES[action], req.body["router"]["routes"]))
    return render_one(req, ROUTER, row)


_ROUTES = wrap("router", wrap("routes", Arr(ROUTE, max=_MAX_ROUTES)))
OPS: Final = tuple(
    Op("PUT", f"/v2.0/routers/{{id}}/{action}", partial(_change_routes, action), body=_ROUTES, errors=(409, 412))
    for action in _CHANGES
)
