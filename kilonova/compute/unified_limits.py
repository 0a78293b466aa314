"""Limits of the identity service, in the place of quotas in the API database.

They apply with `[quota] driver = nova.quota.UnifiedLimitsDriver`. The identity service is asked before a transaction
begins; what is counted is then read in the transaction, so that requests at the same time cannot exceed a limit
together. Resource classes that only Placement counts are the exception: there, as in Nova, two requests may.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.settings import ComputeSettings
from kilonova.core.errors import Invalid, OverQuota
from kilonova.db.queries import quota_usage
from kilonova.sql.connection import Connection

NAMES: Final = {
    "instances": "servers",
    "cores": "class:VCPU",
    "ram": "class:MEMORY_MB",
    "metadata_items": "server_metadata_items",
    "injected_files": "server_injected_files",
    "injected_file_content_bytes": "server_injected_file_content_bytes",
    "injected_file_path_length": "server_injected_file_path_bytes",
    "key_pairs": "server_key_pairs",
    "server_groups": "server_groups",
    "server_group_members": "server_group_members",
}
"""The resources of quotas, and their names in the identity service."""

Fit = Callable[[Connection, int, int], int]


class LimitExceeded(OverQuota):
    """The new servers would exceed a limit of the project in the identity service."""

    code = "over_limit"
    message = (
        "Quota exceeded for {resource}: Requested {requested}, but already used {used} of {limit} {resource}. "
        "An administrator raises it with: {command}"
    )


def command_to_raise(resource: str, project: str) -> str:
    """Return the command with which an administrator gives a project a limit.

    resource: its name in the identity service.
    """
    return f"openstack limit create --service compute --project {project} --resource-limit <number> {resource}"


class LimitsElsewhere(Invalid):
    """Quotas cannot be changed here."""

    code = "limits_elsewhere"
    message = "Quotas are limits of the identity service in this cloud: change them with `openstack limit`."


@dataclass(frozen=True, slots=True)
class UnifiedLimits:
    """The limits of a project by their names in the identity service; -1 for unlimited.

    A resource without a registered limit is unlimited or has the limit 0: `[quota] unified_limits_resource_list` names
    resources that need one ("require"), or those that need none ("ignore").
    """

    found: Mapping[str, int]
    settings: ComputeSettings

    def of(self, resource: str) -> int:
        """Return the limit of a resource."""
        needed = (self.settings.limits_strategy == "require") == (resource in self.settings.limits_list)
        return self.found.get(resource, 0 if needed else -1)

    def as_quotas(self) -> dict[str, int]:
        """Return the limits by the names that quotas have."""
        return {quota: self.of(name) for quota, name in NAMES.items()}


def of_project(api: ApiContext, project: str) -> UnifiedLimits:
    """Return the limits of a project. Raises Unavailable."""
    return UnifiedLimits(api.identity.limits(project, api.settings.region, "compute"), api.settings)


def defaults(api: ApiContext) -> UnifiedLimits:
    """Return the registered limits, which projects without their own have. Raises Unavailable."""
    return UnifiedLimits(api.identity.registered_limits(api.settings.region, "compute"), api.settings)


def fit_servers(api: ApiContext, project: str, servers: int, amounts: Mapping[str, int]) -> Fit:
    """Ask for limits and usage; returns a function that says how many servers fit: `fit(connection, least, most)`.

    It locks the usage of the project until the transaction ends, and raises LimitExceeded if `least` do not fit.
    servers: 1 for a new server, 0 for one that is counted already. amounts: what each needs, by resource class.
    """
    limits, placed = of_project(api, project), api.placement.usages(project)
    each = {"servers": servers} | {f"class:{name}": amount for name, amount in amounts.items()}

    def fit(connection: Connection, least: int, most: int) -> int:
        used = quota_usage.lock(connection, project)
        taken = {f"class:{name}": amount for name, amount in placed.items()} | {"servers": used.instances}
        # Servers that are still being scheduled have no allocations yet.
        taken["class:VCPU"] = max(placed.get("VCPU", 0), used.cores - placed.get("PCPU", 0))
        taken["class:MEMORY_MB"] = max(placed.get("MEMORY_MB", 0), used.ram)
        fitting = most
        for resource, amount in each.items():
            limit = limits.of(resource)
            if limit < 0 or amount == 0:
                continue
            room = max(0, (limit - taken.get(resource, 0)) // amount)
            if room < least:
                values = {"requested": amount * least, "used": taken.get(resource, 0), "limit": limit}
                raise LimitExceeded(resource=resource, command=command_to_raise(resource, project), **values)
            fitting = min(fitting, room)
        return fitting

    return fit
