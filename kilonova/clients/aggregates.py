"""A Compute API client that reads aggregates, hosts and flavors with an administrator's token."""

from __future__ import annotations

from functools import partial

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, RestClient, format_query

VERSION = "2.61"
"""The first microversion that shows extra specs with flavors."""


class HttpAggregates:
    """A read-only Compute API client for aggregates, hosts, hypervisors and flavors."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def list_aggregates(self) -> list[Doc]:
        """Return all aggregates, with hosts and metadata."""
        return list(self._rest.call("GET", "/os-aggregates", version=VERSION)["aggregates"])

    def list_hosts(self) -> set[str]:
        """Return the hosts that have a compute service."""
        body = self._rest.call("GET", "/os-services" + format_query({"binary": "nova-compute"}), version=VERSION)
        return {row["host"] for row in body["services"]}

    def get_hosts_by_node(self) -> dict[str, str]:
        """Return the host of each hypervisor, by the UUID of its resource provider."""
        return {row["id"]: row["service"]["host"] for row in self._list("hypervisors", "/os-hypervisors/detail")}

    def get_extra_specs_by_flavor(self) -> dict[str, dict[str, str]]:
        """Return the extra specs of all flavors, private ones included, by the flavor's name."""
        rows = self._list("flavors", "/flavors/detail", is_public="None")
        return {row["name"]: row.get("extra_specs") or {} for row in rows}

    def _list(self, key: str, path: str, **filters: str) -> list[Doc]:
        return pagination.read_all(partial(self._rest.get, version=VERSION), path, key, filters)
