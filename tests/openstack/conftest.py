"""These tests run on the controller of tests/openstack/cloud: see docs/contributing/testing-with-openstack.md."""

import os

import pytest

from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import Server, new_project


@pytest.fixture(scope="module")
def module_project(tmp_path_factory):
    if not os.environ.get("KILONOVA_TEST_OPENSTACK"):
        pytest.skip("This needs the real services: make test-openstack")
    with new_project(tmp_path_factory.mktemp("project")) as made:
        yield made


@pytest.fixture
def project(module_project):
    """An empty project. After the test, its servers are deleted, and no service may have leftovers of them."""
    yield module_project
    try:
        for server in module_project.member.compute.get("/servers")["servers"]:
            Server(module_project, server["id"]).delete()
        assert_no_leftovers(module_project)
    finally:
        module_project.clear()
