"""Pytest plugins, hooks and fixtures that apply to every test."""

from __future__ import annotations

import gc
import os
import re
from collections.abc import Generator, Iterator
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from oslo_context import context as oslo
from xdist.scheduler import LoadScopeScheduling

from kilonova.cmd.main import main
from tests import exchanges
from tests.databases import CLOUD_KINDS, CloudDatabases, DatabasePool
from tests.databases import shared as shared_databases
from tests.support.seeds import RANDOM

pytest_plugins = [
    "pytester",
    "tests.provoked",
    "tests.support.tiers",
    "tests.support.stepping",
    "tests.support.first_tier",
    "tests.support.background_errors",
    "tests.support.statement_cache",
]

settings.register_profile(
    "fixed", derandomize=True, database=None, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.register_profile("random", settings.get_profile("fixed"), derandomize=False, print_blob=True)
settings.load_profile("random" if RANDOM else "fixed")
if not RANDOM:  # Hypothesis takes examples from the modules that are loaded, which depend on the tests before
    providers.is_local_module_file = lambda _path: False

exchanges.record()
os.environ.pop("KILONOVA_STATE_DIR", None)  # after `kilonova env`, tests would stop or erase the developer's cloud
# Tests of other folders import these modules before pytest reads tests/workflows/conftest.py.
pytest.register_assert_rewrite(
    *(f"tests.workflows.{name}" for name in ("invariants", "fault_injection", "scenarios", "scenario_runner"))
)
pytest.register_assert_rewrite("tests.contract.clients.cases")

_WITH_CLOUDS = ("tests/scenario/", "tests/differential/", "tests/http/bad_input/", "tests/upgrade/test_rolling_upgrade")


class _Scheduling(LoadScopeScheduling):
    """Gives the tests of a file to one worker, so that their module's cloud starts once.

    All clouds on database servers go to one worker, because two at once need more connections than a server allows.
    The cases of the fault matrix restore a checkpoint first, so they can run anywhere. Each KVM host has a folder.
    """

    def _split_scope(self, nodeid: str) -> str:
        on_server = nodeid.startswith(_WITH_CLOUDS) and re.search(r"[\[-](postgresql|mariadb)", nodeid)
        if on_server or nodeid.startswith("tests/deploy/"):
            return "servers"
        file = nodeid.partition("::")[0]
        if file.startswith("tests/kvm/"):
            return file.rpartition("/")[0]
        return nodeid if file in ("tests/workflows/test_every_workflow.py", "tests/takeover/test_releases.py") else file


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> _Scheduling:
    """How the workers share the tests. Large files go first, unless the order is random."""
    config.option.loadscopereorder = not config.getoption("random_order_enabled", False)
    return _Scheduling(config, log)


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
    """Clear the request context that oslo.context keeps in this thread from an earlier test."""
    if oslo.get_current() is not None:
        del oslo._request_store.context


@pytest.fixture
def cli(capsys):
    """A function that runs `kilonova` in this process, checks its exit code, and returns its `out` and `err`."""

    def run(words, code=0):
        ended, printed = main(words), capsys.readouterr()
        assert ended == code, printed.out + printed.err
        return printed

    return run


@pytest.fixture(scope="session")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DatabasePool]:
    """The databases that the tests of one process reuse."""
    with shared_databases(tmp_path_factory.mktemp("shared")) as made:
        yield made


@pytest.fixture(scope="module", params=CLOUD_KINDS)
def cloud_databases(request: pytest.FixtureRequest, shared: DatabasePool) -> CloudDatabases:
    """The databases for this module's cloud, parametrized by backend."""
    return shared.cloud_databases(str(request.param))
