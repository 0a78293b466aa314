"""`kilonova placement audit` and `heal` in a cloud whose Placement does not use the database in its configuration."""

import json
import os
import sqlite3
from contextlib import closing
from unittest import mock

import pytest

from kilonova.clients.aggregates import HttpAggregates
from kilonova.clients.placement import HttpPlacement
from kilonova.clients.rest import FixedToken, RemoteUnavailable, RestClient
from kilonova.cmd import nova_manage
from kilonova.cmd.main import main
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.http.transport import WsgiTransport
from kilonova.placement.app import make_app
from tests.databases import create_sqlite
from tests.support.cloud import start_cloud
from tests.support.fake_port import serve_app
from tests.support.resources import boot

pytestmark = pytest.mark.slow(sample=3)
CELL0 = "00000000-0000-0000-0000-000000000000"


@pytest.fixture
def scene(tmp_path, monkeypatch):
    """The command's options, the other Placement, a server whose allocations were deleted there, and these."""
    for name in [name for name in os.environ if name.startswith("OS_") or "proxy" in name.lower()]:
        monkeypatch.delenv(name)
    database = create_sqlite(tmp_path / "other.db", "placement")
    app = make_app(database)

    def as_admin(environ, start_response):
        who = Context(request_id=ids.new_request_id(), overwrite=False, roles=["admin"], project_id="a", user_id="a")
        return app(environ | {"kilonova.context": who}, start_response)

    placement = HttpPlacement(RestClient("placement", "http://p", WsgiTransport(as_admin), FixedToken("t")))
    with serve_app(as_admin) as port:
        config = f"[placement]\nendpoint_override = http://127.0.0.1:{port}\n"
        with start_cloud(tmp_path / "state", listen=True, config=config) as cloud:
            server = boot(cloud.demo)["id"]
            held = get_held(placement, server)
            placement.delete_allocations(server)
            files = ("--state-dir", str(cloud.directory), "--config-file", str(cloud.directory / "kilonova.conf"))
            yield (*files, "--age", "0", "--pause", "0"), placement, server, held
    database.dispose()


def get_held(placement, consumer):
    return {uuid: row["resources"] for uuid, row in placement.get_allocations(consumer)["allocations"].items()}


def hold(placement, consumer, provider):
    placement.put_allocations(consumer, {provider: {"resources": {"VCPU": 3}}}, "p", "u", generation=None)


def stamp_as_openstacks(path):
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE alembic_version SET version_num = 'a082b8bb98d0'")


@pytest.mark.parametrize("change", [lambda path: None, os.unlink, stamp_as_openstacks], ids=["unused", "none", "other"])
def test_the_allocations_are_read_and_repaired_through_the_api(scene, tmp_path, capsys, change):
    options, placement, server, held = scene
    change(tmp_path / "state/databases/placement.db")
    hold(placement, orphan := ids.new_uuid(), *held)
    capsys.readouterr()
    assert main(["placement", "audit", "-f", "json", *options]) == 1
    out, err = capsys.readouterr()
    assert [row["subject"] for row in json.loads(out)] == [f"consumer {orphan}", f"server {server}"]
    assert "No database was checked" in err or "read through Placement's API" in err
    assert main(["placement", "heal", *options]) == 0
    assert (get_held(placement, server), get_held(placement, orphan)) == (held, {})


def test_heal_allocations_takes_a_cell(scene, tmp_path):
    options, placement, server, held = scene
    with closing(sqlite3.connect(tmp_path / "state/databases/api.db")) as connection:
        ((cell,),) = connection.execute("SELECT uuid FROM cell_mappings WHERE uuid != ?", (CELL0,))
    for chosen, code, expected in ((ids.new_uuid(), 127, {}), (CELL0, 4, {}), (cell, 0, held)):
        assert nova_manage.run(["placement", "heal_allocations", "--cell", chosen, *options]) == code
        assert get_held(placement, server) == expected


def test_only_force_replaces_allocations_on_another_host(scene):
    options, placement, server, held = scene
    hold(placement, server, next(row["uuid"] for row in placement.list_providers() if row["uuid"] not in held))
    assert main(["placement", "heal", *options]) == 1
    assert main(["placement", "heal", "--force", *options]) == 2
    assert nova_manage.run(["placement", "heal_allocations", "--instance", server, *options]) == 4
    assert get_held(placement, server) != held
    assert nova_manage.run(["placement", "heal_allocations", "--instance", server, "--force", *options]) == 0
    assert get_held(placement, server) == held


def test_an_unused_database_is_not_reported_as_sound_while_placement_is_unreachable(scene):
    with mock.patch.object(HttpPlacement, "list_providers", side_effect=RemoteUnavailable("It does not answer.")):
        assert main(["placement", "audit", *scene[0], "--age", "600"]) == 2


def test_the_database_of_another_regions_placement_is_not_healed(scene, tmp_path, capsys):
    options, placement, _, held = scene
    hold(placement, foreign := ids.new_uuid(), *held)
    (more := tmp_path / "more.conf").write_text(f"[placement_database]\nconnection = sqlite:///{tmp_path}/other.db")
    with mock.patch.object(HttpAggregates, "get_hosts_by_node", return_value={ids.new_uuid(): "elsewhere"}):
        assert main(["placement", "heal", *options, "--config-file", str(more)]) == 2
    assert "none of the Compute API's hosts" in capsys.readouterr().err
    assert get_held(placement, foreign)


def test_a_tree_that_hides_its_provider_from_the_api_is_repaired(scene, tmp_path, capsys):
    (more := tmp_path / "more.conf").write_text(f"[placement_database]\nconnection = sqlite:///{tmp_path}/other.db")
    with closing(sqlite3.connect(tmp_path / "other.db")) as connection, connection:
        connection.execute("UPDATE resource_providers SET root_id = NULL WHERE id = 1")
    shown = scene[1].list_providers()[1:]
    capsys.readouterr()
    with mock.patch.object(HttpPlacement, "list_providers", return_value=shown):
        main(["placement", "heal", "--check", "tree", "-f", "json", *scene[0], "--config-file", str(more)])
    assert [(row["check"], row["done"]) for row in json.loads(capsys.readouterr().out)] == [("tree", "repaired")]


def test_a_filter_that_names_nothing_is_reported(scene, capsys):
    options, unknown = scene[0], ids.new_uuid()
    assert main(["placement", "audit", "--check", "orphans", *options]) == 2
    assert main(["placement", "audit", "--consumer", "web", *options]) == 0
    assert nova_manage.run(["placement", "heal_allocations", "--instance", unknown, *options]) == 4
    assert nova_manage.run(["placement", "audit", "--resource_provider", unknown, *options]) == 0
    err = capsys.readouterr().err
    for missing in ("check orphans", "server or consumer with the id web", f"resource provider with the id {unknown}"):
        assert f"There is no {missing}." in err
    assert "No problems found" not in err
