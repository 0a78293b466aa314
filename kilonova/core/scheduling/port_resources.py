"""Resources that ports need of the host of their server, and what a host gives them.

An interface is a dictionary (`compute.servers.boot_networks`). Its `resource_request` is as Neutron shows it. Its
`allocation` names the resource provider that gives the resources, or one for each request group.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from kilonova.core.scheduling.request_spec import ResourceGroup

Resources = dict[str, dict[str, int]]
"""Amounts by resource provider and resource class."""


def groups_of(entry: Mapping[str, Any]) -> list[ResourceGroup]:
    """Return the request groups of an interface's port.

    Neutron's `resource_request` holds a list of groups or, in its older form, a single one, whose suffix is the port's
    id.
    """
    requested = entry.get("resource_request") or {}
    rows = requested.get("request_groups")
    if rows is None:
        rows = [{**requested, "id": entry["port"]}] if requested else []
    return [ResourceGroup(row["id"], dict(row["resources"]), tuple(row.get("required", ()))) for row in rows]


def with_allocation(entry: dict[str, Any], mappings: Mapping[str, Sequence[str]]) -> dict[str, Any]:
    """Return the interface with its `allocation`, if its port has a resource request.

    mappings: from the claimed allocation request, the providers by the suffix of a request group.
    """
    names = [group.requester for group in groups_of(entry)]
    given = {name: mappings[name][0] for name in names if mappings.get(name)}
    if not given:
        return entry
    return entry | {"allocation": given if "request_groups" in entry["resource_request"] else given[entry["port"]]}


def held_by(entry: Mapping[str, Any]) -> Resources:
    """Return the resources that an interface with an `allocation` holds."""
    allocation = entry.get("allocation") or {}
    found: Resources = {}
    for group in groups_of(entry):
        provider = allocation if isinstance(allocation, str) else allocation.get(group.requester)
        if provider is not None:
            found[provider] = add(found.get(provider, {}), group.resources)
    return found


def add(left: Mapping[str, int], right: Mapping[str, int]) -> dict[str, int]:
    """Return the sums of amounts by resource class."""
    return {name: left.get(name, 0) + right.get(name, 0) for name in {**left, **right}}
