"""Each supported release of Nova makes its tables, reads an export, and writes the rows that are then imported."""

import json
import subprocess
from pathlib import Path

import pytest

from tests.deploy.temporary_databases import databases
from tests.support.cloud import start_cloud
from tests.takeover import offline, recorded, user_requests
from tests.takeover.offline import CELLS, OWN_DATABASES, Kilonova, Nova

RELEASES = Path(__file__).parents[2] / ".venv-nova-releases"
CHANGED_BY_SAVING = {
    "instance_extra.created_at",
    "instance_extra.updated_at",
    "request_specs.updated_at",
    "services.version",
    "services.updated_at",
}


def call(release, program, *words):
    done = subprocess.run([RELEASES / release / "bin" / program, *words], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def make_tables(release, nova):
    def manage(*words):
        call(release, "nova-manage", "--config-file", nova.file, *words)

    manage("api_db", "sync")
    manage("cell_v2", "map_cell0", "--database_connection", nova.url_of("nova_cell0"))
    for cell in ("cell1", "cell2"):
        urls = (
            "--database_connection",
            nova.url_of(CELLS[cell]),
            "--transport-url",
            f"rabbit://127.0.0.1:9/nova-{cell}",
        )
        manage("cell_v2", "create_cell", "--name", cell, *urls)
    second = nova.file.with_name("cell2.conf")
    second.write_text(f"[database]\nconnection = {nova.url_of('nova_cell2')}\n")
    manage("db", "sync")
    manage("--config-file", second, "db", "sync", "--local_cell")
    call(release, "placement-manage", "--config-file", nova.file, "db", "sync")


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    """Kilonova with a copy of the recorded Nova."""
    directory = tmp_path_factory.mktemp("source")
    with databases("sqlite", ()) as url_of:
        recorded.restore(url_of, plain_servers=4)
        nova, kilonova = Nova(directory / "nova.conf", url_of), Kilonova(directory / "kilonova.conf", url_of).create()
        nova.end_tasks()
        kilonova.copy(nova, "--placement", nova.file, kilonova.file)
        yield kilonova


@pytest.mark.parametrize("release", ["29", "30", "31", "32", "33", "34"])
def test_a_release_reads_an_export_and_its_tables_are_imported(release, source, tmp_path):
    with (
        databases("mariadb", recorded.DATABASES, "CHARACTER SET utf8mb3") as url_of,
        databases("sqlite", OWN_DATABASES) as own,
    ):
        nova = Nova(tmp_path / "nova.conf", url_of)
        make_tables(release, nova)
        exported = source.export(nova, "--placement", source.file, nova.file)["copied"]
        call(release, "placement-status", "--config-file", nova.file, "upgrade", "check")
        read = json.loads(call(release, "python", Path(__file__).with_name("nova_objects.py"), nova.file))
        assert (len(read["servers"]), len(read["hosts"])) == (exported["servers"], exported["hosts"])
        assert read["servers"][nova.find("<rich> & grüße")]["ec2"] == 2
        rich = read["servers"][nova.find("<rich> & grüße")]
        assert (rich["flavor"], len(rich["ports"]), rich["devices"], rich["image"]) == ("private", 2, 3, "x86_64")

        kilonova = Kilonova(tmp_path / "kilonova.conf", own).create()
        report = kilonova.copy(nova, "--placement", nova.file, kilonova.file)
        assert report["copied"]["servers"] == exported["servers"] + 1
        nova.archive(nova.find("new"))
        kilonova.copy(nova, "--keep-placement")
        cells = {"instance_mappings.cell_uuid", "host_mappings.cell_uuid"}
        assert offline.find_differences(source.dump(), kilonova.dump()) - CHANGED_BY_SAVING == cells


@pytest.mark.parametrize("release", ["29", "34"])
def test_a_release_reads_what_an_export_has_converted(release, tmp_path):
    with start_cloud(tmp_path / "cloud", config=user_requests.CONFIG) as cloud:
        ids = user_requests.send(cloud)
    source = user_requests.open_databases(cloud)
    with databases("mariadb", recorded.DATABASES, "CHARACTER SET utf8mb3") as url_of:
        nova = Nova(tmp_path / "nova.conf", url_of)
        make_tables(release, nova)
        placement = ("--placement", source.file, nova.file)
        planned = source.export(nova, *placement, "--dry-run")
        assert source.export(nova, *placement)["repairs"] == planned["repairs"]
        read = json.loads(call(release, "python", Path(__file__).with_name("nova_objects.py"), nova.file))
        providers = nova.sql("placement", "SELECT name FROM resource_providers WHERE name LIKE 'pool%' ORDER BY id")

    assert read["servers"].keys() == set(ids.values())
    odd, settings = read["servers"][ids["odd"]], read["settings"]
    assert (odd["name"], odd["flavorid"], odd["zones"]) == ("web U+1F680", "SMALL-2", ["zone U+1F680"] * 2)
    assert odd["tags"] == ["U+1F389", "U+1F680", "Web", "\ufffd" * 60]
    assert odd["keys"] == [user_requests.PUBLIC_KEY]
    for server, _, address in user_requests.list_reported_devices(source):
        assert read["servers"][server]["pci"] == [address]
    assert settings["keys"] == ["DEPLOY-4", "Deploy-3", "deploy", "deploy-2"]
    assert settings["flavors"]["SMALL-2"] == {"team": "U+1F680", "Team-2": "a"}
    assert settings["aggregates"]["Räck-2"] == {"team": "U+1F680", "Team-2": "a"}
    assert (settings["groups"], settings["defaults"]) == (["U+1F680"], {"class_name": "default"})
    assert providers == [("pool U+1F680",), ("Pool U+1F680-2",)]
