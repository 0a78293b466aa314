"""The volume service in this process, with one image that can be looked up."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from kilonova.core.context import Context
from kilonova.core.errors import NotFound
from kilonova.embedded.external_events import AppWithEvents
from kilonova.embedded.volumes.app import make_app
from kilonova.embedded.volumes.tables import USAGE
from kilonova.sql.engine import Database
from tests.databases import create_sqlite
from tests.support.api_client import ApiClient, Response, call_wsgi

IMAGE = {"id": "3a3a6b1e-8b47-4d0f-9a52-0b9a4b7d1a11", "name": "cirros", "status": "active", "size": 3 << 30,
         "min_disk": 2, "min_ram": 64, "disk_format": "qcow2", "container_format": "bare", "checksum": "c",
         "hw_disk_bus": "virtio", "visibility": "public", "tags": []}  # fmt: skip
SERVER, SECOND = "5d1dd49e-5b6c-4d7b-9ad4-5d1dd49e5b6c", "6d1dd49e-5b6c-4d7b-9ad4-5d1dd49e5b6d"


def _image(ctx: Context, key: str) -> Mapping[str, Any]:
    if key != IMAGE["id"]:
        raise NotFound
    return IMAGE


@dataclass(frozen=True)
class VolumeClient(ApiClient):
    """Requests as one account, at one microversion."""

    app: AppWithEvents
    project: str
    roles: tuple[str, ...]
    version: str = "3.54"
    prefix: str = "/v3"

    def request(self, method: str, path: str, body: Any = None) -> Response:
        """Send a request. The path begins after the prefix."""
        context = Context(project_id=self.project, user_id="u", roles=list(self.roles), overwrite=False)
        environ = {"SCRIPT_NAME": "/volume", "HTTP_HOST": "cloud", "kilonova.context": context}
        environ["HTTP_OPENSTACK_API_VERSION"] = f"volume {self.version}"
        return call_wsgi(self.app, method, self.prefix + path, body, environ)

    def make(self, **values: Any) -> dict[str, Any]:
        """Create a volume and return it as the create response shows it."""
        return self.ok("POST", "/volumes", {"volume": {"size": 1} | values})["volume"]

    def show(self, key: str) -> dict[str, Any]:
        return self.ok("GET", f"/volumes/{key}")["volume"]

    def act(self, volume: str, action: str, **values: Any) -> int:
        """The status that an action on a volume answers."""
        return self.call("POST", f"/volumes/{volume}/action", {action: values})[0]


@pytest.fixture
def database(tmp_path: Path) -> Database:
    return create_sqlite(tmp_path / "volumes.db", "volumes")


@pytest.fixture
def app(database: Database) -> Iterator[AppWithEvents]:
    """After each test, the usage of quotas agrees with the volumes and snapshots."""
    yield make_app(database, images=_image)
    with database.read() as c:
        assert USAGE.find_mismatches(c) == []


@pytest.fixture
def demo(app: AppWithEvents) -> VolumeClient:
    return VolumeClient(app, "d" * 32, ("member", "reader"))


@pytest.fixture
def other(app: AppWithEvents) -> VolumeClient:
    return VolumeClient(app, "0" * 32, ("member", "reader"))


@pytest.fixture
def admin(app: AppWithEvents) -> VolumeClient:
    return VolumeClient(app, "a" * 32, ("admin", "member", "reader"))


@pytest.fixture
def service(app: AppWithEvents) -> VolumeClient:
    """The compute service's account, which also has the admin role."""
    return VolumeClient(app, "5" * 32, ("admin", "service"))
