"""Ports: addresses, security groups, binding, and events for compute."""

from __future__ import annotations

import ipaddress
from dataclasses import replace
from operator import itemgetter
from typing import Any

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import CALLER_PROJECT
from kilonova.embedded.network import (
    addresses,
    dhcp_options,
    dns,
    errors,
    field_types,
    port_filters,
    port_resources,
    qos,
    security_groups,
    sharing,
    sr_iov,
)
from kilonova.embedded.network.api_conventions import (
    ADMINS,
    CONVENTIONS,
    NAMED,
    SERVICES,
    SERVICES_ONLY,
    NetworkContext,
    require_writer,
)
from kilonova.embedded.network.device_owners import (
    FLOATING,
    NETWORK_OWNED,
    OF_ROUTING,
    announce_change,
    belongs_to_server,
    build_event,
)
from kilonova.embedded.network.networks import NETWORK
from kilonova.embedded.network.tables import (
    NETWORKS,
    floating_ips,
    inactive_bindings,
    networks,
    port_groups,
    ports,
)
from kilonova.embedded.resource.crud import build_row, fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Converted, Enum, Field, Obj
from kilonova.http.views import Getter
from kilonova.sql.connection import Connection

_SERVER_OWNER_PREFIXES = ("compute:", "baremetal:", "manila:")
_NETWORK_OWNER_ATTRIBUTES = ("mac_address", "fixed_ips", "allowed_address_pairs", "port_security_enabled")
_MAC_PREFIX = "fa:16:3e"
_VIF_DETAILS = {"port_filter": True, "connectivity": "l2", "bridge_name": "br-int", "datapath_type": "system",
                "ovs_hybrid_plug": False, "bound_drivers": {"0": "kilonova"}}  # fmt: skip
_SIMULATED: Row = {"vif_type": "ovs", "vif_details": _VIF_DETAILS}
UNBOUND: Row = {"vif_type": "unbound", "vif_details": {}}
_FAILED: Row = {"vif_type": "binding_failed", "vif_details": {}}
VNIC_TYPES = ("normal", "direct", "macvtap", "baremetal", "direct-physical", "virtio-forwarder", "smart-nic", "vdpa",
              "accelerator-direct", "accelerator-direct-physical", "remote-managed")  # fmt: skip


def get_bridge_name(network_id: str) -> str:
    """Return the name of a network's Linux bridge, in a cloud with QEMU guests."""
    return f"brq{network_id[:11]}"


def can_bind(vnic_type: str) -> bool:
    """Return whether ports of this type can be bound.

    Like OVN, the service has no driver for the SmartNICs of Ironic.
    """
    return vnic_type != "smart-nic"


def get_vif(api: NetworkContext, port: Row) -> Row:
    """Return the `vif_type` and `vif_details` of a bound port, which are the same on every host."""
    if not can_bind(port["binding_vnic_type"]):
        return _FAILED
    if not api.has_dataplane:
        return sr_iov.get_vif(api.database, port) or _SIMULATED
    details = {name: _VIF_DETAILS[name] for name in ("port_filter", "connectivity", "bound_drivers")}
    return {"vif_type": "bridge", "vif_details": details | {"bridge_name": get_bridge_name(port["network_id"])}}


# -- events ------------------------------------------------------------------------------------------------------


def is_plugged(port: Row) -> bool:
    """Return whether the port should work: it has a device, is bound to a host, and is administratively up."""
    return bool(port["admin_state_up"] and port["device_id"] and _is_bound(port))


def _is_bound(port: Row) -> bool:
    return bool(port["binding_host_id"]) and can_bind(port["binding_vnic_type"])


def _compute_status(port: Row, link_is_up: bool) -> str:
    if port["device_owner"] == FLOATING:
        return "N/A"
    if port["device_owner"] in OF_ROUTING:
        return "ACTIVE" if port["admin_state_up"] else "DOWN"
    return "ACTIVE" if is_plugged(port) and link_is_up else "DOWN"


def _has_moved(old: Row, new: Row) -> bool:
    return any(old[name] != new[name] for name in ("device_id", "binding_host_id"))


def _is_starting_migration(old: Row, new: Row) -> bool:
    """Return whether a port update sets a new `migrating_to` host in the binding profile.

    If the port works on its current host, it then also works on the destination host at once.
    """
    return new["binding_profile"].get("migrating_to") not in (None, old["binding_profile"].get("migrating_to"))


def _add_events(caller: Caller, old: Row, new: Row) -> None:
    """Queue the vif-plugged or vif-unplugged event for a port that changes from `old` to `new`."""
    was_plugged, is_now_plugged = belongs_to_server(old) and is_plugged(old), belongs_to_server(new) and is_plugged(new)
    if (
        is_now_plugged
        and (not was_plugged or _has_moved(old, new) or _is_starting_migration(old, new))
        and new["status"] == "ACTIVE"
    ):
        caller.events.append(build_event("network-vif-plugged", new))
    elif was_plugged and not is_now_plugged:
        caller.events.append(build_event("network-vif-unplugged", new, old["device_id"]))


# -- create ------------------------------------------------------------------------------------------------------


def _create(c: Connection, caller: Caller, row: Row) -> None:
    network = fetch(c, caller, NETWORK, row["network_id"], lock=True)  # locked: its QoS policy must not change now
    owns_network = caller.manages_all(PORT) or network["project_id"] == caller.project_id
    if not (owns_network or sharing.is_shared_with(c, network, caller.project_id)):
        raise errors.PolicyNotAuthorized(action=f"making a port on external network {network['id']}")
    _check_owner(caller, row, owns_network)
    if not owns_network:
        _check_new_addresses(row)
    _resolve_security(c, caller, network, row)
    qos.check_usable(c, caller, row)
    row["extra_dhcp_opts"] = dhcp_options.merge((), row["extra_dhcp_opts"])
    add(c, network, row, link_is_up=not caller.api.has_dataplane)
    if belongs_to_server(row) and row["status"] == "ACTIVE":
        caller.events.append(build_event("network-vif-plugged", row))


def add(c: Connection, network: Row, row: Row, versions: tuple[int, ...] = (4, 6), *, link_is_up: bool = True) -> None:
    """Insert a port with its IP allocations and security groups, choosing its MAC and IPs if they are None.

    versions: the IP versions for which to choose addresses. Raises MacAddressInUse, any error of `addresses.choose`, or
    Duplicate if a concurrent request took an address.
    """
    if row["mac_address"] is None:
        row["mac_address"] = _generate_mac()
    elif ports.find(c, {"network_id": network["id"], "mac_address": row["mac_address"]}):
        raise errors.MacAddressInUse(mac=row["mac_address"], network=network["id"])
    row["ip_allocation"] = "none" if row["fixed_ips"] == [] else "immediate"
    row["fixed_ips"] = addresses.choose(c, row, versions=versions)
    row["allowed_address_pairs"] = _complete_pairs(row)
    row |= {"status": _compute_status(row, link_is_up), "qos_network_policy_id": network["qos_policy_id"]}
    PORT.insert(c, row)
    addresses.assign(c, row["id"], row["fixed_ips"])
    _join_groups(c, row["id"], row["security_groups"])


def _generate_mac() -> str:
    tail = ids.new_hex()[:6]
    return f"{_MAC_PREFIX}:{tail[:2]}:{tail[2:4]}:{tail[4:]}"


def _complete_pairs(port: Row) -> list[Row]:
    """Return a port's requested address pairs, whose MAC address defaults to the port's."""
    pairs = [{"mac_address": port["mac_address"]} | pair for pair in port["allowed_address_pairs"] or ()]
    if len({(pair["ip_address"], pair["mac_address"]) for pair in pairs}) < len(pairs):
        raise errors.DuplicateAddressPairInRequest
    for address in (pair["ip_address"] for pair in pairs):
        if ipaddress.ip_network(address, strict=False).is_multicast:
            raise errors.HTTPBadRequest(f"The allowed address {address} is a multicast address.")
    return pairs


def build_service_port(network: Row, owner: str, device: str, project: str, **values: Any) -> Row:
    """Build the row of a port that the network service owns, such as a router interface or a floating IP."""
    defaults = {
        "project_id": project,
        "network_id": network["id"],
        "device_owner": owner,
        "device_id": device,
        "security_groups": [],
        "port_security_enabled": False,
    }
    return build_row(PORT, defaults | values)


def _check_owner(caller: Caller, row: Row, owns_network: bool) -> None:
    """Reject a device_owner of the network service, unless the network's owner sets one that routing does not use."""
    owner = row.get("device_owner", "")
    if owner.startswith(NETWORK_OWNED) and not caller.manages_all(PORT) and (owner in OF_ROUTING or not owns_network):
        raise errors.PolicyNotAuthorized(action="setting a device_owner of the network service")


def _check_new_addresses(row: Row) -> None:
    """Reject explicit addresses for a new port on another project's network; they could hijack traffic."""
    chosen = [name for name in _NETWORK_OWNER_ATTRIBUTES if name != "fixed_ips" and row[name] is not None]
    if any("ip_address" in fixed for fixed in row["fixed_ips"] or ()):
        chosen.append("fixed_ips")
    _refuse_on_others_network(chosen)


def _check_update_access(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    """Reject changes of the owner or the addresses of a port on another project's network.

    On the project's own network, only managers may change the MAC address.
    """
    if caller.manages_all(PORT):
        return
    owns_network = (networks.get(c, row["network_id"]) or {}).get("project_id") == caller.project_id
    _check_owner(caller, changes, owns_network)
    if changes.get("device_id", row["device_id"]) != row["device_id"]:
        _check_owner(caller, row, owns_network)  # or else an interface could be moved into another project's router
    if not owns_network:
        _refuse_on_others_network([name for name in _NETWORK_OWNER_ATTRIBUTES if name in changes])
    elif "mac_address" in changes and "manager" not in caller.roles:
        raise errors.PolicyNotAuthorized(action="changing the MAC address of a port")


def _refuse_on_others_network(attributes: list[str]) -> None:
    if attributes:
        raise errors.PolicyNotAuthorized(action=f"setting {', '.join(attributes)} of a port on another's network")


def _resolve_security(c: Connection, caller: Caller, network: Row, row: Row) -> None:
    if row["port_security_enabled"] is None:
        service_owned = row["device_owner"].startswith(NETWORK_OWNED)
        row["port_security_enabled"] = network["port_security_enabled"] and not service_owned
    if row["port_security_enabled"]:
        row["security_groups"] = security_groups.resolve_for_port(c, caller, row["project_id"], row["security_groups"])
        return
    _check_without_port_security(row, row)
    row["security_groups"] = []


def _check_without_port_security(row: Row, given: Row) -> None:
    if given.get("security_groups"):
        raise errors.PortSecurityAndIPRequiredForSecurityGroups
    if row["security_groups"]:
        raise errors.PortSecurityPortHasSecurityGroup
    if row["allowed_address_pairs"]:
        raise errors.AddressPairAndPortSecurityRequired


def _join_groups(c: Connection, port_id: str, group_ids: list[str]) -> None:
    for group in group_ids:
        port_groups.insert(c, {"port_id": port_id, "group_id": group})


# -- update and delete -------------------------------------------------------------------------------------------


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    _check_update_access(c, caller, row, changes)
    if changes.get("mac_address", row["mac_address"]) != row["mac_address"]:
        _change_mac(c, row, changes)
    if "allowed_address_pairs" in changes:
        changes["allowed_address_pairs"] = _complete_pairs(row | changes)
    _change_security(c, caller, row, changes)
    _change_policy(c, caller, row, changes)
    if "extra_dhcp_opts" in changes:
        changes["extra_dhcp_opts"] = dhcp_options.merge(row["extra_dhcp_opts"], changes["extra_dhcp_opts"])
    if "fixed_ips" in changes:
        change_addresses(c, row, changes)
    if changes.get("binding_vnic_type", row["binding_vnic_type"]) != row["binding_vnic_type"] and _is_bound(row):
        raise errors.PortInUse(id=row["id"], device=row["device_id"])
    if (host := changes.get("binding_host_id")) and inactive_bindings.any(c, {"port_id": row["id"], "host": host}):
        raise errors.PortBindingError(port=row["id"], host=host, reason="it has an inactive binding there")
    apply_binding_status(caller, row, changes)
    announce_change(caller, row | changes)


def _change_mac(c: Connection, row: Row, changes: Row) -> None:
    """Check a port's new MAC address, or generate one for null, and have the addresses that it derives follow."""
    if row["device_owner"].startswith(NETWORK_OWNED):
        raise errors.UnsupportedPortDeviceOwner(owner=row["device_owner"])
    mac = changes["mac_address"] = changes["mac_address"] or _generate_mac()
    if ports.any(c, {"network_id": row["network_id"], "mac_address": mac}):
        raise errors.MacAddressInUse(mac=mac, network=row["network_id"])
    if _is_bound(row):
        raise errors.PortBound(id=row["id"])
    if derived := [fixed for fixed in row["fixed_ips"] if addresses.is_derived_from(fixed, row["mac_address"])]:
        outdated = {value for fixed in derived for value in fixed.values()}
        requested = (row | changes)["fixed_ips"]
        changes["fixed_ips"] = [fixed for fixed in requested if outdated.isdisjoint(fixed.values())]


def apply_binding_status(caller: Caller, row: Row, changes: Row) -> None:
    """Add the port's resulting status to `changes`, and queue the matching plug or unplug event."""
    new = row | changes
    link_is_up = not caller.api.has_dataplane or (row["status"] == "ACTIVE" and not _has_moved(row, new))
    changes["status"] = new["status"] = _compute_status(new, link_is_up)
    _add_events(caller, row, new)


def _change_security(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if changes.keys().isdisjoint(("port_security_enabled", "security_groups", "allowed_address_pairs")):
        return
    new = row | changes
    if not new["port_security_enabled"]:
        _check_without_port_security(new, changes)
    if "security_groups" in changes:
        changes["security_groups"] = security_groups.resolve_for_port(
            c, caller, row["project_id"], changes["security_groups"]
        )
        port_groups.delete(c, row["id"])
        _join_groups(c, row["id"], changes["security_groups"])


def _change_policy(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if changes.get("qos_policy_id", row["qos_policy_id"]) != row["qos_policy_id"]:
        qos.check_usable(c, caller, changes)
        qos.check_unreserved(c, port=row["id"])


def change_addresses(c: Connection, row: Row, changes: Row) -> None:
    """Allocate the `fixed_ips` that `changes` requests for a port, and replace the request by the result."""
    old = row["fixed_ips"]
    new = addresses.choose(c, row | changes, old)
    removed = addresses.subtract(old, new)
    held = {fixed["ip_address"] for fixed in removed}
    if any(fip["fixed_ip_address"] in held for fip in floating_ips.find(c, {"port_id": row["id"]})):
        raise errors.BadRequest(f"Port {row['id']} cannot give up an address that has a floating IP.")
    addresses.release(c, row["id"], removed)
    addresses.assign(c, row["id"], addresses.subtract(new, old))
    changes["fixed_ips"] = new


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if row["device_owner"] in OF_ROUTING:
        raise errors.ServicePortInUse(id=row["id"], owner=row["device_owner"])
    if row["device_owner"].startswith(_SERVER_OWNER_PREFIXES) and not (caller.service or caller.manages_all(PORT)):
        raise errors.PolicyNotAuthorized(action=f"deleting a port that {row['device_owner']} has")
    remove(c, row)
    if belongs_to_server(row):
        caller.events.append(build_event("network-vif-deleted", row))


def remove(c: Connection, row: Row) -> None:
    """Delete a port with its IP allocations, and disassociate its floating IPs."""
    floating_ips.update(c, {"port_id": row["id"]}, DISASSOCIATED)
    ports.remove(c, row)


DISASSOCIATED: Row = {"port_id": None, "fixed_ip_address": None, "router_id": None, "status": "DOWN"}


# -- view and filters --------------------------------------------------------------------------------------------


def _build_vif_getter(key: str) -> Getter:
    return lambda row, req: (get_vif(req.api, row) if row["binding_host_id"] else UNBOUND)[key]


_FIXED = Obj(*field_types.FIXED_IP.fields, min=1)
_PAIR = Obj(Field("ip_address", field_types.ADDRESS_OR_PREFIX, required=True), Field("mac_address", field_types.MAC))
_PAIRS = field_types.List(_PAIR, 10, full=errors.AllowedAddressPairExhausted, repeatable=lambda pair: True)
PORT = Resource(
    "port", "ports", ports, errors.PortNotFound,
    replace(CONVENTIONS, may_delete=require_writer),
    (
        *NAMED,
        Attribute("network_id", field_types.UUID, REQUIRED, set="create"),
        Attribute("admin_state_up", field_types.FLAG, True),
        Attribute("status", default="DOWN"),
        Attribute("mac_address", field_types.MAC_OR_NONE),
        Attribute("fixed_ips", field_types.List(_FIXED, 50, strict=True, repeatable=field_types.names_only_a_subnet),
                  get=lambda row, req: sorted(row["fixed_ips"], key=itemgetter("ip_address", "subnet_id"))),
        Attribute("device_id", field_types.TEXT, ""),
        Attribute("device_owner", field_types.TEXT, ""),
        Attribute("security_groups", field_types.List(field_types.UUID)),
        Attribute("port_security_enabled", field_types.FLAG),
        Attribute("allowed_address_pairs", _PAIRS),
        Attribute("extra_dhcp_opts", dhcp_options.OPTIONS, ()),
        Attribute("binding:vnic_type", Enum(*VNIC_TYPES), "normal", column="binding_vnic_type"),
        # Null unbinds, as compute services ask for it.
        Attribute("binding:host_id", Converted(field_types.text(null=True), str, ""), "",
                  set_by=SERVICES, seen_by=SERVICES, column="binding_host_id"),
        Attribute("binding:profile", field_types.PROFILE, {},
                  set_by=SERVICES_ONLY, seen_by=SERVICES, column="binding_profile"),
        Attribute("binding:vif_type", seen_by=SERVICES, column="", get=_build_vif_getter("vif_type")),
        Attribute("binding:vif_details", seen_by=SERVICES, column="", get=_build_vif_getter("vif_details")),
        Attribute("ip_allocation", default="immediate"),
        Attribute("dns_name", dns.NAME, ""),
        Attribute("dns_domain", dns.ZONE, ""),
        Attribute("dns_assignment", column="", get=lambda row, req: dns.build_assignment(row)),
        Attribute("qos_policy_id", field_types.UUID_OR_NONE),
        Attribute("qos_network_policy_id"),
        Attribute("resource_request", seen_by=ADMINS, column=""),
    ),
    shared={"network_id": sa.select(NETWORKS.c.id).where(NETWORKS.c.project_id == CALLER_PROJECT)},
    create=_create,
    update=_update,
    delete=_delete,
    derive=port_resources.add_resource_requests,
    filters=port_filters.FILTERS,
    services="manage",
)  # fmt: skip
