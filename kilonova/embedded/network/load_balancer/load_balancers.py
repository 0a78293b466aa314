"""Load balancers and their VIP ports."""

from __future__ import annotations

import ipaddress
from dataclasses import replace
from typing import Final

from kilonova.core.errors import NotFound
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import addresses, field_types, ports
from kilonova.embedded.network.api_conventions import INTERNAL_ROLES
from kilonova.embedded.network.load_balancer import errors, flavors, quotas, tables
from kilonova.embedded.network.load_balancer.api_conventions import (
    DESCRIPTION,
    NAME,
    NESTED_LIST,
    TEXT,
    build_id_getter,
    declare,
    require,
)
from kilonova.embedded.network.networks import NETWORK, SUBNET
from kilonova.embedded.network.ports import PORT
from kilonova.embedded.network.qos import QOS_POLICY
from kilonova.embedded.network.security_groups import GROUP
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Attribute, Caller, Resource
from kilonova.http.fields import Enum, Field, Obj
from kilonova.sql.connection import Connection

VIP_OWNER: Final = "Octavia"
"""The `device_owner` of the VIP ports that the service creates."""


def find_in_network_service(c: Connection, caller: Caller, resource: Resource, key: str) -> Row:
    """Return a network resource that the caller can see. Raises ValidationFailure: Octavia gives 400, not 404."""
    try:
        return crud.fetch(c, caller, resource, key)
    except NotFound as error:
        raise errors.ValidationFailure(reason=f"{resource.name} {key} not found") from error


def _as_service(caller: Caller, row: Row) -> Caller:
    """Return the caller as which the service manages a VIP port. Octavia too uses its own rights for that."""
    return replace(caller, project_id=row["project_id"], roles=INTERNAL_ROLES, service=True)


def _create(c: Connection, caller: Caller, row: Row) -> None:
    row["project_id"] = row["project_id"] or caller.project_id
    require(row["project_id"], "name a project_id, or use a token that has a project")
    if row["project_id"] != caller.project_id and not caller.privileged:
        raise errors.NotAllowed
    quotas.claim(c, caller, tables.load_balancers, row["project_id"])
    flavors.resolve(c, row)
    _check_port_settings(c, caller, row)
    row["owns_port"] = row["vip_port_id"] is None
    port = _create_port(c, caller, row) if row["owns_port"] else _adopt_port(c, caller, row)
    vip, *additional = (_find_address(port, wanted) for wanted in _get_requested_addresses(row))
    row |= {
        "vip_port_id": port["id"],
        "vip_network_id": port["network_id"],
        "vip_subnet_id": vip["subnet_id"],
        "vip_address": vip["ip_address"],
        "vip_vnic_type": port["binding_vnic_type"],
        "vip_qos_policy_id": row["vip_qos_policy_id"] or port["qos_policy_id"],
        "additional_vips": [fixed | {"port_id": port["id"]} for fixed in additional],
    }
    LOAD_BALANCER.insert(c, row)


def _get_requested_addresses(row: Row) -> list[Row]:
    wanted = [{"subnet_id": row["vip_subnet_id"], "ip_address": row["vip_address"]}, *row["additional_vips"]]
    subnets = [fixed["subnet_id"] for fixed in wanted]
    require(len(set(subnets)) == len(subnets), "a load balancer can have only one VIP in each subnet")
    return [{name: value for name, value in fixed.items() if value} for fixed in wanted]


def _find_address(port: Row, wanted: Row) -> Row:
    found = [fixed for fixed in port["fixed_ips"] if wanted.items() <= fixed.items()]
    require(found, "the VIP port does not have the requested address or subnet")
    require(len(found) == 1, "the VIP port has several addresses, so specify vip_subnet_id or vip_address")
    return dict(found[0])


def _check_port_settings(c: Connection, caller: Caller, values: Row) -> Row:
    """Check the attributes in `values` that apply to the VIP port, and return them under the port's names."""
    settings = {}
    if "vip_qos_policy_id" in values:
        settings["qos_policy_id"] = values["vip_qos_policy_id"]
        if values["vip_qos_policy_id"]:
            find_in_network_service(c, caller, QOS_POLICY, values["vip_qos_policy_id"])
    if "vip_sg_ids" in values:
        settings["security_groups"] = values["vip_sg_ids"]
        for group in values["vip_sg_ids"]:
            find_in_network_service(c, caller, GROUP, group)
    return settings


def _create_port(c: Connection, caller: Caller, row: Row) -> Row:
    if row["vip_subnet_id"]:
        network_id = find_in_network_service(c, caller, SUBNET, row["vip_subnet_id"])["network_id"]
        require(row["vip_network_id"] in (None, network_id), "the VIP subnet is not in the VIP network")
    else:
        require(row["vip_network_id"], "VIP must contain one of: vip_port_id, vip_network_id, vip_subnet_id")
        network_id = find_in_network_service(c, caller, NETWORK, row["vip_network_id"])["id"]
        row["vip_subnet_id"] = _choose_subnet(c, network_id, row["vip_address"])
    body = {
        "name": f"octavia-lb-{row['id']}",
        "network_id": network_id,
        "fixed_ips": _get_requested_addresses(row),
        "admin_state_up": False,
        "device_owner": VIP_OWNER,
        "device_id": f"lb-{row['id']}",
        "security_groups": row["vip_sg_ids"],
        **({"qos_policy_id": row["vip_qos_policy_id"]} if row["vip_qos_policy_id"] else {}),
    }
    PORT.conventions.claim(c, PORT, row)
    return crud.create_internal(c, _as_service(caller, row), PORT, body)


def _choose_subnet(c: Connection, network_id: str, address: str | None) -> str:
    """Return the id of the network's subnet that contains the address, or else of its first, IPv4 before IPv6."""
    found = sorted(addresses.list_subnets(c, network_id), key=lambda subnet: subnet["ip_version"])
    if address:
        found = [subnet for subnet in found if ipaddress.ip_address(address) in ipaddress.ip_network(subnet["cidr"])]
    require(found, "the VIP network has no subnet" + (f" that contains {address}" if address else ""))
    return str(found[0]["id"])


def _adopt_port(c: Connection, caller: Caller, row: Row) -> Row:
    port = find_in_network_service(c, caller, PORT, row["vip_port_id"])
    if port["project_id"] != caller.project_id and not caller.privileged:
        raise errors.NotAllowed
    require(row["vip_network_id"] in (None, port["network_id"]), "the VIP port is not in the VIP network")
    if tables.load_balancers.any(c, {"vip_port_id": port["id"]}):
        raise errors.ResourceConflict(f"Port {port['id']} is already the VIP port of a load balancer.")
    _update_port(c, caller, row, {name: row[name] for name in ("vip_qos_policy_id", "vip_sg_ids") if row[name]})
    return port


def _update_port(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if settings := _check_port_settings(c, caller, changes):
        crud.update_internal(c, _as_service(caller, row), PORT, row["vip_port_id"], settings)


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if changes.get("vip_sg_ids"):
        listeners = tables.listeners.find(c, {"loadbalancer_id": row["id"]})
        require(not any(one["allowed_cidrs"] for one in listeners), "vip_sg_ids excludes listeners with allowed_cidrs")
    _update_port(c, caller, row, {name: value for name, value in changes.items() if value != row[name]})


def delete(caller: Caller, key: str, *, cascade: bool) -> None:
    """Delete a load balancer and the VIP port that the service created for it.

    cascade: also delete its parts; without it, a load balancer that has any raises ValidationFailure.
    """

    def work(c: Connection) -> None:
        row = crud.fetch(c, caller, LOAD_BALANCER, key, lock=True)
        LOAD_BALANCER.conventions.may_delete(caller, LOAD_BALANCER, row)
        has_parts = any(rows.any(c, {"loadbalancer_id": row["id"]}) for rows in (tables.listeners, tables.pools))
        require(cascade or not has_parts, f"Cannot delete Load Balancer {row['id']} with children")
        tables.load_balancers.remove(c, row)
        if row["owns_port"]:
            # Not if the user has since given the port to another device.
            for port in PORT.rows.find(c, {"id": row["vip_port_id"], "device_id": f"lb-{row['id']}"}, lock=True):
                ports.remove(c, port)

    crud.commit(caller, work)


_ADDITIONAL_VIP: Final = Obj(
    Field("subnet_id", field_types.UUID, required=True), Field("ip_address", field_types.ADDRESS_OR_NONE)
)
LOAD_BALANCER: Final[Resource] = declare(
    "loadbalancer", "loadbalancers", "Load Balancer", tables.load_balancers,
    (
        NAME,
        DESCRIPTION,
        Attribute("vip_address", field_types.ADDRESS, set="create"),
        Attribute("vip_port_id", field_types.UUID, set="create"),
        Attribute("vip_subnet_id", field_types.UUID, set="create"),
        Attribute("vip_network_id", field_types.UUID, set="create"),
        Attribute("vip_qos_policy_id", field_types.UUID),
        Attribute("vip_sg_ids", field_types.List(field_types.UUID, merge=True), []),
        Attribute("vip_vnic_type"),
        Attribute("additional_vips", field_types.List(_ADDITIONAL_VIP, 49), [], set="create"),
        Attribute("provider", Enum(*flavors.PROVIDERS), set="create"),
        Attribute("flavor_id", field_types.UUID, set="create"),
        Attribute("availability_zone", TEXT, set="create"),
        Attribute("listeners", NESTED_LIST, set="create", column="", get=build_id_getter("listeners")),
        Attribute("pools", NESTED_LIST, set="create", column="", get=build_id_getter("pools")),
    ),
    create=_create,
    update=_update,
)  # fmt: skip
