"""Client for Keystone (v3): projects, unified limits and token validation."""

from __future__ import annotations

import logging
from typing import Protocol, Self

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, RestClient, quote_segment, to_exception
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.errors import Forbidden

LOG = logging.getLogger(__name__)

_PROJECT_CACHE_S = 3600.0


def parse_compute_zones(project: Doc) -> frozenset[str]:
    """Return the availability zones in a project's comma-separated `compute_zones` attribute.

    The result is empty if the project may use all zones (`ALL`).
    """
    text = str(project.get("compute_zones") or "").strip()
    return frozenset() if text == "ALL" else frozenset(zone.strip() for zone in text.split(",") if zone.strip())


class Identity(Protocol):
    """Calls that compute makes to the identity service."""

    def project_exists(self, project_id: str) -> bool: ...

    def get_project(self, project_id: str) -> Doc | None: ...

    def validate(self, token: str) -> Doc | None: ...

    def list_projects(self, name: str | None = None) -> list[Doc]: ...

    def get_registered_limits(self, region: str | None = None, service: str | None = None) -> dict[str, int]: ...

    def get_limits(self, project_id: str, region: str | None = None, service: str | None = None) -> dict[str, int]: ...


class HttpIdentity:
    """A Keystone client over the REST API. The endpoint may or may not end in `/v3`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest
        self._projects: dict[str, tuple[float, Doc | None]] = {}
        self._service_types: dict[str, str] = {}

    def as_user(self, ctx: Context | None) -> Self:
        """Return a client that uses the user's own token, if the request context has one."""
        return type(self)(self._rest.as_user(ctx))

    def project_exists(self, project_id: str) -> bool:
        """Return whether a project exists. Also returns True if Keystone forbids the lookup."""
        response = self._rest.request("GET", self._path(f"/projects/{quote_segment(project_id)}"))
        if response.status in (200, 404):
            return response.status == 200
        if response.status == 403:
            LOG.info("Not allowed to look for project %s; it is assumed to exist", project_id)
            return True
        raise to_exception("identity", response)

    def get_project(self, project_id: str) -> Doc | None:
        """Return a project with its tags and custom attributes, cached for an hour; None if there is none."""
        now = clock.monotonic()
        cached = self._projects.get(project_id)
        if cached is None or now - cached[0] >= _PROJECT_CACHE_S:
            self._projects = {key: row for key, row in self._projects.items() if now - row[0] < _PROJECT_CACHE_S}
            cached = self._projects[project_id] = (now, self._fetch_project(project_id))
        return cached[1]

    def _fetch_project(self, project_id: str) -> Doc | None:
        response = self._rest.request("GET", self._path(f"/projects/{quote_segment(project_id)}"))
        if response.status == 404:
            return None
        if response.status != 200:
            raise to_exception("identity", response)
        return dict(response.json()["project"])

    def validate(self, token: str) -> Doc | None:
        """Return the body of a valid token; None if the token is not valid."""
        response = self._rest.request("GET", self._path("/auth/tokens"), headers={"X-Subject-Token": token})
        if response.status == 404:
            return None
        if response.status != 200:
            raise to_exception("identity", response)
        return dict(response.json()["token"])

    def list_projects(self, name: str | None = None) -> list[Doc]:
        """Return all projects, or only the projects with this name."""
        return self._list("projects", name=name)

    def get_limits(self, project_id: str, region: str | None = None, service: str | None = None) -> dict[str, int]:
        """Return a project's unified limits by resource, falling back to the registered limits; -1 is unlimited.

        Keystone shows a project's limits to that project and to services.
        region: omit limits of other regions, and prefer this region's limits to limits without a region.
        service: a service type in the catalog; omit the limits of other services.
        """
        registered = self.get_registered_limits(region, service)
        limits = self._filter_by_service(self._list("limits", project_id=project_id), service)
        own = [row for row in limits if row["project_id"] == project_id]
        return registered | _to_limits(own, "resource_limit", region)

    def get_registered_limits(self, region: str | None = None, service: str | None = None) -> dict[str, int]:
        """Return Keystone's registered (default) limits by resource, optionally for one region and service type."""
        return _to_limits(self._filter_by_service(self._list("registered_limits"), service), "default_limit", region)

    def _filter_by_service(self, limits: list[Doc], kind: str | None) -> list[Doc]:
        if kind is None:
            return limits
        if any(row["service_id"] not in self._service_types for row in limits):
            catalog = self.fetch_catalog()
            unlisted = {row["service_id"]: "" for row in limits}
            self._service_types |= unlisted | {service["id"]: service["type"] for service in catalog}
        return [row for row in limits if self._service_types[row["service_id"]] == kind]

    def fetch_catalog(self) -> list[Doc]:
        """Return the service catalog of the caller's token. Unlike `/services`, every user may read it."""
        try:
            return list(self._rest.get(self._path("/auth/catalog"))["catalog"])
        except Forbidden:  # Keystone serves that path only to tokens for a project
            if (token := self.validate(self._rest.get_token())) is None or "catalog" not in token:
                raise
            return list(token["catalog"])

    def get_tokens_url(self) -> str:
        """Return the URL at which users get tokens."""
        return self._rest.url(self._path("/auth/tokens"))

    def _list(self, plural: str, **filters: str | None) -> list[Doc]:
        return pagination.read_all(self._rest.get, self._path(f"/{plural}"), plural, filters)

    def _path(self, path: str) -> str:
        return path if self._rest.url("").rstrip("/").endswith("/v3") else "/v3" + path


def _to_limits(rows: list[Doc], limit_key: str, region: str | None) -> dict[str, int]:
    """Map resource names to limits; regional limits override global ones. limit_key: the limit's key in a row."""
    chosen = [row for row in rows if region is None or row["region_id"] in (None, region)]
    return {
        row["resource_name"]: row[limit_key] for row in sorted(chosen, key=lambda row: row["region_id"] is not None)
    }
