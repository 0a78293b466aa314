"""Fixtures of the comparisons with Nova."""

import pytest

from tests import databases


@pytest.fixture(scope="module", params=databases.CLOUD_KINDS)
def cloud_databases(request, tmp_path_factory):
    """New databases. Responses contain the ids of rows, which start at 1 in Nova's recording but not after reuse."""
    with databases.shared(tmp_path_factory.mktemp("databases")) as pool:
        yield pool.cloud_databases(request.param)
