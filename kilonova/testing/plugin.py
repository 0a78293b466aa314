"""The pytest plugin: `def test_x(cloud)` gets an openstacksdk connection to a new cloud.

pytest imports this module at every start, so other modules are imported only when a test uses a fixture. The fixtures
depend only on fixtures named `kilonova_*`, so that a project can define its own fixture `cloud`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from openstack.connection import Connection

    from kilonova.testing.lab import Lab

_LAB: pytest.StashKey[Lab] = pytest.StashKey()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the ini settings `kilonova_config` and `kilonova_cloud_file`."""
    parser.addini("kilonova_config", "kilonova.conf files for the clouds of the tests", type="paths")
    parser.addini("kilonova_cloud_file", "cloud file for the clouds of the tests, relative to this file")


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker `kilonova`, which sets the options of a test's cloud."""
    config.addinivalue_line("markers", "kilonova(hosts=4, seed=None, cloud_file=None): the options of the test's cloud")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the refused requests, active faults and failed servers of a failed test's clouds to its report."""
    report = (yield).get_result()
    lab_module = sys.modules.get("kilonova.testing.lab")  # without it, no test has used a cloud
    if not report.failed or report.when == "teardown" or lab_module is None:
        return
    from kilonova.testing.failure_report import build_sections

    given = [value for name, value in getattr(item, "funcargs", {}).items() if name != "kilonova_process"]
    labs = {lab.url: lab for lab in (item.stash.get(_LAB, None), *given) if isinstance(lab, lab_module.Lab)}
    for lab in labs.values():
        report.sections.extend(build_sections(lab))


@pytest.fixture(scope="session")
def kilonova_process(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """Start the Kilonova process that hosts the clouds of all tests in this session, and yield its main cloud."""
    from kilonova.testing.process import running

    with running(tmp_path_factory.mktemp("kilonova"), pytestconfig.getini("kilonova_config")) as main:
        yield main


@pytest.fixture
def kilonova_lab(kilonova_process: Lab, request: pytest.FixtureRequest) -> Iterator[Lab]:
    """Create a Kilonova cloud for the test, and yield its `Lab`: URL, credentials, faults and snapshots."""
    markers = reversed(list(request.node.iter_markers("kilonova")))  # the closest one wins
    options = {name: value for marker in markers for name, value in marker.kwargs.items()}
    if options.get("cloud_file") is not None:
        options["cloud_file"] = request.path.parent / options["cloud_file"]
    elif path := request.config.getini("kilonova_cloud_file"):
        ini = request.config.inipath
        options.setdefault("cloud_file", (ini.parent if ini else request.config.rootpath) / path)
    with kilonova_process.new_cloud(**options) as lab:
        request.node.stash[_LAB] = lab
        yield lab


@pytest.fixture
def kilonova_env(kilonova_lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    """Point the OS_* variables at the test's Kilonova cloud, as the user demo, for code that connects by itself."""
    variables = kilonova_lab.environ()
    for name in os.environ.keys() - variables.keys():
        monkeypatch.delenv(name)
    for name, value in variables.items() - os.environ.items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def cloud(kilonova_lab: Lab) -> Iterator[Connection]:
    """Yield an openstacksdk connection to the test's Kilonova cloud, as the user demo."""
    with kilonova_lab.connect("demo") as connection:
        yield connection


@pytest.fixture
def admin_cloud(kilonova_lab: Lab) -> Iterator[Connection]:
    """Yield an openstacksdk connection to the test's Kilonova cloud, as the administrator."""
    with kilonova_lab.connect("admin") as connection:
        yield connection
