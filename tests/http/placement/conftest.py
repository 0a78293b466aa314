"""Fixtures: an in-process Placement service with its own database, and a WSGI client for it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.placement.app import make_app
from tests.databases import create_sqlite
from tests.support.api_client import ApiClient, Response, call_wsgi

ADMIN = {"roles": ["admin"], "project_id": "admin-project", "user_id": "admin-user"}


@dataclass
class PlacementClient(ApiClient):
    app: Any
    version: str | None = "1.39"
    who: dict[str, Any] | None = field(default_factory=lambda: dict(ADMIN))

    def at(self, version: str | None) -> PlacementClient:
        return PlacementClient(self.app, version, self.who)

    def by(self, **who: Any) -> PlacementClient:
        return PlacementClient(self.app, self.version, who)

    def nobody(self) -> PlacementClient:
        return PlacementClient(self.app, self.version, None)

    def request(self, method: str, path: str, body: Any = None, **headers: str) -> Response:
        """Send a request. headers: by their names in the WSGI environment, without `HTTP_`."""
        environ = {"SCRIPT_NAME": "/placement", "SERVER_NAME": "localhost", "SERVER_PORT": "80"}
        environ["HTTP_ACCEPT"] = "application/json"
        if body in (None, b""):
            environ["CONTENT_TYPE"] = None
        if self.version:
            environ["HTTP_OPENSTACK_API_VERSION"] = f"placement {self.version}"
        if self.who is not None:
            environ["kilonova.context"] = Context(request_id=ids.new_request_id(), overwrite=False, **self.who)
        environ |= {key if key == "CONTENT_TYPE" else f"HTTP_{key}": value for key, value in headers.items()}
        return call_wsgi(self.app, method, path, body, environ)

    def __call__(self, method: str, path: str, body: Any = None, **headers: str) -> Response:
        return self.request(method, path, body, **headers)

    # -- what many tests need ---------------------------------------------------------------------------------

    def provider(self, name: str, parent: str | None = None, **inventories: Any) -> str:
        """A provider with inventories given as totals or as records; its UUID."""
        body: dict[str, Any] = {"name": name}
        if parent:
            body["parent_provider_uuid"] = parent
        made = self("POST", "/resource_providers", body)
        assert made.status == 200, made.data
        uuid: str = made.body["uuid"]
        if inventories:
            records = {key: {"total": one} if isinstance(one, int) else one for key, one in inventories.items()}
            put = self(
                "PUT",
                f"/resource_providers/{uuid}/inventories",
                {"inventories": records, "resource_provider_generation": 0},
            )
            assert put.status == 200, put.data
        return uuid

    def generation(self, uuid: str) -> int:
        return self("GET", f"/resource_providers/{uuid}").body["generation"]

    def traits(self, uuid: str, *names: str) -> None:
        for name in names:
            if name.startswith("CUSTOM_"):
                assert self("PUT", f"/traits/{name}").status in (201, 204)
        put = self(
            "PUT",
            f"/resource_providers/{uuid}/traits",
            {"traits": list(names), "resource_provider_generation": self.generation(uuid)},
        )
        assert put.status == 200, put.data

    def aggregates(self, uuid: str, *wanted: str) -> None:
        put = self(
            "PUT",
            f"/resource_providers/{uuid}/aggregates",
            {"aggregates": list(wanted), "resource_provider_generation": self.generation(uuid)},
        )
        assert put.status == 200, put.data

    def claim(self, consumer: str, amounts: dict[str, dict[str, int]], generation: int | None = None) -> Response:
        """PUT the allocations of a consumer. amounts: by provider and resource class."""
        return self("PUT", f"/allocations/{consumer}", allocation(amounts, generation))


def allocation(amounts: dict[str, dict[str, int]], generation: int | None = None) -> dict[str, Any]:
    """A body for PUT /allocations at 1.38."""
    return {
        "allocations": {uuid: {"resources": resources} for uuid, resources in amounts.items()},
        "project_id": "p",
        "user_id": "u",
        "consumer_generation": generation,
        "consumer_type": "INSTANCE",
    }


@pytest.fixture
def client(tmp_path: Path) -> Iterator[PlacementClient]:
    database = create_sqlite(tmp_path / "placement.db", "placement")
    yield PlacementClient(make_app(database))
    database.dispose()
