"""Accelerator device profiles of flavors, and their conversion to resource request groups."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from kilonova.clients.rest import EndpointNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.request_spec import FlavorSpec, ResourceGroup

PROFILE_EXTRA_SPEC: Final = "accel:device_profile"
"""The extra spec that names the device profile."""
_REQUESTER_PREFIX: Final = "device_profile_"


class DeviceProfileUnusable(Invalid):
    """The flavor's device profile is missing, ambiguous or malformed, or it requests no devices."""

    code = "device_profile_unusable"
    message = "Device profile {profile} of the flavor cannot be used: {why}."


def get_profile_name(extra_specs: Mapping[str, Any]) -> str | None:
    """Return the name of the device profile in a flavor's extra specs, if there is one."""
    return extra_specs.get(PROFILE_EXTRA_SPEC) or None


def format_requester_id(group: int) -> str:
    """Return the requester id of a profile's group in requests and allocations, such as `device_profile_0`."""
    return f"{_REQUESTER_PREFIX}{group}"


def fetch_resource_groups(api: ApiContext, ctx: Context, flavor: FlavorSpec) -> tuple[ResourceGroup, ...]:
    """Fetch the flavor's device profile from Cyborg and return its resource groups.

    Raises DeviceProfileUnusable, and RemoteUnavailable if the service is unreachable.
    """
    profile = get_profile_name(flavor.extra_specs)
    if profile is None:
        return ()
    try:
        profiles = api.accelerators.as_user(ctx).list_device_profiles(profile)
    except EndpointNotFound:
        raise DeviceProfileUnusable(profile=profile, why="this cloud has no accelerator service") from None
    if len(profiles) != 1:
        why = f"there are {len(profiles)} of that name" if profiles else "there is none of that name"
        raise DeviceProfileUnusable(profile=profile, why=why)
    groups = [_parse_group(profile, number, row) for number, row in enumerate(profiles[0]["groups"])]
    device_groups = tuple(group for group in groups if group.resources)
    if not device_groups:
        raise DeviceProfileUnusable(profile=profile, why="it asks for no devices")
    return device_groups


def exclude_profile_groups(groups: Iterable[ResourceGroup]) -> tuple[ResourceGroup, ...]:
    """Return the resource groups that do not come from a device profile."""
    return tuple(group for group in groups if not group.requester.startswith(_REQUESTER_PREFIX))


def _parse_group(profile: str, number: int, row: Mapping[str, Any]) -> ResourceGroup:
    """Convert one group of a profile. `accel:…` keys are for the accelerator service and are left out."""
    resources: dict[str, int] = {}
    traits: dict[str, list[str]] = {"required": [], "forbidden": []}
    for key, value in row.items():
        kind, _, name = key.partition(":")
        if kind == "resources" and str(value).isdecimal():
            resources[name] = int(value)
        elif kind == "trait" and value in traits:
            traits[value].append(name)
        elif kind in ("resources", "trait"):
            raise DeviceProfileUnusable(profile=profile, why=f"its group {number} has {key}={value}")
    resources = {name: amount for name, amount in resources.items() if amount}
    if not resources and any(traits.values()):
        raise DeviceProfileUnusable(profile=profile, why=f"its group {number} has traits and asks for no device")
    return ResourceGroup(
        format_requester_id(number), resources, tuple(sorted(traits["required"])), tuple(sorted(traits["forbidden"]))
    )
