"""Routers, their interfaces and gateways."""

from __future__ import annotations

import ipaddress
from functools import partial
from typing import Any, Final

from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.network import errors, qos, quotas, sharing
from kilonova.embedded.network import ports as port_rules
from kilonova.embedded.network.api_conventions import (
    ADMINS,
    NAMED,
    Op,
    Request,
    change_resource,
    match_nothing,
    require_owner,
    store_revision,
)
from kilonova.embedded.network.availability_zones import ZONE_ATTRIBUTES, ZONED_CONVENTIONS
from kilonova.embedded.network.field_types import FIXED_IP, FLAG, ROUTE, UUID, UUID_OR_NONE, List, names_only_a_subnet
from kilonova.embedded.network.networks import NETWORK, SUBNET
from kilonova.embedded.network.ports import PORT, ROUTER_GATEWAY, ROUTER_INTERFACE
from kilonova.embedded.network.tables import floating_ips, ports, routers, subnets
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import Attribute, Caller, Resource
from kilonova.embedded.resource.handlers import render_one
from kilonova.http.fields import AnyOf, Arr, Enum, Field, Null, Obj, wrap
from kilonova.http.validate import BodyInvalid, BodyReader
from kilonova.sql.connection import Connection

# -- gateway -----------------------------------------------------------------------------------------------------


def _create(c: Connection, caller: Caller, row: Row) -> None:
    requested = row["external_gateway_info"]
    _check_gateway(caller, requested)
    row |= (
        _connect_gateway(c, caller, row, requested)
        if requested
        else {"external_gateway_info": None, "gateway_port_id": None}
    )
    ROUTER.insert(c, row)


def _check_gateway(caller: Caller, requested: Row | None) -> None:
    """Raise PolicyNotAuthorized if a non-administrator sets the gateway's SNAT flag or fixed IPs."""
    chosen = [name for name in ("enable_snat", "external_fixed_ips") if name in (requested or {})]
    if chosen and not caller.privileged:
        raise errors.PolicyNotAuthorized(action=f"setting {', '.join(chosen)} of a router's gateway")


def _connect_gateway(c: Connection, caller: Caller, row: Row, requested: Row) -> Row:
    network = fetch(c, caller, NETWORK, requested["network_id"])
    if not network["external"]:
        raise errors.HTTPBadRequest(f"Network {network['id']} is not an external network.")
    qos.check_usable(c, caller, requested)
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
    snat = requested.get("enable_snat", row["external_gateway_info"]["enable_snat"])
    return _describe_gateway(store_revision(c, PORT, port, changes), snat)


def _disconnect_gateway(c: Connection, row: Row) -> None:
    if row["gateway_port_id"] is None:
        return
    if floating_ips.any(c, {"router_id": row["id"]}):
        raise errors.RouterExternalGatewayInUseByFloatingIp(id=row["id"])
    routers.update(c, row["id"], {"gateway_port_id": None, "external_gateway_info": None})
    ports.delete(c, row["gateway_port_id"])


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if changes.get("routes"):
        quotas.check_number(c, row["project_id"], "router_route", len(changes["routes"]))
        _check_routes(c, row, changes["routes"])
    if "external_gateway_info" not in changes:
        return
    requested, current = changes["external_gateway_info"] or None, row["external_gateway_info"]
    _check_gateway(caller, requested)
    if requested and current and requested["network_id"] == current["network_id"]:
        changes["external_gateway_info"] = _change_gateway(c, caller, row, requested)
        return
    _disconnect_gateway(c, row)
    changes |= (
        _connect_gateway(c, caller, row, requested)
        if requested
        else {"external_gateway_info": None, "gateway_port_id": None}
    )


def _check_routes(c: Connection, row: Row, routes: list[dict[str, str]]) -> None:
    subnet_ids = [fixed["subnet_id"] for port in ports.find(c, {"device_id": row["id"]}) for fixed in port["fixed_ips"]]
    cidrs = (
        [ipaddress.ip_network(subnet["cidr"]) for subnet in subnets.find(c, {"id": subnet_ids})] if subnet_ids else []
    )
    for route in routes:
        if not any(ipaddress.ip_address(route["nexthop"]) in cidr for cidr in cidrs):
            raise errors.HTTPBadRequest(f"The next hop {route['nexthop']} is not on a subnet of the router.")


def delete_router(c: Connection, caller: Caller, row: Row) -> None:
    """Delete a router with its gateway. Raises RouterInUse while it has interfaces."""
    if list_interfaces(c, row["id"]):
        raise errors.RouterInUse(id=row["id"])
    _disconnect_gateway(c, row)
    routers.remove(c, row)


def list_interfaces(c: Connection, router_id: str) -> list[Row]:
    """Return the router's interface ports."""
    return ports.find(c, {"device_id": router_id, "device_owner": ROUTER_INTERFACE})


# -- interfaces --------------------------------------------------------------------------------------------------


def add_interface(caller: Caller, router_id: str, body: Any) -> Row:
    """Attach a subnet or a port to a router, and return the new interface.

    Raises NotFound, PortInUse, IpAddressInUse, or HTTPBadRequest if the body names neither or both, subnets overlap, or
    the subnet has no gateway.
    """
    selector = _parse_interface(body)
    if len(selector) != 1:
        raise errors.HTTPBadRequest("Name either subnet_id or port_id.")

    def work(c: Connection) -> Row:
        router = fetch(c, caller, ROUTER, router_id, lock=True)
        require_owner(caller, ROUTER, router)
        port = (
            connect_subnet(c, caller, router, selector["subnet_id"])
            if "subnet_id" in selector
            else _connect_port(c, caller, router, selector["port_id"])
        )
        return _render_interface(router, port)

    return transact(caller.api.database, work)


def _parse_interface(body: Any) -> dict[str, str]:
    try:
        return _INTERFACE.read(body)  # type: ignore[no-any-return]
    except BodyInvalid as error:
        raise errors.InvalidInput(error.text) from error


def connect_subnet(c: Connection, caller: Caller, router: Row, subnet_id: str) -> Row:
    """Create a router interface on the subnet's gateway address, and return its port."""
    subnet = fetch(c, caller, SUBNET, subnet_id)
    if subnet["gateway_ip"] is None:
        raise errors.HTTPBadRequest(f"Subnet {subnet_id} has no gateway address for the router.")
    _check_overlap(c, router, [subnet])
    network = fetch(c, caller, NETWORK, subnet["network_id"])
    if not (
        caller.privileged
        or network["project_id"] == caller.project_id
        or sharing.is_shared_with(c, network, caller.project_id)
    ):
        raise errors.PolicyNotAuthorized(action=f"connecting a router to external network {network['id']} as a subnet")
    fixed = [{"subnet_id": subnet["id"], "ip_address": subnet["gateway_ip"]}]
    port = port_rules.build_service_port(network, ROUTER_INTERFACE, router["id"], router["project_id"], fixed_ips=fixed)
    port_rules.add(c, network, port)
    return port


def _connect_port(c: Connection, caller: Caller, router: Row, port_id: str) -> Row:
    port = fetch(c, caller, PORT, port_id, lock=True)
    if port["device_id"]:
        raise errors.PortInUse(id=port_id, device=port["device_id"])
    if not port["fixed_ips"]:
        raise errors.HTTPBadRequest(f"Port {port_id} has no address.")
    _check_overlap(c, router, subnets.find(c, {"id": [fixed["subnet_id"] for fixed in port["fixed_ips"]]}))
    ports.update(c, port_id, {"device_id": router["id"], "device_owner": ROUTER_INTERFACE, "status": "ACTIVE"})
    return port


def _check_overlap(c: Connection, router: Row, requested: list[Row]) -> None:
    taken = {fixed["subnet_id"] for port in list_interfaces(c, router["id"]) for fixed in port["fixed_ips"]}
    attached = subnets.find(c, {"id": list(taken)}) if taken else []
    for subnet in requested:
        if subnet["id"] in taken:
            raise errors.HTTPBadRequest(f"Router {router['id']} has an interface on subnet {subnet['id']} already.")
        cidr = ipaddress.ip_network(subnet["cidr"])
        for other in attached:
            if other["ip_version"] == cidr.version and cidr.overlaps(ipaddress.ip_network(other["cidr"])):
                raise errors.HTTPBadRequest(
                    f"Cidr {cidr} of subnet {subnet['id']} overlaps with cidr {other['cidr']} of subnet {other['id']}."
                )


def remove_interface(caller: Caller, router_id: str, body: Any) -> Row:
    """Detach a subnet or a port from a router, and return the removed interface.

    Raises NotFound, RouterInterfaceNotFound, RouterInterfaceInUseByFloatingIP, HTTPBadRequest.
    """
    selector = _parse_interface(body)
    if not selector:
        raise errors.HTTPBadRequest("Name subnet_id or port_id.")

    def work(c: Connection) -> Row:
        router = fetch(c, caller, ROUTER, router_id, lock=True)
        require_owner(caller, ROUTER, router)
        port = next((p for p in list_interfaces(c, router_id) if _matches(p, selector)), None)
        if port is None:
            raise errors.RouterInterfaceNotFound(id=router_id, what=selector.get("port_id") or selector["subnet_id"])
        _check_unused(c, router, port)
        ports.remove(c, port)
        return _render_interface(router, port)

    return transact(caller.api.database, work)


def _matches(port: Row, selector: dict[str, str]) -> bool:
    subnet_ids = [fixed["subnet_id"] for fixed in port["fixed_ips"]]
    return selector.get("port_id", port["id"]) == port["id"] and (
        "subnet_id" not in selector or selector["subnet_id"] in subnet_ids
    )


def _check_unused(c: Connection, router: Row, port: Row) -> None:
    leaving = {fixed["subnet_id"] for fixed in port["fixed_ips"]}
    cidrs = [ipaddress.ip_network(row["cidr"]) for row in subnets.find(c, {"id": list(leaving)})]
    for floating in floating_ips.find(c, {"router_id": router["id"]}):
        if any(ipaddress.ip_address(floating["fixed_ip_address"]) in cidr for cidr in cidrs):
            raise errors.RouterInterfaceInUseByFloatingIP(id=router["id"], subnet=", ".join(sorted(leaving)))
    if any(ipaddress.ip_address(route["nexthop"]) in cidr for route in router["routes"] for cidr in cidrs):
        raise errors.RouterInterfaceInUseByRoute(id=router["id"], subnet=", ".join(sorted(leaving)))


def _render_interface(router: Row, port: Row) -> Row:
    subnet_ids = [fixed["subnet_id"] for fixed in port["fixed_ips"]]
    return {
        "id": router["id"],
        "project_id": router["project_id"],
        "tenant_id": router["project_id"],
        "port_id": port["id"],
        "network_id": port["network_id"],
        "subnet_id": subnet_ids[0],
        "subnet_ids": subnet_ids,
    }


_MAX_ROUTES: Final = 1000
_INTERFACE = BodyReader(Obj(Field("subnet_id", UUID), Field("port_id", UUID)), None)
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
        Attribute("distributed", FLAG, False, set_by=ADMINS, seen_by=ADMINS),
        Attribute("ha", FLAG, False, set_by=ADMINS, seen_by=ADMINS),
        *ZONE_ATTRIBUTES,
        Attribute("flavor_id", Null, set="create", column=""),
    ),
    filters={"flavor_id": match_nothing},
    create=_create,
    update=_update,
    delete=delete_router,
)  # fmt: skip


# -- adding and removing routes ----------------------------------------------------------------------------------


def _add_routes(added: list[Row], c: Connection, caller: Caller, row: Row) -> Row:
    routes = list(row["routes"])
    for route in added:
        routes += [] if route in routes else [route]
    if len(routes) > _MAX_ROUTES:
        raise errors.InvalidInput(reason=f"a router has at most {_MAX_ROUTES} routes")
    _update(c, caller, row, {"routes": routes})
    return {"routes": routes}


def _remove_routes(removed: list[Row], c: Connection, caller: Caller, row: Row) -> Row:
    return {"routes": [route for route in row["routes"] if route not in removed]}


_CHANGES: Final = {"add_extraroutes": _add_routes, "remove_extraroutes": _remove_routes}


def _change_routes(action: str, req: Request) -> Row:
    row = change_resource(req, ROUTER, partial(_CHANGES[action], req.body["router"]["routes"]))
    return render_one(req, ROUTER, row)


_ROUTES = wrap("router", wrap("routes", Arr(ROUTE, max=_MAX_ROUTES)))
OPS: Final = tuple(
    Op("PUT", f"/v2.0/routers/{{id}}/{action}", partial(_change_routes, action), body=_ROUTES, errors=(409, 412))
    for action in _CHANGES
)
