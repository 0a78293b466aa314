"""The image service in this process, empty."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.embedded.images.app import make_app, make_context
from kilonova.embedded.images.records import ImageContext
from kilonova.sql.engine import Database
from tests.databases import create_sqlite
from tests.http.images.client import ImageClient


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return tmp_path / "bytes"


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    database = create_sqlite(tmp_path / "images.db", "images")
    yield database
    database.dispose()


@pytest.fixture
def api(database: Database, directory: Path) -> ImageContext:
    return make_context(database, directory)


@pytest.fixture
def app(api: ImageContext) -> Any:
    return make_app(api)


@pytest.fixture
def admin(app: Any) -> ImageClient:
    return ImageClient(app, "padmin", ("admin", "member", "reader"))


@pytest.fixture
def demo(app: Any) -> ImageClient:
    return ImageClient(app, "pdemo")


@pytest.fixture
def other(app: Any) -> ImageClient:
    return ImageClient(app, "pother")
