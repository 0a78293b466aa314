"""These tests run on the controller of a cloud with real Nova: see docs/contributing/testing-with-openstack.md."""

import os

import pytest

from tests.takeover.fake_servers import FakeCloud


@pytest.fixture(scope="session")
def fake_cloud():
    """Nova with its fake driver, two cells, and 200 servers."""
    if os.environ.get("KILONOVA_TEST_COMPUTE") != "nova":
        pytest.skip("This needs Nova with its fake driver: make test-takeover")
    cloud = FakeCloud()
    cloud.fill()
    return cloud
