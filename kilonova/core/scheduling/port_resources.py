"""Resource requests of Neutron ports, such as minimum bandwidth, and the providers that satisfy them.

The functions take one network interface of a server, as the dictionary that `compute.servers.network.boot_networks`
builds. Its key `resource_request` is the Neutron port's field of that name. Its key `allocation` names the resource
provider that supplies the resources, or one provider per request group.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from kilonova.core.scheduling.request_spec import ResourceGroup

Resources = dict[str, dict[str, int]]
"""Amounts by resource provider and resource class."""


def get_request_groups(entry: Mapping[str, Any]) -> list[ResourceGroup]:
    """Return the Placement request groups of the Neutron port of `entry`, a server's network interface.

    Neutron's `resource_request` holds a list of groups or, in its older form, a single group whose suffix is the port
    id.
    """
    requested = entry.get("resource_request") or {}
    rows = requested.get("request_groups")
    if rows is None:
        rows = [{**requested, "id": entry["port"]}] if requested else []
    return [ResourceGroup(row["id"], dict(row["resources"]), tuple(row.get("required", ()))) for row in rows]


def with_allocation(entry: dict[str, Any], mappings: Mapping[str, Sequence[str]]) -> dict[str, Any]:
    """Return the network interface `entry` with `allocation` set to its port's resource providers.

    The interface is unchanged if its port requests no resources. mappings: the providers by request group suffix, from
    the allocation request that was claimed in Placement.
    """
    names = [group.requester for group in get_request_groups(entry)]
    providers = {name: mappings[name][0] for name in names if mappings.get(name)}
    if not providers:
        return entry
    return entry | {
        "allocation": providers if "request_groups" in entry["resource_request"] else providers[entry["port"]]
    }


def get_allocated(entry: Mapping[str, Any]) -> Resources:
    """Return the resources allocated to the port of the network interface `entry`, by provider and class."""
    allocation = entry.get("allocation") or {}
    resources: Resources = {}
    for group in get_request_groups(entry):
        provider = allocation if isinstance(allocation, str) else allocation.get(group.requester)
        if provider is not None:
            resources[provider] = add(resources.get(provider, {}), group.resources)
    return resources


def add(left: Mapping[str, int], right: Mapping[str, int]) -> dict[str, int]:
    """Add two mappings of resource class to amount."""
    return {name: left.get(name, 0) + right.get(name, 0) for name in {**left, **right}}
