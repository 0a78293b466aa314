"""Server quota enforcement, and lookup of project limits from the source that `[quota] driver` selects.

Checking the quota and creating servers is one transaction under a lock per project, so parallel requests cannot exceed
a limit together. (Nova counts again after creating.)
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from kilonova.compute import unified_limits
from kilonova.compute.api_context import ApiContext
from kilonova.compute.settings import QUOTA_RESOURCES, ComputeSettings
from kilonova.core.context import Context
from kilonova.core.errors import OverQuota
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries import quota_usage, quotas
from kilonova.db.queries.quota_usage import Usage
from kilonova.sql.connection import Connection

DATABASE, UNIFIED, NONE = "DbQuotaDriver", "UnifiedLimitsDriver", "NoopQuotaDriver"
_UNLIMITED: Final = dict.fromkeys(QUOTA_RESOURCES, -1)

Limits = dict[str, int]


class ServersOverQuota(OverQuota):
    """The new servers would exceed the project's quota of instances, cores or ram."""

    code = "over_quota"
    message = (
        "Quota exceeded for {resource}: Requested {requested}, but already used {used} of {limit} {resource}. "
        "An administrator raises it with: openstack quota set --{resource} <number> {project}"
    )


class UserOverQuota(ServersOverQuota):
    """The new servers would exceed the quota that the user has within the project."""

    message = (
        "Quota exceeded for {resource}: Requested {requested}, but already used {used} of the user's {limit} "
        "{resource}. An administrator raises it with: nova quota-update --user {user} --{resource} <number> {project}"
    )


def build_limits_reader(api: ApiContext, project_id: str) -> Callable[[Connection], Limits]:
    """Return a function that reads the limits of a project in a transaction; -1 for unlimited.

    Call this before the transaction begins: with unified limits it queries Keystone, and may raise Unavailable.
    """
    if api.settings.quota_driver == UNIFIED:
        effective = unified_limits.fetch_project_limits(api, project_id).as_quotas()
        return lambda _connection: dict(effective)
    if api.settings.quota_driver == NONE:
        return lambda _connection: dict(_UNLIMITED)
    return lambda connection: read_project_limits(connection, api.settings, project_id)


def format_raise_command(settings: ComputeSettings, resource: str, project_id: str) -> str:
    """Return the command with which an administrator raises a limit of a project."""
    if settings.quota_driver == UNIFIED:
        return unified_limits.format_raise_command(unified_limits.KEYSTONE_NAMES[resource], project_id)
    return f"openstack quota set --{resource.replace('_', '-')} <number> {project_id}"


def build_quota_check(
    api: ApiContext, ctx: Context, spec: RequestSpec, replaced: RequestSpec | None = None
) -> unified_limits.QuotaCheck:
    """Return a function `fit(connection, least, most)` that says how many servers of this spec fit the quotas.

    The function returns a count from `least` to `most`, or raises ServersOverQuota or LimitExceeded. Build it before
    the transaction begins, because building may query Keystone.

    replaced: the old request spec of a resized server, so that only the increase must fit.
    """
    if api.settings.quota_driver == UNIFIED:
        amounts = Counter(api.resources_of(spec)) - Counter(api.resources_of(replaced) if replaced else {})
        return unified_limits.build_limit_check(api, spec.project_id, 0 if replaced else 1, amounts)
    if api.settings.quota_driver == NONE:
        return lambda _connection, _least, most: most
    size = Usage(1, spec.flavor.vcpus, spec.flavor.memory_mb)
    if replaced is not None:
        size = Usage(0, max(0, size.cores - replaced.flavor.vcpus), max(0, size.ram - replaced.flavor.memory_mb))
    return lambda connection, least, most: fit_servers(connection, api.settings, ctx, least, most, size)


def check_unshelve(api: ApiContext, spec: RequestSpec) -> None:
    """Raise LimitExceeded if unshelving an offloaded server would exceed the unified limits.

    An offloaded server's cores and memory already count against the limits. Its other resource classes count again only
    once it has allocations.
    """
    if api.settings.quota_driver == UNIFIED:
        amounts = {name: n for name, n in api.resources_of(spec).items() if name not in ("VCPU", "MEMORY_MB")}
        fit = unified_limits.build_limit_check(api, spec.project_id, 0, amounts)
        with api.cells.api.write() as connection:
            fit(connection, 1, 1)


def read_project_limits(connection: Connection, settings: ComputeSettings, project_id: str) -> dict[str, int]:
    """Return a project's quota limits; -1 is unlimited.

    A limit that the project does not set comes from the default quota class, or else from the configuration.
    """
    return dict(settings.quotas) | quotas.get_all_limits(connection, project_id, quota_usage.ALL_USERS)[0]


def read_user_limits(connection: Connection, settings: ComputeSettings, ctx: Context) -> Limits:
    """Return the limits that are set for the caller within the project. Only the database driver has any."""
    return quotas.get_user_limits(connection, ctx.project_id, ctx.user_id) if settings.quota_driver == DATABASE else {}


def build_caller_limits_reader(api: ApiContext, ctx: Context) -> Callable[[Connection], Limits]:
    """Return a function like that of `build_limits_reader`, which prefers the user's limits where they are lower."""
    read_project = build_limits_reader(api, ctx.project_id)

    def read(connection: Connection) -> Limits:
        effective = read_project(connection)
        for resource, limit in read_user_limits(connection, api.settings, ctx).items():
            bounds = (effective.get(resource, -1), limit)
            effective[resource] = min((bound for bound in bounds if bound >= 0), default=-1)
        return effective

    return read


def get_caller_limits(api: ApiContext, ctx: Context) -> Limits:
    """Return the caller's limits: the project's, or the user's where lower; -1 is unlimited."""
    read = build_caller_limits_reader(api, ctx)
    with api.cells.api.read() as connection:
        return read(connection)


def fit_servers(
    connection: Connection, settings: ComputeSettings, ctx: Context, least: int, most: int, each: Usage
) -> int:
    """Return how many identical servers, from `least` to `most`, fit the project's and the user's quotas.

    Locks the project's quota until the transaction ends. each: the usage of one server. Raises ServersOverQuota for the
    first limit that is too low for `least` servers.
    """
    project, user = ctx.project_id, ctx.user_id
    used = quota_usage.lock(connection, project)
    per_server = each._asdict()
    project_limits, user_limits = quotas.get_all_limits(connection, project, user)
    limits = dict(settings.quotas) | project_limits
    make_error: Callable[..., OverQuota] = partial(ServersOverQuota, project=project)
    fitting = _count_fitting(limits, used, per_server, least, most, make_error)
    if user_limits:
        make_error = partial(UserOverQuota, project=project, user=user)
        fitting = _count_fitting(
            user_limits, quota_usage.get(connection, project, user), per_server, least, fitting, make_error
        )
    return fitting


def _count_fitting(
    limits: Mapping[str, int],
    used: Usage,
    per_server: Mapping[str, int],
    least: int,
    most: int,
    make_error: Callable[..., OverQuota],
) -> int:
    """Return how many servers fit these limits, up to `most`. Raises `make_error(...)` if fewer than `least` fit."""
    fitting = most
    for resource, each in per_server.items():
        limit, in_use = limits.get(resource, -1), getattr(used, resource)
        if limit < 0 or each == 0:
            continue
        room = max(0, (limit - in_use) // each)
        if room < least:
            raise make_error(resource=resource, requested=each * least, used=in_use, limit=limit)
        fitting = min(fitting, room)
    return fitting
