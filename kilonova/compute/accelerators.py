"""Accelerator device profiles of flavors and ports, and their conversion to resource request groups."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from kilonova.clients.rest import EndpointNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.pci.ports import ACCELERATOR_VNIC_TYPES, get_arq
from kilonova.core.scheduling.request_spec import FlavorSpec, ResourceGroup
from kilonova.core.server import Server

PROFILE_EXTRA_SPEC: Final = "accel:device_profile"
"""The extra spec that names the device profile."""
_REQUESTER_PREFIX: Final = "device_profile_"
_FLAVOR_REQUESTER: Final = re.compile(rf"{_REQUESTER_PREFIX}\d+")
_ARQS_OF_DELETED_PORTS: Final = "kilonova_arqs_of_deleted_ports"
"""Key in a server's system metadata. The guest may still use such a device, so the server keeps it until its end."""


class DeviceProfileUnusable(Invalid):
    """A device profile is missing, ambiguous or malformed, or it requests no devices, or several for a port."""

    code = "device_profile_unusable"
    message = "Device profile {profile} of {owner} cannot be used: {why}."


def get_profile_name(extra_specs: Mapping[str, Any]) -> str | None:
    """Return the name of the device profile in a flavor's extra specs, if there is one."""
    return extra_specs.get(PROFILE_EXTRA_SPEC) or None


def get_port_profiles(interfaces: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return the names of the device profiles of requested interfaces, by port id."""
    return {entry["port"]: entry["device_profile"] for entry in interfaces if "device_profile" in entry}


def has_port_devices(server: Server) -> bool:
    """Return whether a server holds accelerators for ports, including ports that were deleted in Neutron."""
    return _ARQS_OF_DELETED_PORTS in server.system_metadata or any(
        vif["vnic_type"] in ACCELERATOR_VNIC_TYPES for vif in server.network_info
    )


def has_devices(server: Server) -> bool:
    """Return whether a server has accelerators, for its flavor or for ports."""
    return has_port_devices(server) or get_profile_name(server.flavor.get("extra_specs") or {}) is not None


def list_arqs_of_deleted_ports(server: Server) -> list[str]:
    """Return the ids of the ARQs that a server has kept from ports that were deleted in Neutron."""
    return list(server.system_metadata.get(_ARQS_OF_DELETED_PORTS, "").split())


def keep_arqs(server: Server, deleted: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the changes to a server's row that record the ARQs of interfaces whose ports were deleted."""
    if not (arqs := [arq for vif in deleted if (arq := get_arq(vif))]):
        return {}
    kept = " ".join((*list_arqs_of_deleted_ports(server), *arqs))
    return {"system_metadata": server.system_metadata | {_ARQS_OF_DELETED_PORTS: kept}}


def format_requester_id(group: int, port: str = "") -> str:
    """Return the requester id of a profile's group in requests and allocations, such as `device_profile_0`.

    port: the id of the port that has the profile; empty for the flavor's profile.
    """
    return f"{_REQUESTER_PREFIX}{group}{port}"


def fetch_resource_groups(api: ApiContext, ctx: Context, flavor: FlavorSpec) -> tuple[ResourceGroup, ...]:
    """Fetch the flavor's device profile from Cyborg and return its resource groups.

    Raises DeviceProfileUnusable, and RemoteUnavailable if the service is unreachable.
    """
    profile = get_profile_name(flavor.extra_specs)
    return () if profile is None else _fetch_groups(api, ctx, profile)


def fetch_port_groups(
    api: ApiContext, ctx: Context, interfaces: Iterable[Mapping[str, Any]]
) -> tuple[ResourceGroup, ...]:
    """Return the resource groups of the device profiles of requested interfaces. Raises as `fetch_resource_groups`."""
    profiles = get_port_profiles(interfaces)
    return tuple(group for port, profile in profiles.items() for group in _fetch_groups(api, ctx, profile, port))


def _fetch_groups(api: ApiContext, ctx: Context, profile: str, port: str = "") -> tuple[ResourceGroup, ...]:
    def refuse(why: str) -> DeviceProfileUnusable:
        return DeviceProfileUnusable(profile=profile, owner=f"port {port}" if port else "the flavor", why=why)

    try:
        profiles = api.accelerators.as_user(ctx).list_device_profiles(profile)
    except EndpointNotFound:
        raise refuse("this cloud has no accelerator service") from None
    if len(profiles) != 1:
        raise refuse(f"there are {len(profiles)} of that name" if profiles else "there is none of that name")
    try:
        groups = [_parse_group(number, port, row) for number, row in enumerate(profiles[0]["groups"])]
    except ValueError as error:
        raise refuse(str(error)) from None
    count = sum(amount for group in groups for amount in group.resources.values())
    if not count:
        raise refuse("it asks for no devices")
    if port and count > 1:
        raise refuse(f"it asks for {count} devices, and a port has one")
    return tuple(group for group in groups if group.resources)


def exclude_profile_groups(groups: Iterable[ResourceGroup]) -> tuple[ResourceGroup, ...]:
    """Return the resource groups that do not come from the flavor's device profile."""
    return tuple(group for group in groups if not _FLAVOR_REQUESTER.fullmatch(group.requester))


def _parse_group(number: int, port: str, row: Mapping[str, Any]) -> ResourceGroup:
    """Convert one group of a profile. `accel:…` keys are for the accelerator service and are left out.

    Raises ValueError.
    """
    resources: dict[str, int] = {}
    traits: dict[str, list[str]] = {"required": [], "forbidden": []}
    for key, value in row.items():
        kind, _, name = key.partition(":")
        if kind == "resources" and str(value).isdecimal():
            resources[name] = int(value)
        elif kind == "trait" and value in traits:
            traits[value].append(name)
        elif kind in ("resources", "trait"):
            raise ValueError(f"its group {number} has {key}={value}")
    resources = {name: amount for name, amount in resources.items() if amount}
    if not resources and any(traits.values()):
        raise ValueError(f"its group {number} has traits and asks for no device")
    return ResourceGroup(
        format_requester_id(number, port),
        resources,
        tuple(sorted(traits["required"])),
        tuple(sorted(traits["forbidden"])),
    )
