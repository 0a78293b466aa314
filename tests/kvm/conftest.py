"""These tests run on the controller of a cloud with emulated KVM hosts: see docs/contributing/testing-with-kvm.md.

The folders host1 and host2 have their host to themselves, and run at the same time. The tests of a file share their
guests, because a boot takes minutes.
"""

import os

import pytest

from tests.kvm.guests import assert_markers
from tests.kvm.hosts import Host
from tests.kvm.leftovers import assert_no_leftovers
from tests.openstack.access import HOSTS
from tests.openstack.project import new_project


def pytest_runtest_logreport(report):
    """Show a failure at once, while the hosts still have its traces."""
    if report.failed:
        print(f"\n{report.nodeid} failed in its {report.when}:\n{report.longreprtext}", flush=True)


@pytest.fixture(scope="module")
def hosts(request):
    if os.environ.get("KILONOVA_TEST_VARIANT") != "kvm":
        pytest.skip("This needs the emulated KVM hosts: make test-kvm")
    folder = request.path.parent.name
    return [Host(name) for name in HOSTS if folder in (name, "two_hosts")]


@pytest.fixture(scope="module")
def host(hosts):
    (only,) = hosts
    return only


@pytest.fixture(scope="module")
def project(hosts, tmp_path_factory):
    with new_project(tmp_path_factory.mktemp("project")) as made:
        made.hosts, made.guests = [host.name for host in hosts], []
        yield made
        made.clear()
        assert_no_leftovers(made, hosts)


@pytest.fixture(autouse=True)
def _markers_and_leftovers(project, hosts):
    yield
    assert_markers(project)
    assert_no_leftovers(project, hosts)
