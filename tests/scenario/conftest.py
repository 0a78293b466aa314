"""The `places` fixture, which runs a scenario test on every available database backend."""

from __future__ import annotations

import pytest

from tests.databases import CLOUD_KINDS, CloudDatabases, DatabasePool


@pytest.fixture(scope="module", params=CLOUD_KINDS)
def cloud_databases(request: pytest.FixtureRequest, shared: DatabasePool) -> CloudDatabases:
    """The databases for this module's cloud, parametrized by backend."""
    return shared.cloud_databases(str(request.param))
