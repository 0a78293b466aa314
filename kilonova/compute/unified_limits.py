"""Keystone unified limits, used instead of the quotas in the API database.

They apply with `[quota] driver = nova.quota.UnifiedLimitsDriver`. Limits are fetched from Keystone before a transaction
begins and usage is read inside it, so concurrent requests cannot exceed a limit together. The exception is resource
classes that only Placement counts: as in Nova, concurrent requests can exceed those limits.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.settings import ComputeSettings
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, OverQuota
from kilonova.db.queries import quota_usage
from kilonova.sql.connection import Connection

KEYSTONE_NAMES: Final = {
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
"""Maps quota resource names to their names in Keystone."""

QuotaCheck = Callable[[Connection, int, int], int]


class LimitExceeded(OverQuota):
    """The new servers would exceed a limit of the project in the identity service."""

    code = "over_limit"
    message = (
        "Quota exceeded for {resource}: Requested {requested}, but already used {used} of {limit} {resource}. "
        "An administrator raises it with: {command}"
    )


def format_raise_command(resource: str, project: str) -> str:
    """Return the CLI command that sets a project's limit. resource: the limit's name in Keystone."""
    return f"openstack limit create --service compute --project {project} --resource-limit <number> {resource}"


class LimitsManagedByKeystone(Invalid):
    """Quotas cannot be changed through the Compute API because unified limits are in use."""

    code = "limits_elsewhere"
    message = "Quotas are limits of the identity service in this cloud: change them with `openstack limit`."


@dataclass(frozen=True, slots=True)
class UnifiedLimits:
    """A project's limits by their Keystone names; -1 is unlimited.

    A resource without a registered limit is either unlimited or limited to 0. With the strategy "require", the
    resources in `[quota] unified_limits_resource_list` are limited to 0. With the strategy "ignore", all other
    resources are.
    """

    found: Mapping[str, int]
    settings: ComputeSettings

    def get_limit(self, resource: str) -> int:
        """Return the limit of a resource."""
        needed = (self.settings.limits_strategy == "require") == (resource in self.settings.limits_list)
        return self.found.get(resource, 0 if needed else -1)

    def as_quotas(self) -> dict[str, int]:
        """Return the limits keyed by Nova's quota resource names."""
        return {quota: self.get_limit(name) for quota, name in KEYSTONE_NAMES.items()}


def fetch_project_limits(api: ApiContext, project: str) -> UnifiedLimits:
    """Return the limits of a project. Raises Unavailable."""
    return UnifiedLimits(api.identity.get_limits(project, api.settings.region, "compute"), api.settings)


def fetch_registered_limits(api: ApiContext) -> UnifiedLimits:
    """Fetch the registered (default) limits from Keystone. Raises Unavailable."""
    return UnifiedLimits(api.identity.get_registered_limits(api.settings.region, "compute"), api.settings)


def build_limit_check(api: ApiContext, project: str, servers: int, amounts: Mapping[str, int]) -> QuotaCheck:
    """Return a function `fit(connection, least, most)` that says how many servers fit the unified limits.

    Limits and usage are fetched now. The function locks the project's usage until the transaction ends, and raises
    LimitExceeded if fewer than `least` servers fit.

    servers: 1 for a new server, 0 for a server that is already counted.
    amounts: each server's needs, by resource class.
    """
    limits, allocated = fetch_project_limits(api, project), api.placement.get_usages(project)
    per_server = {"servers": servers} | {f"class:{name}": amount for name, amount in amounts.items()}

    def fit(connection: Connection, least: int, most: int) -> int:
        used = quota_usage.lock(connection, project)
        in_use = {f"class:{name}": amount for name, amount in allocated.items()} | {"servers": used.instances}
        # Servers that are still being scheduled have no allocations yet.
        in_use["class:VCPU"] = max(allocated.get("VCPU", 0), used.cores - allocated.get("PCPU", 0))
        in_use["class:MEMORY_MB"] = max(allocated.get("MEMORY_MB", 0), used.ram)
        fitting = most
        for resource, amount in per_server.items():
            limit = limits.get_limit(resource)
            if limit < 0 or amount == 0:
                continue
            room = max(0, (limit - in_use.get(resource, 0)) // amount)
            if room < least:
                values = {"requested": amount * least, "used": in_use.get(resource, 0), "limit": limit}
                raise LimitExceeded(resource=resource, command=format_raise_command(resource, project), **values)
            fitting = min(fitting, room)
        return fitting

    return fit
