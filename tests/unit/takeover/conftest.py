"""The recorded Nova and new databases of Kilonova in SQLite files, which are made once and copied for each test."""

import shutil

import pytest

from tests.takeover import recorded
from tests.takeover.offline import Kilonova, Nova, locate

KEPT_PLAIN_SERVERS = 4


@pytest.fixture(scope="session")
def templates(tmp_path_factory):
    """The directory that tests use, and that of its original. `cell_mappings` has absolute paths."""
    directory, original = tmp_path_factory.mktemp("takeover"), tmp_path_factory.mktemp("takeover-original")
    recorded.restore(locate(directory), plain_servers=KEPT_PLAIN_SERVERS)
    recorded.restore(locate(directory, "new-"), tables_only=True)
    Kilonova(directory / "kilonova.conf", locate(directory)).create()
    shutil.copytree(directory, original, dirs_exist_ok=True)
    return directory, original


@pytest.fixture
def directory(templates):
    shutil.rmtree(templates[0])
    return shutil.copytree(templates[1], templates[0])


@pytest.fixture
def busy_nova(directory):
    """Nova as it was recorded, with servers in rescue and resizes that are not confirmed."""
    return Nova(directory / "nova.conf", locate(directory))


@pytest.fixture
def nova(busy_nova):
    busy_nova.end_tasks()
    return busy_nova


@pytest.fixture
def new_nova(directory):
    return Nova(directory / "new.conf", locate(directory, "new-"))


@pytest.fixture
def kilonova(directory):
    return Kilonova(directory / "kilonova.conf", locate(directory))


@pytest.fixture
def short_watch(monkeypatch):
    """Shorten the wait for heartbeats to the interval of the tests' files."""
    monkeypatch.setattr("kilonova.takeover.activity._MARGIN", -0.8)


@pytest.fixture(autouse=True)
def _nova_without_a_broker(request, monkeypatch):
    if not request.node.get_closest_marker("rabbitmq"):
        monkeypatch.setattr("kilonova.takeover.brokers.Brokers.list_running", lambda *_: ())
