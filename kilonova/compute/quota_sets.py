"""The quota set and quota class APIs: limits, usage and defaults, keyed by the API's resource names.

`quotas` enforces the limits.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from kilonova.compute import quotas, unified_limits
from kilonova.compute.api_context import ApiContext
from kilonova.compute.settings import QUOTA_RESOURCES
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.db.queries import quota_usage, server_groups
from kilonova.db.queries import quotas as rows
from kilonova.sql.connection import Connection

NETWORK_RESOURCES: Final = ("fixed_ips", "floating_ips", "security_groups", "security_group_rules")
"""Limits that are not enforced, as Neutron has its own quotas; the API shows and sets them up to microversion 2.35."""

_MAX_CLASS_NAME: Final = 255

Limits = dict[str, int]


class ProjectInvalid(Invalid):
    """The identity service has no such project."""

    code, message = "project_unknown", "Project ID {project} is not a valid project."


class LimitBelowUse(Invalid):
    """The new limit is below the current usage."""

    code = "limit_below_use"
    message = "Quota limit {limit} for {resource} must be greater than or equal to already used and reserved {used}."


class LimitAboveProject(Invalid):
    """A user's limit would exceed the project's limit."""

    code = "limit_above_project"
    message = "Quota limit {limit} for {resource} must be less than or equal to {most}, the limit of the project."


class ClassNameInvalid(Invalid):
    """The name of a quota class is empty or longer than 255 characters."""

    code, message = "class_name_invalid", "The name of a quota class has 1 to 255 characters."


@dataclass(frozen=True, slots=True)
class Usage:
    """The limit of a resource, -1 for unlimited, and its usage."""

    limit: int
    in_use: int


def get_limits(api: ApiContext, project: str, user: str | None = None) -> Limits:
    """Return the limits of a project, or of one user in it. Raises ProjectInvalid."""
    _check_project(api, project)
    read_limits = quotas.build_limits_reader(api, project)
    with api.cells.api.read() as connection:
        return _read_limits(api, connection, read_limits, project, user)


def get_usage(api: ApiContext, project: str, user: str | None = None) -> dict[str, Usage]:
    """Return the limits and usage of a project, or of one of its users. Raises ProjectInvalid."""
    _check_project(api, project)
    return get_own_usage(api, project, user)


def get_own_usage(api: ApiContext, project: str, user: str | None = None) -> dict[str, Usage]:
    """Return the limits and usage of a project or user, without verifying the project in Keystone."""
    read_limits = quotas.build_limits_reader(api, project)
    with api.cells.api.read() as connection:
        used = _read_usage(connection, project, user)
        effective = _read_limits(api, connection, read_limits, project, user)
    return {name: Usage(limit, used.get(name, 0)) for name, limit in effective.items()}


def get_defaults(api: ApiContext, ctx: Context, project: str) -> Limits:
    """Return the limits that a project has by default. Raises ProjectInvalid, but only for administrators.

    Every user may ask, and must not learn which projects exist.
    """
    if ctx.is_admin:
        _check_project(api, project)
    return get_class_limits(api, "default")


def get_class_limits(api: ApiContext, name: str) -> Limits:
    """Return the limits of a quota class, falling back to the configured values.

    With unified limits, returns the registered limits.
    """
    if api.settings.quota_driver == quotas.UNIFIED:
        return _to_api_names(_get_configured_limits(api) | unified_limits.fetch_registered_limits(api).as_quotas())
    with api.cells.api.read() as connection:
        return _to_api_names(_get_configured_limits(api) | rows.get_class_limits(connection, name))


def set_limits(
    api: ApiContext, project: str, user: str | None, new_limits: Mapping[str, int], *, force: bool
) -> Limits:
    """Change limits of a project or of one of its users; returns all its limits.

    force: allow limits below the current usage. Raises ProjectInvalid, LimitBelowUse, LimitAboveProject and
    LimitsManagedByKeystone.
    """
    _check_changeable(api)
    _check_project(api, project)
    read_limits = quotas.build_limits_reader(api, project)
    with api.cells.api.write() as connection:
        rows.lock(connection, project)
        if user is not None:
            _check_project_limits(_read_limits(api, connection, read_limits), new_limits)
        if not force:
            quota_usage.lock(connection, project)
            _check_usage(_read_usage(connection, project, user), new_limits)
        stored = {rows.STORED_NAMES.get(name, name): limit for name, limit in new_limits.items()}
        if user is None:
            rows.set_limits(connection, project, stored)
        else:
            rows.set_user_limits(connection, project, user, stored)
        return _read_limits(api, connection, read_limits, project, user)


def reset_limits(api: ApiContext, project: str, user: str | None) -> None:
    """Delete the limits of a project and its users, or of one user, so that the defaults apply again.

    Raises LimitsManagedByKeystone.
    """
    _check_changeable(api)
    with api.cells.api.write() as connection:
        if user is None:
            rows.delete_limits(connection, project)
        else:
            rows.delete_user_limits(connection, project, user)


def set_class_limits(api: ApiContext, name: str, new_limits: Mapping[str, int]) -> Limits:
    """Change limits of a quota class; returns all its limits. Raises ClassNameInvalid and LimitsManagedByKeystone."""
    _check_changeable(api)
    if not 1 <= len(name) <= _MAX_CLASS_NAME:
        raise ClassNameInvalid
    with api.cells.api.write() as connection:
        rows.lock(connection, name)
        rows.set_class_limits(
            connection, name, {rows.STORED_NAMES.get(key, key): limit for key, limit in new_limits.items()}
        )
    return get_class_limits(api, name)


def _check_project(api: ApiContext, project: str) -> None:
    if not api.identity.project_exists(project):
        raise ProjectInvalid(project=project)


def _check_changeable(api: ApiContext) -> None:
    if api.settings.quota_driver == quotas.UNIFIED:
        raise unified_limits.LimitsManagedByKeystone


def _get_configured_limits(api: ApiContext) -> Limits:
    return {name: api.settings.quotas[name] for name in QUOTA_RESOURCES} | dict.fromkeys(NETWORK_RESOURCES, -1)


def _read_limits(
    api: ApiContext,
    connection: Connection,
    read_limits: Callable[[Connection], Limits],
    project: str = "",
    user: str | None = None,
) -> Limits:
    """Return the limits of a project, or of one of its users."""
    effective = _get_configured_limits(api) | read_limits(connection)
    if user is not None and api.settings.quota_driver == quotas.DATABASE:
        effective |= rows.get_user_limits(connection, project, user)
    return _to_api_names(effective)


def _to_api_names(effective: Limits) -> Limits:
    return {rows.API_NAMES.get(name, name): limit for name, limit in effective.items()}


def _read_usage(connection: Connection, project: str, user: str | None) -> Limits:
    used = quota_usage.get(connection, project, user or quota_usage.ALL_USERS)
    groups = server_groups.count_for_project(connection, project, user)
    return {"instances": used.instances, "cores": used.cores, "ram": used.ram, "server_groups": groups}


def _check_project_limits(project_limits: Limits, new_limits: Mapping[str, int]) -> None:
    for name, limit in new_limits.items():
        if project_limits[name] >= 0 and not 0 <= limit <= project_limits[name]:
            raise LimitAboveProject(limit=limit, resource=name, most=project_limits[name])


def _check_usage(used: Limits, new_limits: Mapping[str, int]) -> None:
    for name, limit in new_limits.items():
        if 0 <= limit < used.get(name, 0):
            raise LimitBelowUse(limit=limit, resource=name, used=used[name])
