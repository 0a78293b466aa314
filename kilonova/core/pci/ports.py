"""The PCI functions of SR-IOV and vDPA ports: their requests, and their entries in a port's binding profile."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from kilonova.core.pci.devices import AssignableDevice
from kilonova.core.pci.requests import PciRequest, get_affinity_policy

VNIC_TYPES: Final = {"direct": None, "macvtap": None, "direct-physical": "type-PF", "vdpa": "type-VDPA"}
"""The values of `binding:vnic_type` that need a PCI function, each with the type of device that it insists on."""
ACCELERATOR_VNIC_TYPES: Final = ("accelerator-direct", "accelerator-direct-physical")
"""The values of `binding:vnic_type` whose function comes from Cyborg, through the port's `device_profile`."""
ALL_VNIC_TYPES: Final = (*VNIC_TYPES, *ACCELERATOR_VNIC_TYPES)
ARQ_KEY: Final = "arq_uuid"
"""Binding profile key that names the accelerator request (ARQ) which holds the port's function."""
_ARQ_KEYS: Final = (ARQ_KEY, "pci_slot", "physical_network")
DEVICE_PROFILE_KEY: Final = "kilonova_device"
"""Binding profile key that lists the keys of a claimed function. An administrator's own `pci_slot` comes without it."""

Profile = dict[str, Any]


def build_request(port: Mapping[str, Any], physical_network: str | None) -> PciRequest:
    """Build the request for the function of a Neutron port, as the service user sees the port."""
    spec = {"physical_network": physical_network or ""}
    if dev_type := VNIC_TYPES[port["binding:vnic_type"]]:
        spec["dev_type"] = dev_type
    elif not physical_network:  # otherwise any device without that tag would match, such as a GPU
        spec["dev_type"] = "type-VF"
    if (trusted := (port.get("binding:profile") or {}).get("trusted")) is not None:
        spec["trusted"] = "true" if is_trusted(trusted) else "false"
    return PciRequest(port["id"], 1, (spec,), numa_policy=port.get("numa_affinity_policy"), requester=port["id"])


def is_trusted(value: object) -> bool:
    """Return whether the value of `trusted` in a binding profile means true."""
    return str(value).strip().lower() in ("1", "t", "true", "on", "y", "yes")


def list_requests(
    interfaces: Iterable[Mapping[str, Any]], extra_specs: Mapping[str, str], properties: Mapping[str, Any]
) -> tuple[PciRequest, ...]:
    """Return the `pci_request` of each requested or stored interface that has one. See `with_policy`."""
    requests = (msgspec.convert(entry["pci_request"], PciRequest) for entry in interfaces if entry.get("pci_request"))
    return tuple(with_policy(request, extra_specs, properties) for request in requests)


def with_policy(request: PciRequest, extra_specs: Mapping[str, str], properties: Mapping[str, Any]) -> PciRequest:
    """Return a port's request with the NUMA affinity policy of the flavor or image, unless the port has its own."""
    return msgspec.structs.replace(
        request, numa_policy=request.numa_policy or get_affinity_policy(extra_specs, properties)
    )


def describe_device(offered: AssignableDevice, parent_mac: str | None) -> Profile:
    """Return the binding profile entries of a function, as Nova writes them, and `DEVICE_PROFILE_KEY`."""
    device = offered.device
    optional: Profile = {}
    if device.dev_type == "type-PF":
        optional = {"device_mac_address": device.mac}
    elif device.dev_type == "type-VF":
        capabilities = ["switchdev"] if device.switchdev else None
        optional = {"pf_mac_address": parent_mac, "vf_num": device.vf_num, "capabilities": capabilities}
    entries = {
        "pci_slot": device.address,
        "pci_vendor_info": f"{device.vendor_id}:{device.product_id}",
        "physical_network": offered.tags.get("physical_network"),
    } | {key: value for key, value in optional.items() if value is not None}
    return entries | {DEVICE_PROFILE_KEY: sorted(entries)}


def describe_arq(arq: Mapping[str, Any]) -> Profile:
    """Return the binding profile entries of the function that a bound ARQ holds, as Nova writes them."""
    handle = arq["attach_handle_info"]
    address = "{domain:0>4}:{bus:0>2}:{device:0>2}.{function}".format_map(handle).lower()
    return {ARQ_KEY: arq["uuid"], "pci_slot": address, "physical_network": handle.get("physical_network")}


def get_arq(vif: Mapping[str, Any]) -> str | None:
    """Return the id of the ARQ that holds the function of a stored interface, if it has one."""
    return vif["profile"].get(ARQ_KEY) if vif["vnic_type"] in ACCELERATOR_VNIC_TYPES else None


def get_device(profile: Mapping[str, Any] | None) -> Profile:
    """Return the entries of the function that a host has claimed or Cyborg has bound, in a binding profile."""
    profile = profile or {}
    keys = (*profile.get(DEVICE_PROFILE_KEY, ()), DEVICE_PROFILE_KEY, *(_ARQ_KEYS if ARQ_KEY in profile else ()))
    return {key: value for key, value in profile.items() if key in keys}


def with_device(profile: Mapping[str, Any] | None, device: Profile) -> Profile:
    """Return a binding profile with the entries of another claimed function, or of none."""
    before = get_device(profile)
    return {key: value for key, value in (profile or {}).items() if key not in before} | device
