"""Copies quotas from the API database to Keystone's unified limits. Limits that exist there are kept."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import chain
from typing import Any, Final

import msgspec

from kilonova.cells import server_mappings
from kilonova.cells.cell_databases import Cells
from kilonova.clients import pagination
from kilonova.clients.identity import HttpIdentity
from kilonova.clients.rest import RestClient
from kilonova.compute.unified_limits import KEYSTONE_NAMES
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError, NotFound
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.db.queries import flavors, quotas
from kilonova.scheduler.resource_request import sum_resources
from kilonova.sql.engine import Database

_PAGE_SIZE: Final = 500


class ComputeServiceMissing(NotFound):
    code, message = "compute_service_missing", "The catalog has no service of the type compute, to which limits belong."


def read_defaults(conf: Any, api: Database) -> dict[str, int]:
    """Return the default quotas by their names in Keystone: the quota class `default`, or else `[quota]`."""
    with api.read() as connection:
        stored = quotas.get_class_limits(connection, "default")
    return _to_keystone_names({name: conf.quota[name] for name in KEYSTONE_NAMES} | stored)


def read_project(api: Database, project: str) -> dict[str, int]:
    """Return the quotas that are set for a project, by their names in Keystone."""
    with api.read() as connection:
        return _to_keystone_names(quotas.get_limits(connection, project))


def _to_keystone_names(limits: Mapping[str, int]) -> dict[str, int]:
    named = {KEYSTONE_NAMES[name]: limit for name, limit in limits.items() if name in KEYSTONE_NAMES}
    return named | ({"class:PCPU": limits["cores"]} if "cores" in limits else {})  # cores counts dedicated CPUs too


@dataclass(frozen=True)
class KeystoneLimits:
    """The limits of the compute service in Keystone, for one region or for none.

    A `project` argument of None selects the registered limits.
    """

    rest: RestClient
    region: str | None

    def read(self, project: str | None) -> dict[str, int]:
        """Return the existing limits by resource."""
        plural, key = _get_names(project)
        query = {"service_id": self._find_service(), "project_id": project}
        rows = pagination.read_all(self.rest.get, self._build_path(plural), plural, query)
        return {row["resource_name"]: row[key] for row in rows if row["region_id"] == self.region}

    def create(self, project: str | None, limits: Mapping[str, int]) -> None:
        """Create limits in one request, which Keystone applies completely or not at all."""
        plural, key = _get_names(project)
        scope = {"service_id": self._find_service(), "region_id": self.region, "project_id": project}
        shared = {name: value for name, value in scope.items() if value is not None}
        rows = [{**shared, "resource_name": name, key: limit} for name, limit in limits.items()]
        self.rest.call("POST", self._build_path(plural), json={plural: rows})

    def _find_service(self) -> str:
        for service in HttpIdentity(self.rest).fetch_catalog():
            if service["type"] == "compute":
                return str(service["id"])
        raise ComputeServiceMissing

    def _build_path(self, name: str) -> str:
        return f"/{name}" if self.rest.url("").rstrip("/").endswith("/v3") else f"/v3/{name}"


def _get_names(project: str | None) -> tuple[str, str]:
    return ("registered_limits", "default_limit") if project is None else ("limits", "resource_limit")


def list_used_classes(cells: Cells, project: str | None, *, with_servers: bool) -> tuple[set[str], set[str]]:
    """Return the limits, such as `class:VCPU`, that flavors count against, and the names of invalid flavors.

    with_servers: also read the flavors that are stored with the servers of `project`, or of all projects.
    """
    classes, invalid = {"DISK_GB"}, set()
    for flavor in chain(_iter_flavors(cells.api), _iter_server_flavors(cells, project) if with_servers else ()):
        try:
            classes.update(sum_resources(RequestSpec("", "", flavor)))
        except KilonovaError:
            invalid.add(flavor.name)
    return {f"class:{name}" for name in classes}, invalid


def _iter_flavors(api: Database) -> Iterator[FlavorSpec]:
    marker = None
    while page := flavors.list_page(api, flavors.FlavorFilter(public=None), _PAGE_SIZE, marker):
        yield from page
        marker = page[-1]


def _iter_server_flavors(cells: Cells, project: str | None) -> Iterator[FlavorSpec]:
    for cell in cells.list_all():
        for page in server_mappings.iter_pages(cell):
            yield from (msgspec.convert(one.flavor, FlavorSpec) for one in page if project in (None, one.project_id))
