"""Fixtures that share one deployment per database backend. A file lock serializes pytest workers."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.users_and_invariants import DeploymentUsers

_HERE = Path(__file__).parent
_running = ExitStack()
_BROKER_OPTIONS = """
[oslo_messaging_rabbit]
use_queue_manager = true
processname = one-name-for-all
rabbit_stream_fanout = true
rabbit_transient_quorum_queue = true
"""
"""The options of kolla-ansible. Other deployments, such as that of `tests.chaos`, have the defaults."""


@pytest.fixture(scope="session", params=["postgresql", pytest.param("mariadb", marks=pytest.mark.full)])
def users(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[DeploymentUsers]:
    """The users of a deployment of two processes each, on each kind of database there is; the same for all tests."""
    with _running:
        made = deployment(request.param, tmp_path_factory.mktemp("deploy"), more=_BROKER_OPTIONS)
        found = DeploymentUsers(_running.enter_context(made))
        found.settle_in(2 * HOSTS)
        yield found


def _uses_shared_deployment(item) -> bool:
    """Return whether a test uses the fixture `users` of this file, which its module may override."""
    return item.path.parent == _HERE and "users" in item.fixturenames and not hasattr(item.module, "users")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the shared deployment's tests first in this folder, so that it has stopped before others start their own."""
    here = [item for item in items if item.path.parent == _HERE]
    ordered = iter(sorted(here, key=_uses_shared_deployment, reverse=True))
    items[:] = [next(ordered) if item.path.parent == _HERE else item for item in items]


@pytest.fixture(autouse=True)
def _stop_after_last_use(request: pytest.FixtureRequest) -> Iterator[None]:
    """Stop the deployment before the session ends, because it holds most connections that a database server allows."""
    yield
    sharing = [item for item in request.session.items if _uses_shared_deployment(item)]
    if [request.node] == sharing[-1:]:
        _running.close()
