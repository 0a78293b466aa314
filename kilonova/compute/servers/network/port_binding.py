"""Binding of Neutron ports to a server and its host, and the vifs that record them in the server's row.

The row's `network_info` is a list of vifs. A vif is a dictionary with the keys id (of the port), network, mac,
fixed_ips, floating_ips, vnic_type, vif_type, details, profile, tag, ours (created for the server), active (see
`is_ready`), and resources (held on the host for the port, see `port_allocations`). A port of another project has the
key `project` (`ports.get_owner_fields`), and a port that is being detached has the key `detaching`. An SR-IOV or vDPA
port has the key `pci_request`, and its profile names the function that the host has chosen (see `port_devices`).
The profile of an accelerator port names the function that Cyborg has bound, and its ARQ.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from kilonova.clients.network import PortNotFound
from kilonova.clients.port_batches import create_alone
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network import port_dns
from kilonova.compute.servers.network.port_ownership import SERVER_PROFILE_KEY
from kilonova.core.errors import Invalid
from kilonova.core.pci.ports import get_arq, get_device, with_device
from kilonova.core.scheduling.port_resources import get_allocated
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection

Vif = dict[str, Any]

MIGRATING_TO: Final = "migrating_to"
"""Key in the binding profile of a port during a live migration: the destination host.

Neutron then prepares the port on both hosts, and OVN switches its traffic when QEMU announces the guest's arrival.
"""
BINDING_FAILED: Final = "binding_failed"
"""The `binding:vif_type` of a port that Neutron cannot connect on its host."""


class NetworkWithGuarantees(Invalid):
    """The network's QoS policy guarantees resources, which must be claimed before a port is created."""

    code = "network_with_guarantees"
    message = (
        "Using networks with QoS policy is not supported for instance {server}. (Network ID is {network}) "
        "Create a port on the network, and use that."
    )


def build_port_body(server: Server, entry: dict[str, Any], groups: Sequence[str]) -> dict[str, Any]:
    """Return the body of a request that creates a port for the server, bound to its host."""
    body: dict[str, Any] = {
        "network_id": entry["network"]["id"],
        "device_id": server.uuid,
        "device_owner": _get_device_owner(server),
        "binding:host_id": server.host,
        "binding:profile": {SERVER_PROFILE_KEY: server.uuid},
        "tenant_id": server.project_id,
        "admin_state_up": True,
    }
    if entry.get("fixed_ip"):
        body["fixed_ips"] = [{"ip_address": entry["fixed_ip"]}]
    if groups:
        body["security_groups"] = groups
    return body | port_dns.get_bind_attributes(server, entry)


def create_ports(
    api: ApiContext, server: Server, bodies: Sequence[dict[str, Any]], *, in_batch: bool = False
) -> list[dict[str, Any]]:
    """Create Neutron ports from request bodies built by `build_port_body`.

    in_batch: they may share a request with the ports of other servers that the user has created with this one.
    If any port needs unclaimed resources, deletes them all and raises NetworkWithGuarantees.
    """
    if not bodies:
        return []
    if in_batch and server.reservation_id:
        ports = api.port_batches.create(api.network, f"{server.project_id} {server.reservation_id}", bodies)
    else:
        ports = create_alone(api.network, bodies)
    port_with_request = next((port for port in ports if port.get("resource_request")), None)
    if port_with_request is not None:
        for port in ports:
            api.network.delete_port(port["id"])
        raise NetworkWithGuarantees(server=server.uuid, network=port_with_request["network_id"])
    return ports


def bind(api: ApiContext, server: Server, port: str, entry: dict[str, Any]) -> dict[str, Any]:
    """Bind a user-provided Neutron port to the server and its host, and return the port.

    entry: the requested interface, with the `device` that the host or Cyborg has chosen for the port, if any.
    """
    body: dict[str, Any] = {
        "device_id": server.uuid,
        "device_owner": _get_device_owner(server),
        "binding:host_id": server.host,
    }
    added = port_dns.get_profile_entry(server, entry) | (
        {"allocation": entry["allocation"]} if entry.get("allocation") else {}
    )
    if added or entry.get("device"):
        profile = api.network.show_port(port).get("binding:profile")
        body["binding:profile"] = with_device(profile, entry.get("device", {})) | added
    return api.network.update_port(port, body | port_dns.get_bind_attributes(server, entry))


def move(api: ApiContext, server: Server, port: dict[str, Any], vif: Vif) -> dict[str, Any]:
    """Rebind a port to the server's current host, or unbind it from any host, and return the port.

    Does nothing if the binding is already correct. vif: its profile has the providers of the port's resources and the
    port's PCI function on that host. The update also retries a failed binding and clears `migrating_to`.
    Raises PortNotFound.
    """
    allocation = with_resources(api, vif)["profile"].get("allocation")
    profile = _omit_keys(_with_stored_device(port.get("binding:profile"), vif), "allocation", MIGRATING_TO)
    body = {
        "binding:host_id": server.host,
        "binding:profile": profile | ({"allocation": allocation} if allocation else {}),
    }
    if server.host:
        body["device_owner"] = _get_device_owner(server)
    failed = server.host and port.get("binding:vif_type") in (BINDING_FAILED, "unbound")
    if not failed and all((port.get(key) or None) == (value or None) for key, value in body.items()):
        return port
    if server.host and server.host != port.get("binding:host_id"):
        _delete_inactive_bindings(api, port)
    return api.network.update_port(port["id"], body)


def _with_stored_device(profile: dict[str, Any] | None, vif: Vif) -> dict[str, Any]:
    """Return a port's binding profile with the function that its vif names, which the guest holds on its host."""
    has_device = "pci_request" in vif or get_arq(vif)
    return with_device(profile, get_device(vif["profile"])) if has_device else profile or {}


def needs_rebinding(vif: Vif, port: dict[str, Any]) -> bool:
    """Return whether a port's binding has failed, or names another PCI function than the one that was claimed."""
    profile = port.get("binding:profile") or {}
    return port.get("binding:vif_type") == BINDING_FAILED or _with_stored_device(profile, vif) != profile


def _delete_inactive_bindings(api: ApiContext, port: dict[str, Any]) -> None:
    """Delete inactive bindings left by a failed live migration; they block moving the port to those hosts."""
    if port.get("device_owner", "").startswith("compute:"):
        for binding in api.network.list_bindings(port["id"]):
            if binding["status"] == "INACTIVE":
                api.network.delete_binding(port["id"], binding["host"])


def announce_migration(api: ApiContext, port: dict[str, Any], destination: str) -> dict[str, Any]:
    """Set `migrating_to` in a port's binding profile, and return the port; `move` clears it. Raises PortNotFound."""
    profile = port.get("binding:profile") or {}
    if profile.get(MIGRATING_TO) == destination:
        return port
    return api.network.update_port(port["id"], {"binding:profile": profile | {MIGRATING_TO: destination}})


def sync_bindings(api: ApiContext, server: Server, port: str) -> None:
    """Activate the port's binding on the server's host, if it has one there, and delete the inactive ones.

    Raises PortNotFound.
    """
    bindings = api.network.list_bindings(port)
    status_by_host = {binding["host"]: binding["status"] for binding in bindings}
    own_status = status_by_host.pop(server.host, None)
    if own_status == "INACTIVE":
        api.network.activate_binding(port, server.host or "")
    for host, status in status_by_host.items():
        if own_status or status == "INACTIVE":  # Neutron cannot update a port that has no binding at all
            api.network.delete_binding(port, host)
    if any("ovs_hybrid_plug" in (binding.get("vif_details") or {}) for binding in bindings):  # true or false
        # Only an update tells Neutron's Open vSwitch agent that a binding is gone. Until then it takes the port for
        # migrating, and does not connect it when its guest restarts.
        api.network.update_port(port, {})


def _omit_keys(profile: dict[str, Any] | None, *keys: str) -> dict[str, Any]:
    return {key: value for key, value in (profile or {}).items() if key not in keys}


def unbind(api: ApiContext, port: dict[str, Any]) -> None:
    """Clear the device, host, PCI function and DNS name of a user-provided port. A deleted port is ignored."""
    body = {"device_id": "", "device_owner": "", "binding:host_id": None} | port_dns.get_unbind_attributes(port)
    profile = port.get("binding:profile") or {}
    cleaned = _omit_keys(with_device(profile, {}), "allocation", MIGRATING_TO, port_dns.DNS_NAME_PROFILE_KEY)
    if cleaned != profile:
        body["binding:profile"] = cleaned
    try:
        _delete_inactive_bindings(api, port)
        api.network.update_port(port["id"], body)
    except PortNotFound:
        return


def _get_device_owner(server: Server) -> str:
    return f"compute:{server.availability_zone or 'None'}"


def to_vif(port: dict[str, Any], entry: dict[str, Any]) -> Vif:
    """Build a server's stored interface record (vif) from a Neutron port. entry: the requested interface."""
    if entry.get("device"):  # the port may not be bound yet
        port = port | {"binding:profile": with_device(port.get("binding:profile"), entry["device"])}
    return {key: entry[key] for key in ("project", "pci_request") if key in entry} | {
        "id": port["id"],
        "network": entry["network"],
        "mac": port["mac_address"],
        "fixed_ips": [
            {
                "address": fixed["ip_address"],
                "subnet_id": fixed["subnet_id"],
                "version": 6 if ":" in fixed["ip_address"] else 4,
            }
            for fixed in port.get("fixed_ips") or []
        ],
        "floating_ips": [],
        **to_vif_binding(port),
        "tag": entry.get("tag"),
        "ours": not entry["port"],
        "active": is_ready(port),
        "resources": get_allocated(entry),
    }


def with_resources(api: ApiContext, vif: Vif) -> Vif:
    """Return a vif with its `resources` and their allocation. Release 66f92a6 left them only in Neutron's port."""
    if "resources" in vif:
        return vif
    for port in () if vif["ours"] else api.network.list_ports(id=vif["id"]):
        if allocation := (port.get("binding:profile") or {}).get("allocation"):
            entry = {"port": vif["id"], "resource_request": port.get("resource_request"), "allocation": allocation}
            return vif | {"profile": vif["profile"] | {"allocation": allocation}, "resources": get_allocated(entry)}
    return vif | {"resources": {}}


def to_vif_network(network: dict[str, Any]) -> dict[str, Any]:
    """Convert a Neutron network to the `network` entry of a vif."""
    return {"id": network["id"], "label": network.get("name") or "", "mtu": network.get("mtu")}


def refresh_vif_networks(api: ApiContext, vifs: Sequence[Vif]) -> list[Vif]:
    """Return the vifs with their networks' current names and MTUs.

    A guest can only take a new MTU when it starts.
    """
    current = api.network.list_networks(ids=[vif["network"]["id"] for vif in vifs], fields=["id", "name", "mtu"])
    networks = {network["id"]: to_vif_network(network) for network in current}
    return [vif | {"network": networks.get(vif["network"]["id"], vif["network"])} for vif in vifs]


def to_vif_binding(port: dict[str, Any]) -> dict[str, Any]:
    """Return a Neutron port's binding attributes as vif entries."""
    return {
        "vnic_type": port.get("binding:vnic_type", "normal"),
        "vif_type": port.get("binding:vif_type"),
        "details": port.get("binding:vif_details") or {},
        "profile": _omit_keys(port.get("binding:profile"), MIGRATING_TO),
    }


def is_ready(port: dict[str, Any]) -> bool:
    """Return whether a port is active or administratively down, so that a guest need not wait for it."""
    return port.get("status") == "ACTIVE" or port.get("admin_state_up") is False


def refresh_vif(vif: Vif, port: dict[str, Any] | None) -> Vif:
    """Return a server's stored interface (vif), updated with its Neutron port's binding and status.

    port: None if Neutron does not return the port. The interface is then kept, and marked active so that no workflow
    waits for it to be plugged.
    """
    if port is None:
        return vif | {"active": True}
    mac = {"mac": port["mac_address"]} if "pci_request" in vif else {}  # a physical function has its own address
    return vif | to_vif_binding(port) | mac | {"active": is_ready(port)}


def is_detaching(vif: Vif) -> bool:
    """Return whether the interface is being detached."""
    return "detaching" in vif


def change_vifs(connection: Connection, server: str, change: Callable[[list[Vif]], list[Vif]]) -> None:
    """Replace a server's interfaces by `change(interfaces)`. Does nothing if the server is deleted."""
    servers.lock(connection, server)
    row = servers.read(connection, server)
    if row is not None:
        servers.update(connection, server, {"network_info": change(row.network_info)})


def exclude_vif(vifs: list[Vif], port: str | None) -> list[Vif]:
    """Return the vifs without the vif of the given port."""
    return [vif for vif in vifs if vif["id"] != port]
