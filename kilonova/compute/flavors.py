"""Flavors, their extra specs, and the projects that may use them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.notifications import resources
from kilonova.compute.pagination import MarkerNotFound
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid, NotFound
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.db.queries import flavors
from kilonova.db.queries.flavors import FlavorFilter as FlavorFilter
from kilonova.sql.connection import Connection
from kilonova.sql.upsert import is_duplicate


class FlavorNotFound(NotFound):
    """There is no such flavor, or the caller may not see it."""

    code, message = "flavor_not_found", "Flavor {flavor} could not be found."


class FlavorUnusable(Invalid):
    """A new server names a flavor that does not exist, is hidden from the caller, or is disabled."""

    code, message = "flavor_unusable", "Flavor {flavor} {why}."


class FlavorExists(Conflict):
    """A flavor with this name or id already exists."""

    code, message = "flavor_exists", "Flavor with {what} {value} already exists."


class ExtraSpecNotFound(NotFound):
    """The flavor has no such extra spec."""

    code, message = "spec_not_found", "Flavor {flavor} has no extra specs with key {key}."


class AccessExists(Conflict):
    """The project has access to the flavor already."""

    code, message = "access_exists", "Flavor access already exists for flavor {flavor} and project {project}."


class AccessNotFound(NotFound):
    """The project has no access to the flavor, or the flavor is public."""

    code, message = "access_not_found", "Flavor access not found for {flavor} / {project} combination."


class PublicFlavorAccessConflict(Conflict):
    """Project access cannot be added to a public flavor, from microversion 2.7 on."""

    code, message = "access_to_public", "Can not add access to a public flavor."


class ProjectInvalid(Invalid):
    """The identity service has no such project."""

    code, message = "project_unknown", "Project ID {project} is not a valid project."


def get_for_boot(api: ApiContext, ctx: Context, reference: str | int) -> FlavorSpec:
    """Return the flavor for a new server. reference: its id, or a URL ending in the id. Raises FlavorUnusable."""
    flavorid = str(reference).rstrip("/").rpartition("/")[2]
    flavor = flavors.get(api.cells.api, flavorid)
    if flavor is None or not is_visible(api, ctx, flavor):
        raise FlavorUnusable(flavor=flavorid, why="could not be found")
    if flavor.disabled:
        raise FlavorUnusable(flavor=flavorid, why="is disabled")
    return flavor


def is_visible(api: ApiContext, ctx: Context, flavor: FlavorSpec) -> bool:
    """Return whether the flavor is public or granted to the caller's project, or the caller is an admin."""
    if flavor.is_public or ctx.is_admin:
        return True
    return ctx.project_id in flavors.list_projects(api.cells.api, flavor.id)


def find(api: ApiContext, ctx: Context, flavorid: str) -> FlavorSpec:
    """Return a flavor that the caller may see, by its id. Raises FlavorNotFound."""
    flavor = _get_flavor(api, flavorid)
    if not is_visible(api, ctx, flavor):
        raise FlavorNotFound(flavor=flavorid)
    return flavor


def _get_flavor(api: ApiContext, flavorid: str) -> FlavorSpec:
    flavor = flavors.get(api.cells.api, flavorid)
    if flavor is None:
        raise FlavorNotFound(flavor=flavorid)
    return flavor


def list_page(api: ApiContext, ctx: Context, filters: FlavorFilter, limit: int, marker: str | None) -> list[FlavorSpec]:
    """Return a page of the flavors that match. Raises MarkerNotFound."""
    after = None
    if marker is not None:
        after = flavors.get(api.cells.api, marker)
        if after is None or not is_visible(api, ctx, after):
            raise MarkerNotFound(marker=marker)
    return flavors.list_page(api.cells.api, filters, limit, after) if limit else []


def create(api: ApiContext, values: Mapping[str, Any]) -> FlavorSpec:
    """Create a flavor from column values, with a random id if none is given. Raises FlavorExists.

    A new private flavor is accessible to no project, not even the caller's, until access is granted.
    """
    row = dict(values)
    row["flavorid"] = row.get("flavorid") or ids.new_uuid()
    try:
        with api.cells.api.write() as connection:
            flavors.insert(connection, row)
    except Exception as error:
        if not is_duplicate(error):
            raise
        existing = flavors.get(api.cells.api, row["flavorid"])
        what, value = ("ID", row["flavorid"]) if existing else ("name", row["name"])
        raise FlavorExists(what=what, value=value) from None
    flavor = _get_flavor(api, row["flavorid"])
    resources.send_flavor(api, "create", flavor)
    return flavor


def set_description(api: ApiContext, ctx: Context, flavor: FlavorSpec, text: str | None) -> FlavorSpec:
    """Change a flavor's description and return the updated flavor."""
    with api.cells.api.write() as connection:
        flavors.set_description(connection, flavor.id, text)
    resources.send_flavor(api, "update", flavor)
    return find(api, ctx, flavor.flavorid)


def delete(api: ApiContext, flavor: FlavorSpec) -> None:
    """Delete a flavor. Existing servers are unaffected, as each stores a copy of its flavor."""
    with api.cells.api.write() as connection:
        flavors.delete(connection, flavor.id)
    resources.send_flavor(api, "delete", flavor)


def set_specs(api: ApiContext, flavor: FlavorSpec, specs: Mapping[str, Any]) -> None:
    """Add or change extra specs; values are stored as text.

    Raises FlavorNotFound when the flavor was deleted meanwhile.
    """
    with api.cells.api.write() as connection:
        _lock(connection, flavor)
        flavors.set_specs(connection, flavor.id, {key: str(value) for key, value in specs.items()})
    resources.send_flavor(api, "update", flavor)


def _lock(connection: Connection, flavor: FlavorSpec) -> None:
    if not flavors.lock(connection, flavor.id):
        raise FlavorNotFound(flavor=flavor.flavorid)


def drop_spec(api: ApiContext, flavor: FlavorSpec, key: str) -> None:
    """Remove an extra spec. Raises ExtraSpecNotFound."""
    with api.cells.api.write() as connection:
        if not flavors.delete_spec(connection, flavor.id, key):
            raise ExtraSpecNotFound(flavor=flavor.flavorid, key=key)
    resources.send_flavor(api, "update", flavor)


def list_access(api: ApiContext, flavor: FlavorSpec) -> list[str]:
    """Return the projects that may use a private flavor. Raises AccessNotFound if the flavor is public."""
    if flavor.is_public:
        raise AccessNotFound("Access list not available for public flavors.")
    return flavors.list_projects(api.cells.api, flavor.id)


def grant(api: ApiContext, flavor: FlavorSpec, project: str, *, refuse_public: bool) -> list[str]:
    """Grant a project access to a flavor, and return all projects that have access.

    Raises ProjectInvalid, PublicFlavorAccessConflict and AccessExists.
    """
    if refuse_public and flavor.is_public:
        raise PublicFlavorAccessConflict
    if not api.identity.project_exists(project):
        raise ProjectInvalid(project=project)
    try:
        with api.cells.api.write() as connection:
            _lock(connection, flavor)
            flavors.grant(connection, flavor.id, project)
    except Exception as error:
        if not is_duplicate(error):
            raise
        raise AccessExists(flavor=flavor.flavorid, project=project) from None
    resources.send_flavor(api, "update", flavor)
    return flavors.list_projects(api.cells.api, flavor.id)


def revoke(api: ApiContext, flavor: FlavorSpec, project: str) -> list[str]:
    """Revoke a project's access to a flavor, and return the remaining projects. Raises AccessNotFound."""
    with api.cells.api.write() as connection:
        if not flavors.revoke(connection, flavor.id, project):
            raise AccessNotFound(flavor=flavor.flavorid, project=project)
    resources.send_flavor(api, "update", flavor)
    return flavors.list_projects(api.cells.api, flavor.id)
