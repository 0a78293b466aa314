"""The contract between Kilonova's clients and the services: the same cases for the embedded and the real ones.

A case names the methods that it tests with `@covers`, and fails unless it calls each. test_completeness.py fails for a
method without a case. Cases state statuses and fields as literals, and delete what they create.
"""

import functools
import os
from contextlib import ExitStack

import pytest

from tests.contract.clients.service_clients import open_contract_cloud


def pytest_itemcollected(item):
    if os.environ.get("KILONOVA_TEST_OPENSTACK"):  # real services need sockets and real time
        item.add_marker("integration")


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with open_contract_cloud(tmp_path_factory.mktemp("contract") / "cloud") as made:
        yield made


@pytest.fixture
def member(cloud, service):
    """The module's client `service`, calling as a member."""
    return service.as_user(cloud.member)


@pytest.fixture
def other(cloud, service):
    return service.as_user(cloud.other)


@pytest.fixture
def undo():
    """`undo(function, *arguments)` calls it at the end of the case, the last one first."""
    with ExitStack() as stack:
        yield stack.callback


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    methods = getattr(item.function, "covers", ())
    called = set()

    def spy(method):
        @functools.wraps(method)
        def calling(*arguments, **keywords):
            called.add(method)
            return method(*arguments, **keywords)

        return calling

    with pytest.MonkeyPatch.context() as patch:
        for client, name in methods:
            found = vars(client)[name]
            patch.setattr(client, name, property(spy(found.fget)) if isinstance(found, property) else spy(found))
        result = yield
    assert {name for _, name in methods} <= {method.__name__ for method in called}, "a covered method was not called"
    return result
