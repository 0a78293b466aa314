"""PCI functions for SR-IOV and vDPA ports: the request of a port, and the choice of its function by a host.

Neutron needs the function's address to bind a port, so the host chooses the function first. It claims the function
later, when the guest gets it (`agent.claims`). A port that is never plugged therefore has nothing to release.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from kilonova.bus.port_devices import ChoosePortDevices, choose_port_devices
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import agent_rpc
from kilonova.compute.servers.network.port_ownership import Port
from kilonova.core import json
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.pci import ports
from kilonova.core.pci.placement import get_providers
from kilonova.core.pci.requests import from_json
from kilonova.core.scheduling.request_spec import Selection
from kilonova.core.server import Server

_SR_IOV_AGENT: Final = "NIC Switch agent"  # Neutron names the provider of a card's bandwidth HOST:AGENT:INTERFACE


class PortUnsupported(Invalid):
    """The port has a `binding:vnic_type` that no host can plug."""

    code = "port_unsupported"
    message = "Port {port} has the vnic_type {vnic_type}, which is not supported. Use one of: {supported}."


class DeviceProfileMissing(Invalid):
    """The port's function must come from Cyborg, but the port names no device profile."""

    code = "device_profile_missing"
    message = "Port {port} has the vnic_type {vnic_type}, but no device_profile."


class NoPortDevice(Invalid):
    """The host has no free PCI function for a port. A build or a move tries the next host."""

    code, message = "no_port_device", "Failed to claim PCI device for instance {server} on its host: {reason}."
    retriable = True


def get_request_entry(api: ApiContext, port: Port) -> dict[str, Any]:
    """Return the `pci_request` or `device_profile` of a requested interface, if its port needs a function.

    An SR-IOV port to which an administrator has assigned a `pci_slot` requests none.
    Raises PortUnsupported and DeviceProfileMissing.
    """
    vnic_type = port.get("binding:vnic_type", "normal")
    if vnic_type == "normal":
        return {}
    if vnic_type not in ports.ALL_VNIC_TYPES:
        supported = ", ".join(("normal", *ports.ALL_VNIC_TYPES))
        raise PortUnsupported(port=port["id"], vnic_type=vnic_type, supported=supported)
    port = api.network.show_port(port["id"])  # users see neither binding profiles nor physical networks
    if vnic_type in ports.ACCELERATOR_VNIC_TYPES:
        if not port.get("device_profile"):
            raise DeviceProfileMissing(port=port["id"], vnic_type=vnic_type)
        return {"device_profile": port["device_profile"]}
    if ports.with_device(port.get("binding:profile"), {}).get("pci_slot"):
        return {}
    network = api.network.show_network(port["network_id"])
    names = (segment.get("provider:physical_network") for segment in network.get("segments") or (network,))
    request = ports.build_request(port, next(filter(None, names), None))
    return {"pci_request": json.loads(msgspec.json.encode(request))}


def choose(
    api: ApiContext,
    ctx: Context,
    server: Server,
    interfaces: Sequence[Mapping[str, Any]],
    selection: Selection | None = None,
    alias_requests: str | None = None,
) -> dict[str, ports.Profile]:
    """Have `server.host` choose the functions of the interfaces. Return their binding profile entries by port id.

    interfaces: requested or stored ones, with the `allocation` of their bandwidth, if any.
    selection, alias_requests: the scheduler's choice and the flavor's PCI requests; None if the guest exists.
    Raises NoPortDevice, and the errors of `agent_rpc.call_agent`.
    """
    extra_specs, flavor_requests = server.flavor.get("extra_specs") or {}, from_json(alias_requests or "[]")
    mappings = json.loads(selection.allocation_request).get("mappings") or {} if selection else {}
    request = ChoosePortDevices(
        host=server.host or "",
        server=server.uuid,
        requests=(*ports.list_requests(interfaces, extra_specs, server.image_properties), *flavor_requests),
        vcpus=server.vcpus,
        memory_mb=server.memory_mb,
        extra_specs=extra_specs,
        properties=server.image_properties,
        limits=selection.limits if selection else {},
        devices_from=get_providers(flavor_requests, mappings),
        cards={entry["pci_request"]["requester"]: card for entry in interfaces if (card := _find_card(api, entry))},
        attach=selection is None,
    )
    response = agent_rpc.call_agent(api, ctx, server, choose_port_devices, request)
    if response.refusal is not None:
        raise NoPortDevice(server=server.uuid, reason=response.refusal)
    return response.devices


def _find_card(api: ApiContext, entry: Mapping[str, Any]) -> str | None:
    """Return the interface name of the physical function on which a port's bandwidth is claimed, if any."""
    allocation = entry.get("allocation") or entry.get("profile", {}).get("allocation")
    if not allocation or not entry.get("pci_request"):
        return None
    providers = [allocation] if isinstance(allocation, str) else allocation.values()
    names = (api.placement.show_provider(uuid)["name"].partition(f":{_SR_IOV_AGENT}:")[2] for uuid in providers)
    return next(filter(None, names), None)
