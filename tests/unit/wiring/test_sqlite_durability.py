"""SQLite syncs each commit by default, unless the guests of the process are simulated."""

import sqlite3
from dataclasses import replace
from pathlib import Path

import pytest

from kilonova.agent.persistent_state import load_agent_id
from kilonova.agent.settings import AgentSettings
from kilonova.all_in_one import up_process
from kilonova.conf import database_urls
from kilonova.conf.review import review
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.wiring import agent
from tests.support.cloud import settings
from tests.support.config import load_config

FILES = ("api", "cell0", "cell1", "placement", "identity", "images", "network", "volumes", "agent")


@pytest.fixture
def levels(monkeypatch):
    """The values of `PRAGMA synchronous` that connections have set, by the stem of their file."""
    found, connect = {}, sqlite3.connect

    def trace(path, *arguments, **options):
        def note(statement):
            if statement.startswith("PRAGMA synchronous="):
                found.setdefault(Path(path).stem, set()).add(statement.partition("=")[2])

        connection = connect(path, *arguments, **options)
        connection.set_trace_callback(note)
        return connection

    monkeypatch.setattr(sqlite3, "connect", trace)
    monkeypatch.setattr(sqlite3.dbapi2, "connect", trace)
    return found


@pytest.mark.parametrize("group", ["api_database", "database", "placement_database"])
@pytest.mark.parametrize(
    ("default", "own", "expected"),
    [("", "", "full"), ("normal", "", "normal"), ("normal", "true", "full"), ("", "false", "normal")],
)
def test_a_service_syncs_its_commits_unless_it_is_told_not_to(tmp_path, levels, group, default, own, expected):
    text = "".join(
        f"[{name}]\nsqlite_synchronous = {value}\n" for name, value in (("DEFAULT", default), (group, own)) if value
    )
    application = "placement" if group == "placement_database" else "compute"
    conf = load_config(tmp_path, text, {"state_path": str(tmp_path)}, application=application)
    database = database_urls.open_database(conf, group)
    with database.write():
        assert levels == {database_urls.FILES[group]: {expected}}
    database.dispose()
    assert {finding.result for finding in review(conf, ()).findings} <= {"applied"}


@pytest.mark.parametrize(
    ("config", "synced"),
    [
        ("", ()),
        ("[DEFAULT]\nsqlite_synchronous = full", FILES),
        ("[DEFAULT]\ncompute_driver = tests.unit.wiring.test_sqlite_durability:create_driver", FILES),
        ("[placement_database]\nsqlite_synchronous = true", ("placement",)),
    ],
)
@pytest.mark.slow(sample=1)
def test_an_all_in_one_cloud_syncs_its_commits_unless_guests_are_simulated(tmp_path, levels, config, synced):
    up_process.all_in_one(settings(tmp_path / "state", config=config)).stop()
    written = {name: levels[name] for name in FILES if name in levels}
    assert written.keys() >= {"api", "placement", "volumes", "agent"}
    assert written == {name: {"full" if name in synced else "normal"} for name in written}


def create_driver(conf, directory, sources):
    return SimulatedDriver(str(directory / "guests.db"))


def test_an_all_in_one_cloud_with_qemu_guests_syncs_its_commits(tmp_path):
    pytest.importorskip("kilonova.all_in_one.qemu_guests")
    with_qemu = replace(settings(tmp_path / "state"), use_qemu=True)
    shared = up_process._create_shared(with_qemu, up_process._load_conf(with_qemu), None)
    assert shared.conf.sqlite_synchronous == shared.placement_conf.sqlite_synchronous == "full"


@pytest.mark.parametrize(("driver", "expected"), [("simulated", "normal"), ("package:factory", "full")])
def test_an_agent_syncs_its_state_unless_its_guests_are_simulated(tmp_path, monkeypatch, driver, expected):
    conf = load_config(tmp_path, "", {"state_path": str(tmp_path), "compute_driver": driver})
    monkeypatch.setattr(agent, "open_bus", lambda _conf: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        agent.create_agent_service(conf)
    assert AgentSettings.from_conf(conf).sqlite_synchronous == expected


def test_the_id_of_an_agent_is_synced(tmp_path, levels):
    load_agent_id(tmp_path, "host")
    assert levels == {"agent": {"full"}}
