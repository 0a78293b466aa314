"""The identity service in this process, as a new deployment has it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kilonova.embedded.identity.app import make_app
from kilonova.embedded.identity.bootstrap import bootstrap, make_identity
from kilonova.embedded.identity.model import Identity
from kilonova.sql.engine import Database
from tests.databases import create_sqlite
from tests.http.identity.client import BASE, PASSWORD, SERVICE_PASSWORD, IdentityClient, login


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    database = create_sqlite(tmp_path / "identity.db", "identity")
    yield database
    database.dispose()


@pytest.fixture
def identity(database: Database) -> Identity:
    identity = make_identity(database)
    bootstrap(identity, admin_password=PASSWORD, service_password=SERVICE_PASSWORD, base_url=BASE)
    return identity


@pytest.fixture
def nobody(identity: Identity) -> IdentityClient:
    return IdentityClient(make_app(identity))


@pytest.fixture
def admin(nobody: IdentityClient) -> IdentityClient:
    return login(nobody, "admin", scope="admin")


@pytest.fixture
def demo(nobody: IdentityClient) -> IdentityClient:
    return login(nobody, "demo", scope="demo")


@pytest.fixture
def service(nobody: IdentityClient) -> IdentityClient:
    return login(nobody, "glance", SERVICE_PASSWORD, scope="service")
