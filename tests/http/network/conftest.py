"""Fixtures: a bootstrapped in-process network service with a notifier that records events."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from kilonova.core.context import Context
from kilonova.embedded.external_events import AppWithEvents
from kilonova.embedded.network import topology
from kilonova.embedded.network.app import make_app
from kilonova.embedded.network.tables import USAGE
from kilonova.sql.engine import Database
from tests.databases import create_sqlite
from tests.support.api_client import ApiClient, Response, call_wsgi

OTHER_PROJECT = "0b" * 16  # RBAC policies take only ids


@dataclass
class RecordingNotifier:
    """A notifier that records the event batches it is sent. The first `failures` sends fail."""

    batches: list[list[dict[str, str]]] = field(default_factory=list)
    failures: int = 0

    def send(self, events: list[dict[str, str]]) -> None:
        if self.failures:
            self.failures -= 1
            raise ConnectionError("nobody there")
        self.batches.append(list(events))

    @property
    def names(self) -> list[str]:
        return [event["name"] for batch in self.batches for event in batch]


@dataclass(frozen=True)
class NetworkClient(ApiClient):
    """Requests as one account."""

    app: AppWithEvents
    project: str | None
    roles: tuple[str, ...]

    def request(self, method: str, path: str, body: Any = None) -> Response:
        """Send a request. The path begins after /v2.0."""
        context = Context(project_id=self.project, user_id="u", roles=list(self.roles), overwrite=False)
        environ = {"SCRIPT_NAME": "/networking", "HTTP_HOST": "cloud", "kilonova.context": context}
        return call_wsgi(self.app, method, "/v2.0" + path, body, environ)

    def make(self, noun: str, **values: Any) -> dict[str, Any]:
        """Create a resource; `__` in a name stands for a colon."""
        body = {noun: {name.replace("__", ":"): value for name, value in values.items()}}
        status, document = self.call("POST", f"/{noun.replace('_', '-')}s", body)
        assert status == 201, document
        return document[noun]

    def put(self, noun: str, key: str, **values: Any) -> tuple[int, Any]:
        body = {noun: {name.replace("__", ":"): value for name, value in values.items()}}
        return self.call("PUT", f"/{noun.replace('_', '-')}s/{key}", body)


@pytest.fixture
def database(tmp_path: Path) -> Database:
    return create_sqlite(tmp_path / "network.db", "network")


@pytest.fixture
def notifier() -> RecordingNotifier:
    return RecordingNotifier()


@pytest.fixture
def app(database: Database, notifier: RecordingNotifier) -> Iterator[AppWithEvents]:
    """After each test, the usage of quotas agrees with the resources."""
    topology.bootstrap(database, admin_project="padmin", demo_project="pdemo")
    yield make_app(database, notifier=notifier)
    with database.read() as c:
        assert USAGE.find_mismatches(c) == []


@pytest.fixture
def demo(app: AppWithEvents) -> NetworkClient:
    return NetworkClient(app, "pdemo", ("member", "reader"))


@pytest.fixture
def manager(app: AppWithEvents) -> NetworkClient:
    return NetworkClient(app, "pdemo", ("manager", "member", "reader"))


@pytest.fixture
def other(app: AppWithEvents) -> NetworkClient:
    return NetworkClient(app, OTHER_PROJECT, ("member", "reader"))


@pytest.fixture
def admin(app: AppWithEvents) -> NetworkClient:
    return NetworkClient(app, "padmin", ("admin", "member", "reader"))


@pytest.fixture
def service(app: AppWithEvents) -> NetworkClient:
    return NetworkClient(app, "pservice", ("service",))


def get_error(answer: tuple[int, Any]) -> tuple[int, str]:
    """Return the status and the error type of a response."""
    return answer[0], answer[1]["NeutronError"]["type"]
