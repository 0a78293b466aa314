"""`kilonova export nova`, checked by importing its result again. tests/takeover gives it to real Nova."""

from datetime import datetime
from functools import partial
from unittest.mock import Mock

import pytest

from kilonova.clients.rest import RemoteUnavailable
from kilonova.db import api_schema
from kilonova.db.queries import quotas, takeover
from kilonova.sql.engine import Database
from kilonova.takeover.importing.server_reading import SERVER_COLUMNS
from kilonova.wiring import read_only
from tests.deploy.temporary_databases import databases
from tests.takeover import offline, recorded
from tests.takeover.offline import OWN_DATABASES, Kilonova, Nova, run
from tests.takeover.shelved_images import SHELVED_IMAGES, ProtectedImages

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("short_watch")]


def count_servers(nova):
    return nova.sql("nova", "SELECT count(*) FROM instances")[0][0]


def assert_round_trip(nova, kilonova, new_nova):
    kilonova.copy(nova, "--placement", nova.file, kilonova.file)
    before = kilonova.dump()
    export = ("export", "nova", "--config-file", kilonova.file, "--into", new_nova.file, *new_nova.cell_options)
    assert "Add --placement" in run(*export, code=1)
    assert kilonova.export(new_nova, "--dry-run", "--keep-placement")["obstacles"] == []
    assert count_servers(new_nova) == 0
    kilonova.export(new_nova, "--placement", kilonova.file, new_nova.file)
    for database, statement in (
        ("placement", "SELECT consumer_id, used FROM allocations"),
        ("nova", "SELECT id, uuid FROM instance_id_mappings WHERE deleted = 0"),
        ("nova", "SELECT id, uuid, host, vm_state, power_state, deleted, user_data FROM instances"),
    ):
        assert sorted(new_nova.sql(database, statement)) == sorted(nova.sql(database, statement))
    kilonova.copy(new_nova, "--rewrite", "--keep-placement")
    assert offline.find_differences(before, kilonova.dump()) == {
        "instance_extra.created_at",
        "instance_extra.updated_at",
    }


def test_an_export_has_all_that_was_imported(nova, kilonova, new_nova):
    assert_round_trip(nova, kilonova, new_nova)


def test_the_limit_for_paths_of_files_applies_on_both_sides(nova, kilonova, new_nova):
    novas, ours = "injected_file_path_bytes", "injected_file_path_length"
    insert = "INSERT INTO quotas (project_id, resource, hard_limit) VALUES (:project, :resource, 10)"
    for project in ("changed", "kept"):
        nova.sql("nova_api", insert, project=project, resource=novas)
    kilonova.copy(nova)
    api = Database(kilonova.url_of("api"))
    with api.write() as connection:
        for project in ("changed", "new"):
            quotas.set_limits(connection, project, {ours: 20})
        assert [quotas.get_limits(connection, project) for project in ("changed", "kept")] == [{ours: 20}, {ours: 10}]
    api.dispose()
    kilonova.export(new_nova)
    exported = new_nova.sql(
        "nova_api", "SELECT project_id, resource, hard_limit FROM quotas WHERE resource LIKE '%path%'"
    )
    assert sorted(exported) == [("changed", novas, 20), ("kept", novas, 10), ("new", novas, 20)]


def test_a_server_that_kilonova_has_deleted_is_exported_as_nova_deletes_it(nova, kilonova, new_nova):
    def list_tables_with_rows(deployment, server):
        statement = "SELECT count(*) FROM {} WHERE instance_uuid = :id AND deleted = 0"
        tables = (name for name in SERVER_COLUMNS if name not in ("tags", "share_mapping"))
        return {name for name in tables if deployment.sql("nova", statement.format(name), id=server) != [(0,)]}

    server = nova.find("moved")
    kilonova.copy(nova)
    kilonova.sql("cell1", "UPDATE instances SET deleted = 1 WHERE uuid = :id", id=server)
    kilonova.export(new_nova)
    assert "migrations" in list_tables_with_rows(nova, server)
    assert list_tables_with_rows(new_nova, server) == {"instance_actions"}


@pytest.mark.full
@pytest.mark.parametrize("kind", ["postgresql", "mariadb"])
def test_an_export_has_all_that_was_imported_on_servers(kind, tmp_path):
    new_names = [f"new_{name}" for name in recorded.DATABASES]
    with databases("mariadb", (*recorded.DATABASES, *new_names)) as url_of, databases(kind, OWN_DATABASES) as own:
        nova, new_nova = (
            Nova(tmp_path / "a.conf", url_of),
            Nova(tmp_path / "b.conf", lambda name: url_of(f"new_{name}")),
        )
        recorded.restore(nova.url_of)
        recorded.restore(new_nova.url_of, tables_only=True)
        nova.end_tasks()
        assert_round_trip(nova, Kilonova(tmp_path / "kilonova.conf", own).create(), new_nova)


def test_an_export_writes_only_new_databases_and_nothing_while_there_are_obstacles(busy_nova, kilonova, new_nova):
    def export(nova):
        return run("export", "nova", "--config-file", kilonova.file, "--into", nova.file, *nova.cell_options, code=1)

    kilonova.copy(busy_nova, code=1)
    assert f"{busy_nova.url_of('nova_api')} is one of Nova's own databases" in export(busy_nova)
    assert "It is in rescue." in export(new_nova)
    assert count_servers(new_nova) == 0
    kilonova.export(new_nova, "--force")
    assert count_servers(new_nova) == count_servers(busy_nova)
    assert "An export fills only new databases" in export(new_nova)


def test_no_service_starts_after_the_cloud_was_given_back(nova, kilonova, new_nova):
    config = ("--config-file", kilonova.file)
    kilonova.copy(nova)
    kilonova.pass_comparison()
    kilonova.copy(nova, "--final")
    assert "has not been given back" in run("export", "cancel", *config, code=1)
    kilonova.export(new_nova)
    api = Database(kilonova.url_of("api"))
    for start in (takeover.require_not_copy, partial(read_only.while_copy, None)):
        with pytest.raises(takeover.GivenBack):
            start(api)
    assert "given back already" in run(
        "export", "nova", *config, "--into", new_nova.file, *new_nova.cell_options, code=1
    )
    assert "was given back" in run("import", "finish", "--without-hosts", *config, code=1)
    run("export", "cancel", *config)
    assert takeover.is_unfinished(api)
    api.dispose()


def test_a_change_just_before_the_api_notices_the_export_is_reported(nova, kilonova, new_nova, monkeypatch):
    def change_and_set_phase(connection, phase):
        connection.execute(api_schema.flavors.update(), {"updated_at": datetime(2040, 1, 1)})
        set_phase(connection, phase)

    kilonova.copy(nova)
    kilonova.pass_comparison()
    kilonova.copy(nova, "--final")
    set_phase = takeover.set_phase
    monkeypatch.setattr(takeover, "set_phase", change_and_set_phase)
    (obstacle,) = kilonova.export(new_nova, code=1)["obstacles"]
    assert ("flavors" in obstacle["problem"], "export again" in obstacle["remedy"]) == (True, True)


def switch(nova, kilonova):
    kilonova.copy(nova)
    api = Database(kilonova.url_of("api"))
    with api.write() as connection:
        takeover.set_phase(connection, takeover.SWITCHED)
    api.dispose()


def test_an_export_unprotects_the_images_of_shelved_servers(nova, kilonova, new_nova, monkeypatch):
    monkeypatch.setattr(offline, "images", images := ProtectedImages())
    switch(nova, kilonova)
    kilonova.export(new_nova, "--dry-run")
    assert images.unprotected == set()
    kilonova.export(new_nova)
    assert images.unprotected >= {image for (image,) in nova.sql("nova", SHELVED_IMAGES)} != set()


def test_an_outage_of_the_image_service_does_not_prevent_an_export(nova, kilonova, new_nova, monkeypatch):
    monkeypatch.setattr(offline, "images", Mock(show=Mock(side_effect=RemoteUnavailable("It is down."))))
    switch(nova, kilonova)
    warnings = " ".join(kilonova.export(new_nova)["warnings"])
    assert f"--unprotected {nova.sql('nova', SHELVED_IMAGES)[0][0]}" in warnings
