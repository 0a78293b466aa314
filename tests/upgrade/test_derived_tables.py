"""Tables that migrations derive from other rows are corrected by `db sync` and at the start, and shown when wrong."""

import json
import re
import sqlite3
from contextlib import closing

import pytest

from kilonova.cells import group_hosts
from kilonova.cells.cell_databases import Cells
from kilonova.cmd.main import main
from kilonova.sql.engine import Database
from tests.support.cloud import start_cloud
from tests.support.resources import delete, image, network, wait_for_status
from tools.distribution import ROOT

pytestmark = pytest.mark.slow(sample=4)
DERIVED = {
    "quota_usages": ("api", "SELECT * FROM quota_usages", "UPDATE quota_usages SET cores = cores - 3"),
    "instance_group_host": ("api", "SELECT * FROM instance_group_host", "UPDATE instance_group_host SET host = 'x'"),
    "instance_addresses": (
        "cell1",
        "SELECT * FROM instance_addresses",
        "UPDATE instance_addresses SET instance_uuid = '00000000-0000-0000-0000-000000000001'",
    ),
    "project_usages": (
        "placement",
        "SELECT project_id, class_id, sum(used) FROM project_usages GROUP BY 1, 2",
        "UPDATE project_usages SET used = used - 3",
    ),
}
"""By table: its database, how to read it, and a change like those that an older release leaves out."""


def execute(state, database, statement):
    with closing(sqlite3.connect(state / f"databases/{database}.db", isolation_level=None)) as db:
        return sorted(db.execute(statement).fetchall())


def contents(state):
    return {name: execute(state, database, read) for name, (database, read, _) in DERIVED.items()}


@pytest.fixture
def damaged(tmp_path):
    """A stopped cloud whose derived tables are all wrong, and their right contents."""
    state = tmp_path / "state"
    with start_cloud(state) as cloud:
        demo = cloud.demo.at("2.96")
        group = demo.ok("POST", "/os-server-groups", {"server_group": {"name": "g", "policy": "anti-affinity"}})
        server = {"name": "s", "flavorRef": "42", "imageRef": image(demo), "networks": [{"uuid": network(demo)}]}
        body = {"server": server, "os:scheduler_hints": {"group": group["server_group"]["id"]}}
        made = [demo.ok("POST", "/servers", body, status=202)["server"]["id"] for _ in range(2)]
        assert all(wait_for_status(demo, one, "ACTIVE") for one in made)
        delete(demo, made[0])
    for database in ("api", "cell1"):  # their last checkpoints may be missing, and busy servers are not compared
        execute(state, database, "DELETE FROM workflows")
    right = contents(state)
    for database, _, damage in DERIVED.values():
        execute(state, database, damage)
    assert all(rows != right[name] for name, rows in contents(state).items())
    return state, right


def db(state, *words):
    config = state.parent / "kilonova.conf"
    groups = {"api": "api_database", "cell1": "database", "placement": "placement_database"}
    config.write_text(
        "".join(f"[{group}]\nconnection = sqlite:///{state}/databases/{name}.db\n" for name, group in groups.items())
    )
    assert main(["db", *words, "--config-file", str(config)]) == 0


def test_db_version_names_wrong_tables_and_db_sync_corrects_them(damaged, capsys):
    state, right = damaged
    db(state, "version", "-f", "json")
    assert set(re.findall(r"(\w+) is out of date: run `kilonova db sync`", capsys.readouterr().out)) == DERIVED.keys()
    assert contents(state) != right
    db(state, "sync")
    assert set(re.findall(r"corrected \d+ entries of table (\w+)", capsys.readouterr().out)) == DERIVED.keys()
    assert contents(state) == right
    db(state, "version", "-f", "json")
    assert {row["state"] for row in json.loads(capsys.readouterr().out)} == {"up to date"}


def test_the_start_corrects_them(damaged):
    state, right = damaged
    with start_cloud(state):
        assert contents(state) == right


def test_hosts_of_members_are_kept_if_a_cell_cannot_be_read_or_they_have_changed_meanwhile(damaged, capsys):
    state, _ = damaged
    cells = Cells(Database(f"sqlite:///{state}/databases/api.db"))
    (found,) = group_hosts.find_differences(cells)
    execute(state, "api", "UPDATE instance_group_host SET host = 'y'")
    group_hosts.apply(cells.api, [found])
    cells.close()
    (state / "databases/cell1.db").unlink()
    db(state, "sync", "--api")
    assert "table instance_group_host could not be checked" in capsys.readouterr().err
    assert execute(state, "api", "SELECT host FROM instance_group_host") == [("y",)]


def test_each_migration_that_fills_a_table_has_a_correction():
    """A new one needs a `sql.denormalized_table_checks.DerivedTable`; see docs/contributing/howto/change-a-table.md."""
    filling = re.compile(r"\b(INSERT INTO|UPDATE \w+ SET)\b|sa\.(insert|update)\(|bulk_insert")
    found = {
        f"{path.relative_to(ROOT / 'kilonova').parent.parent.as_posix()} {path.name[:4]}"
        for path in ROOT.glob("kilonova/**/versions/*.py")
        if filling.search(path.read_text()) and not path.name.startswith("0001")
    }
    assert found == {
        "db/migrations/api 0005",  # quota_usages
        "db/migrations/cell 0002",  # instance_addresses
        "placement/store/migrations 0002",  # sqlite_sequence, which SQLite updates for every release
        "placement/store/migrations 0003",  # project_usages
        "embedded/network/migrations 0004",  # quota_usages; the only process of the service corrects it at its start
        "embedded/volumes/migrations 0004",  # the same
        "embedded/identity/migrations 0003",  # default endpoints; an older release adds no endpoint afterwards
        "embedded/network/migrations 0009",  # rbac_policies; the service has one process, so no older one writes
    }
