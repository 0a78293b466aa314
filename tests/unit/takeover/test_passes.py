"""Passes of `kilonova import nova`: repeating, interrupting, and the last one."""

import json
import signal
import subprocess
import sys
import threading
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest

from kilonova.core import clock
from kilonova.takeover import records
from tests.deploy.temporary_databases import databases
from tests.takeover import offline
from tests.takeover.offline import run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("short_watch")]

KILLED_AT_THIRD_INSERT = """
import os, signal, sys
from kilonova.takeover.importing import server_writing
from kilonova.takeover import snapshot
from tests.takeover import offline
snapshot.PAGE_SIZE, insert, seen = 5, server_writing.insert, []
def insert_and_count(connection, table, rows):
    insert(connection, table, rows)
    seen.extend([table.name] if rows else [])
    if seen.count(sys.argv[1]) == 3:
        os.kill(os.getpid(), signal.SIGKILL)
server_writing.insert = insert_and_count
offline.run(*sys.argv[2:], neighbours=offline.RecordedNeighbours())
"""


def test_a_pass_writes_only_what_has_changed(nova, kilonova):
    first = kilonova.copy(nova)
    assert first["written"] == first["copied"]["servers"] + first["copied"]["deleted servers"]
    assert kilonova.copy(nova)["written"] == 0
    changed, archived = nova.find("shutoff"), nova.find("paused")
    nova.sql("nova", "INSERT INTO tags (resource_id, tag) VALUES (:id, 'new')", id=changed)
    actions = "SELECT id FROM instance_actions WHERE instance_uuid = :id"
    nova.sql(
        "nova", f"UPDATE instance_actions_events SET host = 'x' WHERE action_id IN ({actions})", id=nova.find("moved")
    )
    nova.archive(archived)
    nova.sql("nova_api", "UPDATE flavors SET name = 'renamed' WHERE flavorid = '1'")
    assert kilonova.copy(nova)["written"] == 2
    updated = kilonova.dump()
    assert archived not in str(updated)
    assert "renamed" in str(updated["api", "flavors"])
    kilonova.copy(nova, "--rewrite")
    assert offline.find_differences(updated, kilonova.dump()) == set()


@pytest.mark.integration
@pytest.mark.parametrize(
    "table",
    [
        "instances",
        *(pytest.param(name, marks=pytest.mark.full) for name in ("instance_mappings", records.servers.name)),
    ],
)
def test_a_pass_resumes_after_sigkill(nova, kilonova, table):
    assert_resumes(nova, kilonova, table)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["postgresql", "mariadb"])
def test_a_pass_into_a_server_resumes_after_sigkill(nova, kind, tmp_path):
    with databases(kind, offline.OWN_DATABASES) as url_of:
        assert_resumes(nova, offline.Kilonova(tmp_path / "kilonova.conf", url_of).create(), "instances")


def assert_resumes(nova, kilonova, table):
    words = [sys.executable, "-c", KILLED_AT_THIRD_INSERT, table, *map(str, kilonova.list_import_words(nova))]
    assert subprocess.run(words, check=False).returncode == -signal.SIGKILL
    report = kilonova.copy(nova)
    assert 0 < report["written"] < report["copied"]["servers"]
    resumed = kilonova.dump()
    kilonova.copy(nova, "--rewrite")
    assert offline.find_differences(resumed, kilonova.dump()) == set()


def test_the_last_pass_needs_a_comparison_and_a_nova_that_no_longer_writes(nova, kilonova, monkeypatch):
    assert "has not been compared" in json.dumps(kilonova.copy(nova, "--final", code=1))
    kilonova.pass_comparison()
    with monkeypatch.context() as patch:
        heartbeat = "UPDATE services SET report_count = report_count + 1 WHERE host = 'sim-0102'"
        patch.setattr(clock, "sleep", lambda _: nova.sql("nova_cell2", heartbeat))
        (obstacle,) = kilonova.copy(nova, "--final", code=1)["obstacles"]
    assert obstacle["problem"].startswith("It still writes: nova-compute on sim-0102")
    assert "Kilonova now runs the cloud" in kilonova.copy(nova, "--final")["conclusion"]
    assert "The switch has been made" in run(*kilonova.list_import_words(nova), code=1)
    finish = ("import", "finish", "--config-file", kilonova.file)
    assert "No agent has adopted sim-0001" in run(*finish, code=1)
    assert "the takeover is finished" in run(*finish, "--without-hosts")


@pytest.mark.integration
def test_an_imported_placement_is_stopped_and_copied_again_unless_the_operator_keeps_it(nova, kilonova):
    both = ("--placement", nova.file, kilonova.file)
    kilonova.copy(nova, *both)
    with HTTPServer(("127.0.0.1", 0), SimpleHTTPRequestHandler) as placement:
        kilonova.pass_comparison(f"http://127.0.0.1:{placement.server_port}/placement")
        assert "Add --placement" in run(*kilonova.list_import_words(nova, "--final"), code=1)
        threading.Thread(target=placement.handle_request, daemon=True).start()
        assert [row["subject"] for row in kilonova.copy(nova, *both, "--final", code=1)["obstacles"]] == ["Placement"]
    kilonova.copy(nova, "--keep-placement")
    assert "start the conductors" in kilonova.copy(nova, "--final")["conclusion"]


def test_a_database_of_placement_gets_no_tables_of_a_cell(kilonova, tmp_path):
    before = kilonova.sql("placement_copy", "SELECT name FROM sqlite_master")
    (file := tmp_path / "cell.conf").write_text(f"[database]\nconnection = {kilonova.url_of('placement_copy')}\n")
    assert "has another schema" in run("db", "sync", "--config-file", file, code=1)
    assert kilonova.sql("placement_copy", "SELECT name FROM sqlite_master") == before


def test_databases_that_are_in_use_are_not_overwritten(nova, kilonova):
    kilonova.copy(nova)
    kilonova.sql("api", "DELETE FROM takeover")
    for options in (["--dry-run"], []):
        assert "which an import would delete" in run(*kilonova.list_import_words(nova, *options), code=1)


def test_kilonova_may_not_share_a_virtual_host_with_nova(nova, kilonova):
    nova.file.write_text(nova.file.read_text().replace(":9/nova", ":9/cell2"))
    assert "give Kilonova its own" in run(*kilonova.list_import_words(nova), code=1)


def test_an_error_names_the_database_that_has_it(nova, kilonova, directory):
    swapped = ("import", "nova", "--config-file", kilonova.file, "--into", nova.file)
    assert f"{nova.file} names a database of Nova" in run(*swapped, code=1)
    kilonova.copy(nova)
    kilonova.sql("cell2", "DROP TABLE services")
    assert f"{directory}/cell2.db" in run(*kilonova.list_import_words(nova), code=1)
