"""What holds for every test."""

from __future__ import annotations

import gc
import os
from collections.abc import Generator, Iterator
from typing import Any

import pytest
from oslo_context import context as oslo
from xdist.scheduler import LoadScopeScheduling

from tests import exchanges
from tests.databases import Shared
from tests.databases import shared as shared_databases
from tests.provoked import (
    pytest_addoption,
    pytest_collection_modifyitems,
    pytest_runtest_call,
    pytest_terminal_summary,
)

__all__ = [
    "pytest_addoption",
    "pytest_collection_modifyitems",
    "pytest_runtest_call",
    "pytest_terminal_summary",
]

exchanges.record()
os.environ.pop("KILONOVA_STATE_DIR", None)  # after `kilonova env`, tests would stop or erase the developer's cloud
# Tests of other folders import these modules before pytest reads tests/workflows/conftest.py.
pytest.register_assert_rewrite(*(f"tests.workflows.{name}" for name in ("census", "faults", "stories", "walk")))


class _ServersTogether(LoadScopeScheduling):  # type: ignore[misc]  # xdist has no types
    """Gives each test to whoever is free, but whole clouds on database servers to one worker: two at once want more
    connections than a server has, and would wait for each other.
    """

    def _split_scope(self, nodeid: str) -> str:
        story = nodeid.startswith("tests/scenario/") and ("[postgresql" in nodeid or "[mariadb" in nodeid)
        return "servers" if story or nodeid.startswith("tests/deploy/") else nodeid


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> _ServersTogether:
    """How the workers share the tests."""
    return _ServersTogether(config, log)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from modules and collected tests. Searching them took a sixth of a run."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000, 10, 10)
        gc.enable()


@pytest.fixture(autouse=True)
def no_request_under_way() -> None:
    """oslo.context keeps the newest context of a thread; the one of an earlier test is not this one's."""
    if oslo.get_current() is not None:
        del oslo._request_store.context


@pytest.fixture(scope="session")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shared]:
    """Databases that the tests of a process take in turns."""
    with shared_databases(tmp_path_factory.mktemp("shared")) as made:
        yield made
